"""Real applications at the client agent of a secured cluster, each with only the permissions that it needs."""

import json
import os
import shutil
from pathlib import Path

from programs import LOCAL, RUTTER, api, passing, request, run, start, until
from protected import CLIENT_NODE, Machine, issue, rule, start_server

SERVER = "127.0.0.2"
HTTPS = """
ports { https = 8501 }
cert_file = "dc1-client-consul-0.pem"
key_file = "dc1-client-consul-0-key.pem"
"""
AUTHORITY = "consul-agent-ca.pem"

# Prometheus has a blocking query for each service. These are more than a client may have connections.
SERVICES = 300


def create_certificates() -> None:
    """Writes the files that `HTTPS` and `AUTHORITY` name."""
    run(RUTTER, "tls", "ca", "create")
    run(RUTTER, "tls", "cert", "create", "-client")


def prometheus() -> None:
    """Prometheus watches all services over a few connections, and others can still register."""
    create_certificates()
    start_server(RUTTER, SERVER)
    Machine(LOCAL, config=HTTPS).start(RUTTER, SERVER)
    for number in range(SERVICES):
        service = {"Service": f"s{number}", "Port": 1000 + number, "Tags": ["scraped"]}
        api("catalog/register", {"Node": "h", "Address": "127.0.0.99", "Service": service}, SERVER)

    rules = "".join(rule(f"{kind}_prefix", "", "read") for kind in ("service", "node", "agent"))
    discovery = {
        "server": "localhost:8501",
        "scheme": "https",
        "tls_config": {"ca_file": AUTHORITY},
        "token": issue(SERVER, rules),
        "tags": ["scraped"],
        "refresh_interval": "1s",
    }
    job = {"job_name": "all", "scrape_interval": "1h", "consul_sd_configs": [discovery]}
    Path("prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    start(
        "prometheus",
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=series",
        f"--web.listen-address={LOCAL}:9090",
    )

    def count_targets() -> int:
        return len(request(f"{LOCAL}:9090/api/v1/targets")["data"]["activeTargets"])

    until("all targets", lambda: count_targets() == SERVICES)
    api("agent/service/register", {"Name": "late", "Port": 999, "Tags": ["scraped"]})
    until("a further target", lambda: count_targets() == SERVICES + 1)

    connections = run("ss", "-Htn", "state", "established", "dport = :8501").splitlines()
    assert 0 < len(connections) < SERVICES / 3, connections


def start_rabbitmq(token: str) -> None:
    """Starts Debian's RabbitMQ from the directory into which its packages were unpacked."""
    here = Path.cwd()
    Path("plugins").write_text("[rabbitmq_peer_discovery_consul].")
    Path("rabbitmq.conf").write_text(f"""
cluster_formation.peer_discovery_backend = consul
cluster_formation.consul.host = localhost
cluster_formation.consul.port = 8501
cluster_formation.consul.scheme = https
cluster_formation.consul.ssl_options.cacertfile = {here / AUTHORITY}
cluster_formation.consul.acl_token = {token}
cluster_formation.consul.svc_addr = localhost
""")

    libraries = Path(os.environ["RABBITMQ_ROOT"]) / "usr/lib"
    erlang = libraries / "erlang"
    if erlang.exists():
        # Debian's script has the place of an installed Erlang in its text.
        Path("erl").write_text(
            (erlang / "bin/erl").read_text().replace("/usr/lib/erlang", str(erlang))
        )
        Path("erl").chmod(0o755)
        os.environ["PATH"] = f"{here}:{erlang}/bin:{os.environ['PATH']}"

    os.environ.update(
        # By default Erlang spins and yields while it waits, and then takes minutes to start on a busy machine.
        ERL_FLAGS="+S 1 +sbwt none +sbwtdcpu none +sbwtdio none",
        LANG="C.UTF-8",
        LD_LIBRARY_PATH=":".join(map(str, libraries.glob("*-linux-*"))),
        RABBITMQ_NODENAME="rabbit@localhost",
        RABBITMQ_CONFIG_FILE=str(here / "rabbitmq.conf"),
        RABBITMQ_ENABLED_PLUGINS_FILE=str(here / "plugins"),
        RABBITMQ_MNESIA_BASE=str(here / "queues"),
        RABBITMQ_LOG_BASE=str(here),
        RABBITMQ_LOGS="-",
    )
    start("epmd")
    start(str(next(libraries.glob("rabbitmq/lib/*/sbin/rabbitmq-server"))))


def rabbitmq() -> None:
    """RabbitMQ registers again after its agent has lost its disk, which it does only after a 404 or 500."""
    create_certificates()
    start_server(RUTTER, SERVER)
    machine = Machine(LOCAL, config=HTTPS)
    agent = machine.start(RUTTER, SERVER)

    rules = rule("service", "rabbitmq", "write") + rule("node_prefix", "", "read")
    rules += rule("session", CLIENT_NODE, "write") + rule("key_prefix", "rabbitmq/", "write")
    start_rabbitmq(issue(SERVER, rules))
    until("RabbitMQ", lambda: "startup complete" in Path("rabbitmq-server.log").read_text())
    until("its registration", lambda: passing("rabbitmq") == 1)

    agent.terminate()
    agent.wait(60)
    shutil.rmtree(machine.data)
    machine.start(RUTTER, SERVER)
    until("its second registration", lambda: api("agent/services") and passing("rabbitmq") == 1)
