"""The columns of the table. Each function starts a trial's command, stops it in its own way, and returns its status."""

import contextlib
import os
import re
import signal
import subprocess
import threading
from collections.abc import Callable

from trial import Process, Trial

Parent = Callable[[Trial], object]

SUPERVISORD = """
[supervisord]
nodaemon = true
logfile = {directory}/supervisord.log
pidfile = {directory}/supervisord.pid
childlogdir = {directory}

[program:web]
command = {command}
directory = {directory}
startsecs = 0
stopwaitsecs = 40
stopasgroup = {as_group}
"""


def shell(trial: Trial) -> int:
    """A script's background job ignores SIGINT and SIGQUIT. The script stops it with `kill`."""
    script = f"{trial.command} & read line; kill $!; wait $!"
    process = trial.spawn(["sh", "-c", script], stdin=subprocess.PIPE)
    trial.wait_until_ready()

    assert process.stdin
    process.stdin.close()
    return trial.status(process)


def every_signal(trial: Trial) -> int:
    """Sends each signal that does not stop the recorder, first to the process and then to its group."""
    process = trial.start()
    names = "HUP QUIT ILL TRAP ABRT BUS FPE USR1 SEGV USR2 ALRM URG XCPU VTALRM PROF WINCH IO PWR SYS RTMIN RTMAX"

    for name in names.split():
        number = int(getattr(signal, f"SIG{name}"))
        for count, send in enumerate([os.kill, os.killpg], 1):
            send(process.pid, number)
            trial.wait_for_text("main.events", f"signal {number}\n", count)
            trial.settle(0.05)

    process.terminate()
    return trial.status(process)


def nohup(trial: Trial) -> int:
    process = trial.start("nohup")

    # This is what a shell does to its jobs when its terminal hangs up.
    os.killpg(process.pid, signal.SIGHUP)
    trial.settle()

    process.terminate()
    return trial.status(process)


def init(trial: Trial) -> int:
    process = trial.start("unshare", "--pid", "--fork")

    first = subprocess.check_output(["pgrep", "-P", str(process.pid)])
    os.kill(int(first), signal.SIGTERM)
    return trial.status(process)


def supervisord(trial: Trial, as_group: bool = False) -> int:
    configuration = trial.directory / "supervisord.conf"
    configuration.write_text(SUPERVISORD.format(directory=trial.directory, command=trial.command, as_group=as_group))
    process = trial.spawn(["supervisord", "-c", str(configuration)])
    trial.wait_until_ready()

    process.terminate()
    trial.status(process)

    verdict = re.findall(r"stopped: web \(.* (\w+)\)", trial.read("supervisord.log"))[0]
    return int(verdict) if verdict.isdigit() else 128 + signal.Signals[verdict]


def stopasgroup(trial: Trial) -> int:
    return supervisord(trial, as_group=True)


def open_terminal(trial: Trial, words: list[str]) -> tuple[Process, int]:
    """Starts a session on a new pseudo-terminal, and returns its leader and the master side."""
    master, slave = os.openpty()
    streams = {"stdin": slave, "stdout": slave, "stderr": slave}
    process = trial.spawn(["setsid", "--ctty", *words], start_new_session=False, **streams)
    os.close(slave)
    return process, master


class Terminal:
    """An interactive bash, which appends the status of each command to the file `prompts`."""

    def __init__(self, trial: Trial) -> None:
        self.trial = trial
        self.prompts = 0
        bash = ["env", "PROMPT_COMMAND=echo $? >> prompts", "bash", "--norc", "--noediting", "-o", "pipefail"]
        self.bash, self.master = open_terminal(trial, bash)
        threading.Thread(target=self.copy_screen, daemon=True).start()
        self.wait_for_prompt()

    def copy_screen(self) -> None:
        with contextlib.suppress(OSError), open(self.trial.directory / "output", "ab", buffering=0) as output:
            while text := os.read(self.master, 4096):
                output.write(text)

    def type(self, text: str) -> None:
        os.write(self.master, text.encode())

    def wait_for_prompt(self) -> None:
        self.prompts += 1
        self.trial.wait_for_text("prompts", "\n", self.prompts)

    def finish(self) -> list[str]:
        self.wait_for_prompt()
        self.bash.kill()
        self.bash.wait()
        return self.trial.read("prompts").split()


def terminal(trial: Trial) -> list[str]:
    """Ctrl-Z, `fg`, a line of input and Ctrl-C."""
    session = Terminal(trial)
    session.type(f"{trial.command}\n")
    trial.wait_until_ready()

    session.type("\x1a")
    session.wait_for_prompt()
    trial.settle(0.2)
    session.type("fg\n")
    trial.settle(0.2)
    session.type("hello\n")
    trial.settle(0.2)

    session.type("\x03")
    return session.finish()


def pipeline(trial: Trial) -> list[str]:
    """The reader of the output uses the terminal too, as a pager does, and then dies of Ctrl-C."""
    session = Terminal(trial)
    session.type(f"{trial.command} < /dev/null 2>&1 | cat /dev/tty > typed\n")
    trial.wait_until_ready()

    session.type("hello\n")
    trial.wait_for_text("typed", "hello")

    session.type("\x03")
    return session.finish()


def calling_script(trial: Trial) -> list[str]:
    """After Ctrl-C, bash goes on with a script only if the program has handled the signal."""
    session = Terminal(trial)
    (trial.directory / "caller.sh").write_text(f"{trial.command}; exit 42")
    session.type("bash caller.sh\n")
    trial.wait_until_ready()

    session.type("\x03")
    return session.finish()


def job(trial: Trial) -> list[str]:
    """`kill %1` signals the whole process group of a background job."""
    session = Terminal(trial)
    session.type(f"{trial.command} < /dev/null &\n")
    session.wait_for_prompt()
    trial.wait_until_ready()

    session.type("kill %1; wait $!\n")
    return session.finish()


def hang_up(trial: Trial) -> int:
    """The command leads the session, as under `ssh -t`, and the connection is lost."""
    process, master = open_terminal(trial, ["sh", "-c", f"exec {trial.command} < /dev/null > /dev/null"])
    trial.wait_until_ready()

    os.close(master)
    trial.settle()

    process.terminate()
    return trial.status(process)


SIGNAL_THE_GROUP: list[Parent] = [stopasgroup, terminal, pipeline, calling_script, job]
SIGNAL_THE_PROCESS: list[Parent] = [shell, every_signal, nohup, init, supervisord, hang_up]
PARENTS = {parent.__name__: parent for parent in SIGNAL_THE_GROUP + SIGNAL_THE_PROCESS}
