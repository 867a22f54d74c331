"""Starts rutter and the programs that use it, with the configurations of the manual."""

import json
import os
import re
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

RUTTER = os.environ["RUTTER_BIN"]
ROOT = "0b0c0d0e-0000-4000-8000-000000000001"
ACL = f'acl {{ enabled = true default_policy = "deny" tokens {{ master = "{ROOT}" agent = "{ROOT}" }} }}'
LOCAL = "127.0.0.1"
NOBODY = 65534
PATIENCE_S = 120

Process = subprocess.Popen[bytes]


def until(what: str, probe: Callable[[], Any]) -> Any:
    """Returns the first true result of a probe."""
    deadline = time.monotonic() + PATIENCE_S
    last: Any = None
    while time.monotonic() < deadline:
        try:
            if last := probe():
                return last
        except (OSError, LookupError) as error:
            last = error
        time.sleep(0.2)
    raise AssertionError(f"{what}: {last!r}")


def request(url: str, body: Any = None, method: str = "", token: str = ROOT) -> Any:
    """Sends and returns JSON."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"X-Consul-Token": token, "X-Vault-Token": token}
    method = method or ("PUT" if data else "GET")
    sent = urllib.request.Request(f"http://{url}", data, headers, method=method)
    with urllib.request.urlopen(sent, timeout=20) as response:
        return json.loads(response.read() or "null")


def api(path: str, body: Any = None, at: str = LOCAL, method: str = "") -> Any:
    """A request to an agent."""
    return request(f"{at}:8500/v1/{path}", body, method)


def passing(service: str) -> int:
    """The number of healthy instances."""
    return len(api(f"health/service/{service}?passing"))


def start(*words: str, user: int | None = None) -> Process:
    """Starts a program, which ends with the namespace."""
    with Path(Path(words[0]).name + ".log").open("ab") as log:
        return subprocess.Popen(words, stdout=log, stderr=log, user=user, group=user)


def run(*words: str, status: int = 0) -> str:
    """Runs a command with the management token, and returns its output."""
    env = {**os.environ, "CONSUL_HTTP_TOKEN": ROOT}
    done = subprocess.run(words, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == status, f"{words}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def agent(program: str, at: str = LOCAL, join: str = "") -> Process:
    """Starts a single server, or a client agent of the server at `join`."""
    role = [f"-retry-join={join}"] if join else ["-server", "-bootstrap"]
    name = "n" + at.replace(".", "-")
    place = [f"-node={name}", f"-bind={at}", f"-client={at}", f"-data-dir={name}-{hash(join)}"]
    config = "disable_update_check = true performance { raft_multiplier = 1 } "
    config += "connect { enabled = true } " + ACL
    process = start(program, "agent", *role, *place, "-hcl", config)
    until("the agent", lambda: api("acl/token/self", at=at) and api(f"health/node/{name}", at=at))
    return process


def block(program: str, number: int) -> str:
    """A block of code in the manual's section about a program."""
    page = (Path(__file__).parents[3] / "docs/manual/other-programs.md").read_text()
    text = page.split(f"\n## {program.capitalize()}")[1]
    return str(re.findall(r"```\w+\n(.*?)```", text, re.DOTALL)[number])


def configuration(program: str) -> str:
    """The first block about a program, with a token for the policy in the second."""
    api("acl/policy", {"Name": program, "Rules": block(program, 1)})
    token = api("acl/token", {"Policies": [{"Name": program}]})
    return block(program, 0).replace("TOKEN", token["SecretID"])


def nomad(path: str, body: Any = None) -> Any:
    """A request to Nomad."""
    return request(f"{LOCAL}:4646/v1/{path}", body)


def start_job(*, has_identities: bool) -> None:
    """Starts Nomad with a job that has the service `shop` and renders the key `mode`."""
    consul = configuration("nomad")
    if not has_identities:
        consul = f'consul {{ token = "{ROOT}" }}'
        # Templates then have no token.
        api("acl/policy", {"Name": "all", "Rules": 'key "mode" { policy = "read" }'})
        api("acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "all"}]})
    data = Path("nomad").absolute()
    data.mkdir()
    os.chown(data, NOBODY, NOBODY)
    Path("nomad.hcl").write_text(consul + (Path(__file__).parent / "nomad.hcl").read_text())
    # As root, it would change the cgroups of the machine. Another user may not reach the original.
    shutil.copy(str(shutil.which("nomad")), "nomad-program")
    start("./nomad-program", "agent", "-config=nomad.hcl", f"-data-dir={data}/d", user=NOBODY)
    until("Nomad", lambda: nomad("nodes")[0]["Status"] == "ready")
    if has_identities:
        keys = f"-jwks-url=http://{LOCAL}:4646/.well-known/jwks.json"
        run("nomad", "setup", "consul", "-y", keys)
    api("kv/mode", 1)
    run("nomad", "job", "run", "-detach", str(Path(__file__).parent / "shop.nomad"))
    until("the job's service", lambda: passing("shop") == 1)


class Vault:
    """An unsealed Vault with a store for secrets at `kv`."""

    def __init__(self) -> None:
        own = f'listener "tcp" {{ address = "{LOCAL}:8200" tls_disable = true }}\n'
        own += f'api_addr = "http://{LOCAL}:8200"\ndisable_mlock = true\n'
        Path("vault.hcl").write_text(configuration("vault") + own)
        self.token = ""
        self.process = self.start()
        created = self.call("sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.token, self.key = created["root_token"], created["keys"][0]
        self.unseal()
        self.call("sys/mounts/kv", {"type": "kv"})

    def call(self, path: str, body: Any = None) -> Any:
        """A request with the root token."""
        return request(f"{LOCAL}:8200/v1/{path}", body, token=self.token)

    def start(self) -> Process:
        """Starts it sealed."""
        process = start("vault", "server", "-config=vault.hcl")
        until("Vault", lambda: self.call("sys/seal-status"))
        return process

    def unseal(self) -> None:
        """Unseals it, and waits until it is active."""
        self.call("sys/unseal", {"key": self.key})
        until("an active Vault", lambda: self.call("sys/mounts"))
