"""Follows a service with py-consul's blocking queries while the TTL check of one instance fails ten times.

    flapping.py HOST PORT

Prints the passing instances each time that they change. Then the other instance fails, and it prints "flapped" when the
first is served again. The server withholds an instance after two failures.
"""
import sys
import time

import consul

client = consul.Consul(host=sys.argv[1], port=int(sys.argv[2]))


def passing(index: str | None = None) -> tuple[str, list[str]]:
    """The index and the ids of the passing instances of `api`; with an index, after a change."""
    index, rows = client.health.service("api", passing=True, index=index, wait="30s")
    return index, [row["Service"]["ID"] for row in rows]


def wait_for(check_id: str, field: str, start: str) -> None:
    """Waits until the catalog has a check whose field begins with a text."""
    limit = time.monotonic() + 60
    index = None
    while time.monotonic() < limit:
        index, checks = client.health.checks("api", index=index, wait="5s")
        if any(one["CheckID"] == check_id and one[field].startswith(start) for one in checks):
            return
    sys.exit(f"{check_id}: {field} does not become {start}")


for name in ("a", "b"):
    client.agent.service.register("api", service_id=name, check={"ttl": "1h", "status": "passing"})
    wait_for(f"service:{name}", "Status", "passing")
last = passing()[1]
print(*last)
for failures in range(1, 11):
    for report, status in ((client.agent.check.ttl_fail, "critical"), (client.agent.check.ttl_pass, "passing")):
        report("service:a")
        wait_for("service:a", "Status", status)
        if failures == 2:
            wait_for("_flapping:a", "Status", "critical")
        if (now := passing()[1]) != last:
            print(*now)
            last = now
wait_for("_flapping:a", "Output", "10 failures")
before = passing()[0]
client.agent.check.ttl_fail("service:b")
while (found := passing(before))[1] != ["a"]:
    before = found[0]
print("flapped")
