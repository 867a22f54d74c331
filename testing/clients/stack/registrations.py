"""Moves a real Consul whose services have registered once, over HTTP and with their own tokens."""

import shutil
import socket

from programs import LOCAL, ROOT, RUTTER, api, request, run, start, until
from protected import Machine, issue, rule, start_server

OLD = "127.0.0.2"
NEW = "127.0.0.3"
TOKENS = (f"-token={ROOT}", f"-consul-token={ROOT}")
IMPORT = (RUTTER, "import", "consul", f"-http-addr={NEW}:8500", *TOKENS, f"http://{OLD}:8500")
HEARTBEAT = {"TTL": "1h", "Status": "passing"}


def register(machine: Machine, service: str, token: str, check: dict[str, str]) -> None:
    """Registers a service as its program would."""
    body = {"Name": service, "Port": 80, "Check": check}
    request(f"{machine.address}:8500/v1/agent/service/register", body, token=token)


def report(machine: Machine, service: str, token: str, verdict: str) -> None:
    """Sends the heartbeat of a service."""
    url = f"{machine.address}:8500/v1/agent/check/{verdict}/service:{service}"
    request(url, method="PUT", token=token)


def served() -> set[str]:
    """The services of which rutter has a healthy instance."""
    names = set(api("catalog/services", at=NEW)) - {"consul"}
    paths = {name: f"health/service/{name.replace('/', '%2F')}?passing" for name in names}
    return {name for name, path in paths.items() if api(path, at=NEW)}


def move_registrations() -> None:
    """One machine keeps its data directory. The other loses it, which the switch must notice."""
    start_server("consul", OLD)
    kept = Machine("127.0.0.4", "kept")
    wiped = Machine("127.0.0.5", "wiped")
    agents = [machine.start("consul", OLD) for machine in (kept, wiped)]

    tokens = {name: issue(OLD, rule("service", name, "write")) for name in ("shop", "mq", "cart")}
    shop = socket.create_server((LOCAL, 8080), backlog=1000)
    register(kept, "shop", tokens["shop"], {"TCP": f"{LOCAL}:8080", "Interval": "1s"})
    register(kept, "mq", tokens["mq"], HEARTBEAT)
    report(kept, "mq", tokens["mq"], "pass")
    register(wiped, "cart", tokens["cart"], HEARTBEAT)

    # Consul cannot be asked for this name in a path.
    external = {"Node": "h", "Address": "192.0.2.1", "Service": {"Service": "/a/b"}}
    api("catalog/register", external, OLD)
    everything = {*tokens, "/a/b"}

    start_server(RUTTER, NEW)
    following = start(*IMPORT, "-follow")
    until("the copy", lambda: served() == everything)
    until("the tokens", lambda: len(api("acl/tokens", at=NEW)) == len(api("acl/tokens", at=OLD)))

    for agent in agents:
        agent.terminate()
    for agent in agents:
        agent.wait(60)
    until("Consul to drop the machines", lambda: served() == {"/a/b"})

    shutil.rmtree(wiped.data)
    kept.start(RUTTER, NEW)
    wiped.start(RUTTER, NEW)
    until("the adopted services", lambda: served() == everything - {"cart"})

    refusal = run(*IMPORT, "-switch", status=2)
    assert "service cart on wiped" in refusal, refusal
    assert "service shop" not in refusal, refusal

    register(wiped, "cart", tokens["cart"], HEARTBEAT)
    until("all services", lambda: served() == everything)
    assert "all are the same" in run(*IMPORT, "-switch")
    assert following.wait(60) == 0
    assert served() == everything

    # The agent's own token may write no service, so these results arrive only with the adopted tokens.
    shop.close()
    report(kept, "mq", tokens["mq"], "fail")
    until("the adopted checks to fail", lambda: served() == {"cart", "/a/b"})
