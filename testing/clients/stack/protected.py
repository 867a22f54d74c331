"""A server and a client agent of either program, with ACLs that deny by default and no broad token at the agent."""

import itertools
from dataclasses import dataclass

from programs import ACL, Process, api, start, until

COMMON = """
disable_update_check = true
primary_datacenter = "dc1"
performance { raft_multiplier = 1 }
"""
CLIENT_NODE = "client"
POLICY_NUMBERS = itertools.count()


def rule(resource: str, name: str, level: str) -> str:
    """One rule of a policy."""
    return f'{resource} "{name}" {{ policy = "{level}" }}\n'


def issue(server: str, rules: str) -> str:
    """The secret of a new token with these rules."""
    name = f"policy-{next(POLICY_NUMBERS)}"
    api("acl/policy", {"Name": name, "Rules": rules}, server)
    return str(api("acl/token", {"Policies": [{"Name": name}]}, server)["SecretID"])


def start_server(program: str, at: str) -> None:
    """Starts a single server."""
    place = ["-node=server", f"-bind={at}", f"-client={at}", f"-data-dir=data-{at}"]
    start(program, "agent", "-server", "-bootstrap", *place, "-hcl", COMMON + ACL)
    until("the server", lambda: api("acl/token/self", at=at) and api("health/node/server", at=at))


@dataclass
class Machine:
    """The place of a client agent. Either program can run there, with the same configuration and data."""

    address: str
    node: str = CLIENT_NODE
    config: str = ""
    token: str = ""

    @property
    def data(self) -> str:
        """Its data directory."""
        return f"data-{self.address}"

    def start(self, program: str, server: str) -> Process:
        """Starts an agent, and waits until it has joined the server."""
        rules = rule("node", self.node, "write") + rule("service_prefix", "", "read")
        self.token = self.token or issue(server, rules)

        tokens = f'tokens {{ agent = "{self.token}" }}'
        config = f'{COMMON} acl {{ enabled = true default_policy = "deny" {tokens} }} {self.config}'
        words = [program, "agent", f"-node={self.node}", f"-data-dir={self.data}", "-hcl", config]
        words += [f"-bind={self.address}", f"-client={self.address}"]
        words += [f"-retry-join={server}", "-retry-interval=1s"]
        process = start(*words)

        def has_joined() -> bool:
            nonlocal process
            # The agent of Consul 1.7.3 sometimes crashes while it starts.
            if program == "consul" and process.poll() is not None:
                process = start(*words)

            api("acl/token/self", at=self.address)
            checks = api(f"health/node/{self.node}?filter=CheckID==serfHealth", at=self.address)
            return bool(checks[0]["Status"] == "passing")

        until(f"the agent of {self.node}", has_joined)
        return process
