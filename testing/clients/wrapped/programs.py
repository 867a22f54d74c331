"""The rows of the table: programs, and how their own logs tell what has happened to them."""

import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

RECORDER = f"/usr/bin/python3 -IS {shlex.quote(str(Path(__file__).with_name('recorder.py')))}"

NODE_SERVER = """
const record = (event) => require("fs").appendFileSync("node.events", event + "\\n");
for (const name of ["SIGHUP", "SIGINT", "SIGTERM"]) process.on(name, () => record(name));
for (const name of ["SIGINT", "SIGTERM"]) process.on(name, () => setTimeout(() => process.exit(7), 500));
require("http").createServer().listen(0, "127.0.0.1", () => record("ready"));
"""

NGINX = "daemon off; pid nginx.pid; error_log nginx.events notice; events {}"


@dataclass
class Program:
    command: str
    files: dict[str, str] = field(default_factory=dict)
    # The program is ready when its logs contain this text so many times.
    ready: str = "ready"
    ready_count: int = 1
    # The parts of its logs that are compared.
    event: str = r".+"
    # Whether its first process ends at SIGTERM even as process 1, for which the kernel has no default actions.
    can_be_init: bool = False
    # Whether it stops only if its whole process group is signalled.
    needs_group: bool = False

    def is_ready(self, directory: Path) -> bool:
        return sum(log.read_text().count(self.ready) for log in directory.glob("*.events")) >= self.ready_count

    def events(self, directory: Path) -> dict[str, list[str]]:
        found = {}
        for log in directory.glob("*.events"):
            lines = log.read_text().splitlines()
            if log.stem == "nginx":
                # A worker may be told to exit before it sees its own signal, so only the master's lines count.
                master = re.findall(r" \d+#", lines[0])[0]
                lines = [line for line in lines if master in line]
            found[log.stem] = re.findall(self.event, "\n".join(lines))
        return found


def script(text: str, **details: Any) -> Program:
    return Program("sh start.sh", {"start.sh": text}, **details)


PROGRAMS = {
    "plain": Program(f"{RECORDER} main", can_be_init=True),
    "script": script(f"{RECORDER} main; true"),
    "trap": script(f"trap 'exit 5' TERM; {RECORDER} main", needs_group=True),
    "family": script(
        f"{RECORDER} worker & (setsid {RECORDER} daemon &); exec {RECORDER} main",
        ready_count=3,
    ),
    "npm": Program(
        "npm start",
        {"package.json": '{"scripts": {"start": "node server.js; true"}}', "server.js": NODE_SERVER},
    ),
    "nginx": Program(
        "nginx -p . -e stderr -c nginx.conf",
        {"nginx.conf": NGINX},
        ready="start worker process ",
        event=r"\(SIG(HUP|INT|QUIT|TERM)\) received",
        can_be_init=True,
    ),
    "gunicorn": Program(
        "gunicorn --bind 127.0.0.1:0 --error-logfile gunicorn.events app:app",
        {"app.py": "app = print\nwith open('app.events', 'w') as log: log.write('loaded')"},
        ready="loaded",
        event=r"Handling signal: (hup|int|quit|term)",
        can_be_init=True,
    ),
}
