"""Compares how two builds of rutter validate each configuration key with each kind of value.

It fails if only the old program accepts a file. It runs nothing but `rutter validate`.
The keys come from the manual, whose reference is generated from the table of keys.
"""

import argparse
import difflib
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

Result = subprocess.CompletedProcess[str]

PAGE = Path(__file__).resolve().parents[2] / "docs/manual/configuration.md"

# The sections whose tables have whole keys.
TOP_LEVEL = ["Additional keys", "Reference", "Older names", "Keys without effect"]

# The blocks whose keys are listed in a section of their own.
SECTIONS = {
    "cloud_map": "Cloud Map",
    "containers": "Containers",
    "dns_config": "DNS",
    "external_checks": "External checks",
    "flap_damping": "Flap damping",
    "mesos_dns": "Mesos-DNS",
    "service_ports": "Service ports",
    "snapshot": "Snapshots",
    "tls.defaults": "TLS",
    "tls.dns": "TLS",
    "tls.https": "TLS",
    "tls.internal_rpc": "TLS",
    "xds": "xDS",
}

SCALARS = [None, True, False, 0, 7, -1, 1.5, "", "x", "true", "7", "10s", "127.0.0.1"]
VALUES: list[object] = [*SCALARS, [], ["x"], ["x", 7], {}, {"a": "10s"}, [{}]]

# With an address to bind, the program does not examine this host's network.
BASE = {"data_dir": "data", "bind_addr": "127.0.0.1", "node_name": "n", "server": True}

# A process for each case would take too long. A batch must stay below the 100 errors that are shown.
BATCH_SIZE = 60


def keys_in(title: str) -> list[str]:
    """The keys in the first column of the tables of keys in a section."""
    pattern = rf"^#+ {title}\n(.*?)(?=^#|\Z)"
    section = re.search(pattern, PAGE.read_text(), re.MULTILINE | re.DOTALL)
    if section is None:
        sys.exit(f"{PAGE} has no section {title}")

    tables = "".join(re.findall(r"^\| keys? \|.*\n((?:\|.*\n)+)", section[1], re.MULTILINE))
    cells = " ".join(row.split("|")[1] for row in tables.splitlines())
    return re.findall(r"`([\w.]+)`", cells)


def all_keys() -> list[str]:
    keys = {key for title in TOP_LEVEL for key in keys_in(title)}
    for block, title in SECTIONS.items():
        keys.add(block)
        keys.update(f"{block}.{key}" for key in keys_in(title))
    return sorted(keys)


def file_with(key: str, value: Any) -> str:
    # The last dot of `telemetry.disable_compat_1.9` is part of the name.
    for name in reversed(re.split(r"\.(?!\d)", key)):
        value = {name: value}
    if key.startswith("snapshot."):
        value["snapshot"].setdefault("path", "snapshots")
    return json.dumps(value)


class Comparison:
    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        self.options = options
        self.directory = directory
        self.accepted = 0
        self.failures = 0

    def validate(self, program: Path, keys: list[str]) -> Result:
        return subprocess.run(
            [program.resolve(), "validate", "base.json", *(f"{key}.json" for key in keys)],
            cwd=self.directory,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )

    def compare(self, keys: list[str], value: object) -> None:
        """Validates the files of these keys together, and narrows them down until they are valid."""
        old = self.validate(self.options.old, keys)
        is_valid = old.returncode == 0

        if is_valid or self.options.exact:
            new = self.validate(self.options.new, keys)
            differs = self.options.exact and old.stderr != new.stderr
            if differs or old.returncode != new.returncode:
                self.report(value, old, new)

        if is_valid:
            self.accepted += len(keys)
        elif len(keys) > 1:
            for batch in narrowed(keys, old.stderr):
                self.compare(batch, value)

    def report(self, value: object, old: Result, new: Result) -> None:
        self.failures += 1
        print(f"value {json.dumps(value)}: status {old.returncode}, now {new.returncode}")
        for line in difflib.unified_diff(old.stderr.splitlines(), new.stderr.splitlines(), n=0):
            if not line.startswith(("---", "+++", "@@")):
                print(f"  {line}")


def narrowed(keys: list[str], errors: str) -> list[list[str]]:
    """The batches to try after an error: the files that it does not name, or else both halves."""
    rejected = set(re.findall(r"([\w.]+)\.json\b", errors))
    rest = [key for key in keys if key not in rejected]
    if len(rest) < len(keys):
        return [rest] if rest else []

    middle = len(keys) // 2
    return [keys[:middle], keys[middle:]]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--exact", action="store_true", help="also compare errors and warnings")
    options = parser.parse_args()

    keys = all_keys()
    batches = len(keys) // BATCH_SIZE + 1

    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "base.json").write_text(json.dumps(BASE))
        comparison = Comparison(options, directory)
        comparison.validate(options.old, []).check_returncode()

        for value in VALUES:
            for key in keys:
                (directory / f"{key}.json").write_text(file_with(key, value))
            # Neighbours often depend on each other, so they go into different batches.
            for first in range(batches):
                comparison.compare(keys[first::batches], value)

    print(
        f"{len(keys)} keys with {len(VALUES)} values each: the old program accepts "
        f"{comparison.accepted} files; {comparison.failures} batches differ"
    )
    return 1 if comparison.failures else 0


if __name__ == "__main__":
    sys.exit(main())
