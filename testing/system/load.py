#!/usr/bin/env python3
"""Runs a command while clients look up the service `db` by HTTP and DNS, and fails if one of them notices."""

import argparse
import collections
import http.client
import json
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable

ADDRESS = "10.9.0.1"

# An emulated processor may take this long to start the agent. Neither client retries, so a lost request still fails.
TIMEOUT_SECONDS = 60


def ask_http() -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", 8500, timeout=TIMEOUT_SECONDS)
    headers = {"X-Consul-Token": os.environ["CONSUL_HTTP_TOKEN"]}
    connection.request("GET", "/v1/health/service/db?passing", headers=headers)

    response = connection.getresponse()
    if response.status != http.client.OK:
        raise http.client.HTTPException(response.status, response.read())
    return len(json.load(response)) == 1


def ask_dns() -> bool:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(TIMEOUT_SECONDS)
        client.connect(("127.0.0.1", 8600))
        client.send(b"\0\1\1\0\0\1\0\0\0\0\0\0\2db\7service\6consul\0\0\1\0\1")
        return socket.inet_aton(ADDRESS) in client.recv(512)


class Client(threading.Thread):
    def __init__(self, ask: Callable[[], bool]) -> None:
        super().__init__(name=ask.__name__, daemon=True)
        self.ask = ask
        self.outcomes: collections.Counter[str] = collections.Counter()

    def run(self) -> None:
        while True:
            try:
                outcome = "found" if self.ask() else "withdrawn"
            except ConnectionError:
                outcome = "closed"
            except (OSError, http.client.HTTPException) as error:
                outcome = repr(error)

            self.outcomes[outcome] += 1
            time.sleep(0.1)

    def await_answers(self) -> None:
        goal = self.outcomes["found"] + 20
        deadline = time.monotonic() + 2 * TIMEOUT_SECONDS
        while self.outcomes["found"] < goal:
            if time.monotonic() > deadline:
                sys.exit(f"{self.name} does not find the service: {self.outcomes}")
            time.sleep(0.1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()

    clients = [Client(ask_http), Client(ask_dns)]
    for client in clients:
        client.start()
        client.await_answers()

    subprocess.run(arguments.command, check=True, stdout=subprocess.DEVNULL)

    for client in clients:
        client.await_answers()
        print(f"    {' '.join(arguments.command)}: {client.name} {dict(client.outcomes)}")

    if any(set(client.outcomes) - {"found"} for client in clients):
        sys.exit("a client has noticed")


if __name__ == "__main__":
    main()
