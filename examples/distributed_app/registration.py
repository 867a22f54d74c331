"""Keeps one instance registered with an agent: a TTL check that is passed for as long as this process lives."""

import json
import threading
import urllib.error
import urllib.request
from typing import Any

from agent_request import agent_request

TTL_SECONDS = 10
PATIENCE_SECONDS = 5

# The agent is on this host or nearby, so the environment's proxy settings are ignored.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Registration:
    def __init__(self, agent: str, service: str, identity: str, address: str, port: int) -> None:
        self.agent = agent
        self.service, self.identity, self.address, self.port = service, identity, address, port
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.keep, daemon=True)

    def start(self) -> None:
        self.thread.start()

    def end(self) -> None:
        """Stops passing the check, and takes the registration back."""
        self.ended.set()
        self.thread.join(PATIENCE_SECONDS)
        try:
            self.put("service/deregister/" + self.identity)
        except OSError as error:
            log(f"service {self.service} not deregistered: {error}")

    def keep(self) -> None:
        """Registers, then passes the check three times in its TTL; begins anew when the agent does not know it."""
        registered = False
        while not self.ended.is_set():
            try:
                if not registered:
                    self.register()
                    log(f"service {self.service} registered successfully")
                    registered = True
                self.put("check/pass/service:" + self.identity)
                self.ended.wait(TTL_SECONDS / 3)
            except urllib.error.HTTPError as error:
                log(f"service {self.service} refused: {error.code} {error.read().decode().strip()}")
                registered = False
                self.ended.wait(1)
            except OSError as error:
                # An agent that is away has its registrations in its store when it comes back.
                log(f"cannot ask the agent: {error}")
                self.ended.wait(1)

    def register(self) -> None:
        self.put(
            "service/register",
            {
                "Name": self.service,
                "ID": self.identity,
                "Address": self.address,
                "Port": self.port,
                "Check": {"TTL": f"{TTL_SECONDS}s", "DeregisterCriticalServiceAfter": "1m"},
            },
        )

    def put(self, path: str, body: dict[str, Any] | None = None) -> None:
        data = b"" if body is None else json.dumps(body).encode()
        request = agent_request(self.agent, f"/v1/agent/{path}", "PUT", data)
        with OPENER.open(request, timeout=PATIENCE_SECONDS) as answer:
            answer.read()


def log(line: str) -> None:
    print("[consul] " + line, flush=True)
