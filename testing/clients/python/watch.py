"""Follows the key `step` and the service `api` with py-consul, and prints each new value.

    watch.py HOST PORT

It knows nothing of a move: it passes on each index that it gets, and an error ends its thread with a traceback.
"""
import os
import sys
import threading
from collections.abc import Callable
from typing import Any

import consul


def key(client: consul.Consul, index: Any) -> tuple[Any, str]:
    index, found = client.kv.get("step", index=index, wait="10m")
    return index, f"key {found and found['Value'].decode()}"


def ports(client: consul.Consul, index: Any) -> tuple[Any, str]:
    index, found = client.health.service("api", passing=True, index=index, wait="10m")
    return index, f"ports {[entry['Service']['Port'] for entry in found]}"


def watch(read: Callable[[consul.Consul, Any], tuple[Any, str]]) -> None:
    index, last = None, ""
    while True:
        # Each request has a new connection, so that it reaches the system that the address leads to now.
        index, line = read(consul.Consul(host=sys.argv[1], port=int(sys.argv[2])), index)
        if line != last:
            os.write(1, f"{line}\n".encode())
        last = line


for each in (key, ports):
    threading.Thread(target=watch, args=(each,)).start()
