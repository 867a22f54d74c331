"""Runs programs with and without `rutter run`, and compares their signals, exit statuses and surviving processes.

Usage: compare.py RUTTER PROGRAM[:PARENT]...

There is one intended difference. What survives the stop of a bare program gets SIGTERM from this script, as it would from
an operator. The wrapper must have done the same by itself.
"""

import shlex
import signal
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import parents
from programs import PROGRAMS, Program
from trial import Trial


@dataclass
class Observation:
    status: object
    events: dict[str, list[str]]
    survivors: int


def observe(program: Program, parent: parents.Parent, prefix: str = "") -> Observation:
    with tempfile.TemporaryDirectory() as directory:
        trial = Trial(program, prefix, Path(directory).resolve())
        try:
            status = parent(trial)

            # When the wrapper exits after a stop, the next version must be able to start at once.
            if not prefix or is_hang_up(status):
                trial.settle()
            survivors = len(trial.states())

            trial.signal_all(signal.SIGTERM)
            trial.wait("the survivors", lambda: not trial.states())
            return Observation(status, program.events(trial.directory), survivors)
        finally:
            trial.signal_all(signal.SIGKILL)


def is_hang_up(status: object) -> bool:
    return status == 128 + signal.SIGHUP


def agrees(rutter: str, name: str, parent: parents.Parent) -> bool:
    program = PROGRAMS[name]
    bare = observe(program, parents.shell if parent is parents.init and not program.can_be_init else parent)
    wrapped = observe(program, parent, f"{shlex.quote(rutter)} run -name=web -drain-delay=100ms --")

    expected = Observation(bare.status, bare.events, bare.survivors if is_hang_up(bare.status) else 0)
    print(f"{name}:{parent.__name__}: {bare}", flush=True)
    if wrapped != expected:
        print(f"{name}:{parent.__name__} DIFFERS\n  bare:    {bare}\n  wrapped: {wrapped}", file=sys.stderr)
    return wrapped == expected


def parents_of(name: str) -> list[parents.Parent]:
    if PROGRAMS[name].needs_group:
        return parents.SIGNAL_THE_GROUP

    # Only the recorder survives every signal. And when a session leader exits, the kernel sends SIGHUP to its surviving
    # workers, which the wrapper has stopped before its own exit.
    omitted = parents.hang_up if name == "family" else parents.every_signal
    return [parent for parent in parents.PARENTS.values() if parent is not omitted]


def main(rutter: str, *cells: str) -> None:
    verdicts = []
    for cell in cells:
        name, _, chosen = cell.partition(":")
        for parent in [parents.PARENTS[chosen]] if chosen else parents_of(name):
            verdicts.append(agrees(rutter, name, parent))
    sys.exit(0 if all(verdicts) else 1)


if __name__ == "__main__":
    main(*sys.argv[1:])
