"""A program that writes the signals that it receives, and the lines of its terminal, to NAME.events."""

import os
import signal
import sys
import threading

# A second copy of the stop signal is recorded if it comes within this many seconds.
SHUTDOWN_TIME = 0.5


def record(event: str) -> None:
    with open(f"{sys.argv[1]}.events", "a") as events:
        print(event, file=events)


def read_terminal() -> None:
    while line := os.read(0, 100):
        record(f"read {line.decode().strip()}")


job_control = {signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU, signal.SIGCONT, signal.SIGCHLD}
ignored = {number for number in signal.valid_signals() if signal.getsignal(number) == signal.SIG_IGN}
recorded = signal.valid_signals() - job_control - ignored
signal.pthread_sigmask(signal.SIG_BLOCK, recorded)

if os.isatty(0):
    threading.Thread(target=read_terminal, daemon=True).start()
record("ready")

received = None
while received not in (signal.SIGTERM, signal.SIGINT):
    received = signal.sigwaitinfo(recorded).si_signo
    record(f"signal {received}")

while late := signal.sigtimedwait(recorded, SHUTDOWN_TIME):
    record(f"signal {late.si_signo}")
record("saved")
os._exit(7)
