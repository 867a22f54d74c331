"""Starts a program in a directory of its own, and watches its processes and files."""

import contextlib
import os
import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from programs import Program

LIMIT = 45
POLL = 0.05

Process = subprocess.Popen[bytes]


class Trial:
    """One run of a program. Its processes are those that work in its directory."""

    def __init__(self, program: Program, prefix: str, directory: Path) -> None:
        self.program = program
        self.command = f"{prefix} {program.command}"
        self.directory = directory
        for name, text in program.files.items():
            (directory / name).write_text(text)

    def spawn(self, words: list[str], **options: Any) -> Process:
        variables = [f"HOME={self.directory}", "NPM_CONFIG_UPDATE_NOTIFIER=false", "NPM_CONFIG_OFFLINE=true"]
        with open(self.directory / "output", "a") as output:
            usual: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            usual["start_new_session"] = True
            command = ["env", "--default-signal", *variables, *words]
            return subprocess.Popen(command, cwd=self.directory, **(usual | options))

    def start(self, *launcher: str) -> Process:
        process = self.spawn([*launcher, *shlex.split(self.command)])
        self.wait_until_ready()
        return process

    def status(self, process: Process) -> int:
        """Waits for the end of a process, and returns its status as a shell reports it."""
        self.wait("the exit", lambda: process.poll() is not None)
        return process.returncode if process.returncode >= 0 else 128 - process.returncode

    def read(self, name: str) -> str:
        path = self.directory / name
        return path.read_text() if path.exists() else ""

    def states(self) -> dict[int, str]:
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cwd").readlink() == self.directory:
                    found[int(process.name)] = (process / "stat").read_text().rpartition(")")[2].split()[0]
        return found

    def wait(self, what: str, holds: Callable[[], bool]) -> None:
        deadline = time.monotonic() + LIMIT
        while not holds():
            if time.monotonic() > deadline:
                raise TimeoutError(f"{self.command}: waited for {what}; {self.states()}\n{self.read('output')}")
            time.sleep(POLL)

    def wait_for_text(self, name: str, text: str, count: int = 1) -> None:
        self.wait(f"{text!r} in {name}", lambda: self.read(name).count(text) >= count)

    def wait_until_ready(self) -> None:
        self.wait("the start", lambda: self.program.is_ready(self.directory))
        self.settle(0.1)

    def settle(self, seconds: float = 1.5) -> None:
        """Waits until the processes are gone or have idled for this long. Waiting for a busy CPU does not count."""
        while seconds > 0 and self.states():
            time.sleep(POLL)
            self.wait("idle processes", lambda: set(self.states().values()) <= {"S", "T"})
            seconds -= POLL

    def signal_all(self, number: int) -> None:
        for pid in self.states():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
