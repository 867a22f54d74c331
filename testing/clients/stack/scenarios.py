"""Runs the scenario that is named, in an empty directory and in namespaces of its own."""

import json
import os
import sys
from pathlib import Path

from applications import prometheus, rabbitmq
from differential import compare_permissions
from programs import (
    LOCAL,
    ROOT,
    RUTTER,
    Process,
    Vault,
    agent,
    api,
    block,
    configuration,
    nomad,
    passing,
    request,
    run,
    start,
    start_job,
    until,
)
from registrations import move_registrations
from size import measure
from waiting import compare_memory

OLD, NEW = "127.0.0.2", "127.0.0.3"
IMPORT = (RUTTER, "import", "consul", f"-http-addr={NEW}:8500", f"-token={ROOT}")
LIVE = (*IMPORT, f"-consul-token={ROOT}", f"http://{OLD}:8500")


def stop(process: Process) -> None:
    """Ends a program in order."""
    process.terminate()
    process.wait(60)


def move(old: str) -> None:
    """Moves a machine with a job and a Vault by the steps of the manual."""
    agent(old, OLD)
    client = agent(old, join=OLD)
    # Consul 1.7 has no auth method for JWTs.
    start_job(has_identities=old == RUTTER)
    vault = Vault()
    vault.call("kv/before", {"word": "before"})
    allocation = nomad("allocations")[0]["ID"]

    agent(RUTTER, NEW)
    following = start(*LIVE, "-follow")
    until("the first round", lambda: api("kv/mode", at=NEW))
    vault.call("kv/during", {"word": "during"})
    stop(client)
    run(*LIVE, "-switch", "-only=keys")
    agent(RUTTER, join=NEW)

    until("the service", lambda: "shop" in str(api("agent/services")) and passing("shop") == 1)
    api("kv/mode", 2)
    port = api("catalog/service/shop")[0]["ServicePort"]
    until("the template", lambda: request(f"{LOCAL}:{port}/mode") == 2)
    until("Vault's lock", lambda: api("kv/vault/core/lock")[0]["Session"])
    until("a write", lambda: vault.call("kv/after", {"word": "after"}) is None)
    until("Vault's service", lambda: passing("vault") == 1)
    run(*LIVE, "-switch")
    assert following.wait(60) == 0
    # A new process has no cache.
    stop(vault.process)
    vault.start()
    vault.unseal()
    for word in ("before", "during", "after"):
        assert vault.call(f"kv/{word}")["data"] == {"word": word}
    [now] = nomad("allocations")
    task = now["TaskStates"]["shop"]
    assert (now["ID"], task["State"], task["Restarts"]) == (allocation, "running", 0), now
    run("nomad", "job", "stop", "-detach", "shop")
    until("no instance", lambda: api("catalog/service/shop") == [])
    until("no token", lambda: not any(it.get("AuthMethod") for it in api("acl/tokens")))


def fill_consul() -> str:
    """Writes a row of each kind; returns a token that may read one of the keys."""
    api("acl/policy", {"Name": "p", "Rules": 'key "open" { policy = "read" }'}, OLD)
    api("acl/role", {"Name": "r", "Policies": [{"Name": "p"}]}, OLD)
    api("kv/open", 1, OLD)
    api("kv/closed", 2, OLD)
    node = {"Node": "h", "Address": "10.0.0.1", "Service": {"Service": "db", "Port": 5}}
    api("catalog/register", node, OLD)
    api("query", {"Name": "q", "Service": {"Service": "db"}}, OLD, "POST")
    run("consul", "intention", "create", f"-http-addr={OLD}:8500", "web", "db")
    api("config", {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}, OLD)
    return str(api("acl/token", {"Roles": [{"Name": "r"}]}, OLD)["SecretID"])


def check_copy(token: str) -> None:
    """What `fill_consul` wrote has the same effect in rutter."""
    assert request(f"{NEW}:8500/v1/kv/?keys", token=token) == ["open"]
    assert api("kv/closed?raw", at=NEW) == 2
    assert api("query/q/execute", at=NEW)["Nodes"][0]["Service"]["Port"] == 5
    assert api("connect/intentions/check?source=web&destination=db", at=NEW)["Allowed"]
    assert api("config/proxy-defaults/global", at=NEW)["Config"] == {"protocol": "http"}
    run(*LIVE, "-compare")


def live() -> None:
    """Copies and follows Consul; a token that hides data changes nothing."""
    agent("consul", OLD)
    token = fill_consul()
    agent(RUTTER, NEW)
    run(*LIVE)
    for flags in ([], [f"-consul-token={token}"]):
        assert "Not switched" in run(*IMPORT, *flags, "-switch", LIVE[-1], status=2)
    check_copy(token)
    start(*LIVE, "-follow")
    late = api("acl/token", {"Description": "late"}, OLD)
    path = f"acl/token/{late['AccessorID']}"
    until("a new token", lambda: api(path, at=NEW)["SecretID"] == late["SecretID"])
    api(path, at=OLD, method="DELETE")
    until("its end", lambda: late["AccessorID"] not in str(api("acl/tokens", at=NEW)))


def interrupted() -> None:
    """Consul restarts, and the token ends, while it is followed."""
    consul = agent("consul", OLD)
    token = fill_consul()
    agent(RUTTER, NEW)
    own = api("acl/token", {"Policies": [{"Name": "global-management"}]}, OLD)
    log = Path(Path(RUTTER).name + ".log")
    following = start(*IMPORT, f"-consul-token={own['SecretID']}", "-follow", LIVE[-1])
    until("the first round", lambda: request(f"{NEW}:8500/v1/kv/open", token=token))
    stop(consul)
    agent("consul", OLD)
    api("kv/later", 3, OLD)
    until("a key after the restart", lambda: api("kv/later", at=NEW))
    api(f"acl/token/{own['AccessorID']}", at=OLD, method="DELETE")
    until("the cause", lambda: "ACL not found" in log.read_text())
    assert api("kv/?keys", at=NEW) == ["closed", "later", "open"]
    stop(following)
    run(*LIVE)
    check_copy(token)


def snapshot() -> None:
    """Reads a snapshot of Consul, and no part of one."""
    agent("consul", OLD)
    token = fill_consul()
    agent(RUTTER, NEW)
    run("consul", "snapshot", "save", f"-http-addr={OLD}:8500", "whole.snap")
    run(*IMPORT, "whole.snap")
    Path("cut.snap").write_bytes(Path("whole.snap").read_bytes()[:-100])
    for file in ("cut.snap", "consul.log"):
        assert "Nothing was changed" in run(*IMPORT, file, status=1)
    check_copy(token)


def terraform() -> None:
    """Applies the example; a second plan is empty."""
    agent(RUTTER)
    Path("main.tf").write_text(block("terraform", 0))
    run("tofu", "init", f"-plugin-dir={sys.argv[2]}/plugins")
    run("tofu", "apply", "-auto-approve")
    assert api("kv/?keys") == ["shop/mode", "terraform/shop"]
    run("tofu", "plan", "-detailed-exitcode")


def traefik() -> None:
    """Routes to a service that is registered later."""
    agent(RUTTER)
    quiet = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
    Path("traefik.yml").write_text(configuration("traefik") + quiet)
    Path("answer").write_text("7")
    start("traefik", "--configFile=traefik.yml")
    start(sys.executable, "-m", "http.server", "9000")
    api("agent/service/register", json.loads(block("traefik", 2)))
    until("the route", lambda: request(f"{LOCAL}:8000/answer") == 7)


def tasks() -> None:
    """Joins a server at the address that moto gives a task, which only a namespace may have."""
    examples, url = Path(__file__).parents[3] / "examples/ecs", f"http://{LOCAL}:5000"
    os.environ.update(AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b", AWS_ENDPOINT_URL=url)
    os.environ.update(AWS_DEFAULT_REGION="us-east-1")

    python = os.environ["AWS_PYTHON"]
    start(python, str(Path(__file__).parents[1] / "aws/moto_ecs.py"), "5000")
    until("moto", lambda: "moto listens" in Path(f"{Path(python).name}.log").read_text())

    def aws(words: str) -> str:
        return run(python, "-Wignore", "-m", "awscli", "--output=text", *words.split()).strip()

    subnet = aws("ec2 describe-subnets --query Subnets[0].SubnetId")
    group = aws("ec2 describe-security-groups --query SecurityGroups[0].GroupId")
    aws("ecs create-cluster --cluster-name c")
    aws(f"ecs register-task-definition --cli-input-json file://{examples}/task.json")
    address = aws(
        "ecs run-task --cluster c --task-definition tutorial-task-def --launch-type FARGATE "
        "--tags key=role,value=server --network-configuration "
        f"awsvpcConfiguration={{subnets=[{subnet}],securityGroups=[{group}]}} "
        "--query tasks[0].attachments[0].details[?name=='privateIPv4Address'].value"
    )
    run("ip", "address", "add", address, "dev", "lo")
    # Unlike the other scenarios, this one has an address outside of loopback, and its gossip has no key.
    os.environ["RUTTER_INSECURE"] = "1"
    agent(RUTTER, address)
    entry = "provider=aws service=ecs ecs_family=tutorial-task-def tag_key=role tag_value=server"
    agent(RUTTER, join=entry)
    assert len(api("agent/members")) == 2


SCENARIOS = {
    "move": lambda: move("consul"),
    "identities": lambda: move(RUTTER),
    "live": live,
    "tasks": tasks,
    "interrupted": interrupted,
    "size": lambda: measure(OLD, NEW, LIVE),
    "snapshot": snapshot,
    "terraform": terraform,
    "traefik": traefik,
    "registrations": move_registrations,
    "differential": compare_permissions,
    "waiting": compare_memory,
    "prometheus": prometheus,
    "rabbitmq": rabbitmq,
}

if __name__ == "__main__":
    assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "not in a new namespace"
    run("ip", "link", "set", "lo", "up")
    try:
        SCENARIOS[sys.argv[1]]()
    finally:
        for log in Path().glob("*.log"):
            print(log, *log.read_text().splitlines()[-25:], sep="\n")
