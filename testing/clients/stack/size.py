"""Times an import of a large Consul, beside `consul kv import` for a part of the keys."""

import base64
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from programs import RUTTER, agent, api, run, start

KEYS, SERVICES, TOKENS = 100_000, 10_000, 10_000
BATCH, PEER_KEYS = 50, 2_000
VALUE = base64.b64encode(b"v" * 100).decode()


def measure(old: str, new: str, command: tuple[str, ...]) -> None:
    """Fills Consul at `old`, and runs the command that copies it to rutter at `new`."""
    agent("consul", old)
    agent(RUTTER, new)
    api("acl/policy", {"Name": "p", "Rules": 'operator = "read"'}, old)
    keys = [{"KV": {"Verb": "set", "Key": f"k/{n}", "Value": VALUE}} for n in range(KEYS)]
    writes: list[tuple[str, object]] = [("txn", keys[n : n + BATCH]) for n in range(0, KEYS, BATCH)]
    for n in range(SERVICES):
        row = {"Node": f"h{n // 10}", "Address": "10.0.0.1", "Service": {"Service": f"s{n}"}}
        writes.append(("catalog/register", row))
    writes += [("acl/token", {"Policies": [{"Name": "p"}]})] * TOKENS
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda write: api(write[0], write[1], old), writes))

    began = time.monotonic()
    _, status, usage = os.wait4(start(*command).pid, 0)
    seconds = time.monotonic() - began
    assert status == 0
    print(f"import: {seconds:.1f} s, {usage.ru_utime:.1f} s of CPU, {usage.ru_maxrss // 1024} MiB")

    part = [{"key": f"peer/{n}", "value": VALUE} for n in range(PEER_KEYS)]
    Path("keys.json").write_text(json.dumps(part))
    began = time.monotonic()
    run("consul", "kv", "import", f"-http-addr={old}:8500", "@keys.json")
    ratio = (time.monotonic() - began) / PEER_KEYS * (KEYS + SERVICES + TOKENS) / seconds
    print(f"import: {ratio:.1f} times the rows a second of `consul kv import`")
