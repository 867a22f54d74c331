"""Sends generated requests with generated policies to client agents of rutter and of the real Consul.

It compares the status, and which of the known names each response shows. The recorded stories compare all other fields,
with a newer Consul. `RUTTER_SEED` and `RUTTER_POLICIES` choose other and more cases.
"""

import http.client
import json
import os
import random
import re
from collections import Counter
from dataclasses import dataclass
from string import Template

from programs import ROOT, RUTTER, api
from protected import CLIENT_NODE, Machine, issue, rule, start_server

REQUESTS_PER_POLICY = 40

# One name of each kind begins with another, so that exact rules and rules for prefixes differ. The last does not exist.
NAMES = {
    "key": ["app/a", "app/ab", "etc/c", "app/none"],
    "node": ["host", "host2", "edge", "host-none"],
    "service": ["web", "web2", "db", "web-none"],
    "local": ["job", "job2", "job-none"],
}
RULE_NAMES = {
    "key": [*NAMES["key"], "app/"],
    "node": [*NAMES["node"], CLIENT_NODE],
    "service": NAMES["service"] + NAMES["local"],
    "session": NAMES["node"],
    "agent": [CLIENT_NODE],
    "event": NAMES["service"],
    "query": NAMES["service"],
}

# `$kind` stands for one of the names of that kind, and `$session` for the session on `$node`.
TEMPLATES = """
GET kv/$key
GET kv/app/?recurse
GET kv/?keys
PUT kv/$key 1
DELETE kv/$key
DELETE kv/$key?recurse
PUT txn [{"KV": {"Verb": "set", "Key": "$key"}}]
PUT txn [{"KV": {"Verb": "get-tree", "Key": "app/"}}]
GET catalog/nodes
GET catalog/services
GET catalog/service/$service
GET catalog/node/$node
GET health/service/$service
GET health/checks/$service
GET health/node/$node
GET health/state/passing
PUT catalog/register {"Node": "$node", "Address": "192.0.2.2"}
PUT catalog/register {"Node": "$node", "Address": "192.0.2.1", "Service": {"Service": "$service"}}
PUT catalog/deregister {"Node": "$node"}
PUT catalog/deregister {"Node": "$node", "ServiceID": "$service"}
PUT catalog/deregister {"Node": "$node", "CheckID": "$service"}
GET agent/self
GET agent/members
GET agent/services
GET agent/checks
GET agent/service/$local
GET agent/health/service/name/$local
PUT agent/service/register {"Name": "$local"}
PUT agent/service/register {"Name": "job", "ID": "$local"}
PUT agent/service/deregister/$local
PUT agent/service/maintenance/$local?enable=false
PUT agent/maintenance?enable=false
PUT agent/check/register {"Name": "service:$local", "ServiceID": "$local", "TTL": "1h"}
PUT agent/check/pass/service:$local
PUT agent/check/deregister/service:$local
PUT session/create {"Node": "$node", "Checks": []}
PUT session/renew/$session
GET session/info/$session
GET session/node/$node
GET session/list
PUT event/fire/$service
GET query
GET query/$service/execute
GET operator/raft/configuration
GET acl/policies
GET acl/token/self
""".strip().splitlines()


@dataclass(frozen=True)
class Answer:
    """What is compared of a response."""

    status: int
    names: frozenset[str]


@dataclass(frozen=True)
class Intended:
    """A difference from Consul 1.7.3 or 2.0 that rutter has on purpose."""

    request: str
    consul: set[int]
    rutter: set[int]
    reason: str

    def explains(self, request: str, consul: Answer, rutter: Answer) -> bool:
        """Whether these answers are a case of it."""
        has_statuses = consul.status in self.consul and rutter.status in self.rutter
        return has_statuses and re.match(self.request, request) is not None


INTENDED = [
    Intended(
        request=r"PUT agent/(check/(pass|deregister)|service/(deregister|maintenance))/.*-none",
        consul={500},
        rutter={404},
        reason="an unknown id is not found, as in Consul 1.22",
    ),
    Intended(
        request=r"PUT agent/check/register .*-none",
        consul={403, 500},
        rutter={404},
        reason="the service of a check is looked up before its permission, as in Consul 1.22",
    ),
    Intended(
        request=r"GET query/.*-none/execute",
        consul={500},
        rutter={404},
        reason="an unknown query is not found at a client agent, as at a server of Consul",
    ),
    Intended(
        request=r"PUT catalog/deregister .*-none",
        consul={500},
        rutter={403},
        reason="a token that may not write a node does not learn which ids the node has",
    ),
]


class Cluster:
    """A server and a client agent of one program, with the rows that `NAMES` lists."""

    def __init__(self, program: str, server: str, agent: str) -> None:
        self.server = server
        self.agent = agent
        self.sessions: dict[str, str] = {}

        start_server(program, server)
        Machine(agent).start(program, server)

        self.reset_keys()
        for node in NAMES["node"]:
            self.reset_node(node)
        for name in NAMES["local"]:
            self.reset_local(name)
        for name in NAMES["service"][:-1]:
            api("query", {"Name": name, "Service": {"Service": name}}, server, "POST")

    def reset_keys(self) -> None:
        """Gives all keys their first state."""
        operations = [{"KV": {"Verb": "delete", "Key": NAMES["key"][-1]}}]
        operations += [{"KV": {"Verb": "set", "Key": key}} for key in NAMES["key"][:-1]]
        api("txn", operations, self.server)

    def reset_node(self, node: str) -> None:
        """Gives a node its first state: an instance of each service with a check, and a session."""
        api("catalog/deregister", {"Node": node}, self.server)
        if node.endswith("none"):
            self.sessions[node] = "00000000-0000-4000-8000-000000000009"
            return

        for name in NAMES["service"][:-1]:
            check = {"Name": name, "ServiceID": name, "Status": "passing"}
            body = {
                "Node": node,
                "Address": "192.0.2.1",
                "Service": {"Service": name},
                "Check": check,
            }
            api("catalog/register", body, self.server)
        self.sessions[node] = api("session/create", {"Node": node, "Checks": []}, self.server)["ID"]

    def reset_local(self, name: str) -> None:
        """Gives a service of the agent its first state."""
        self.send(f"PUT agent/service/deregister/{name}", ROOT)
        if not name.endswith("none"):
            check = {"TTL": "1h", "Status": "passing"}
            api("agent/service/register", {"Name": name, "Check": check}, self.agent)

    def send(self, request: str, token: str) -> Answer:
        """Sends `METHOD PATH [BODY]` to the agent."""
        method, path, *body = request.split(" ", 2)

        # A client agent of rutter may lag behind the server that has reset the rows.
        if method == "GET":
            path += "&consistent" if "?" in path else "?consistent"

        connection = http.client.HTTPConnection(self.agent, 8500, timeout=60)
        connection.request(method, f"/v1/{path}", "".join(body), {"X-Consul-Token": token})
        response = connection.getresponse()
        text = response.read().decode()
        connection.close()

        # The agent's own services reach the catalog at no fixed time.
        known = [*NAMES["key"], *NAMES["node"], *NAMES["service"]]
        if path.startswith("agent/"):
            known = [*NAMES["local"], CLIENT_NODE]
        if response.status != http.client.OK:
            known = []
        return Answer(response.status, frozenset(name for name in known if f'"{name}"' in text))

    def try_out(self, request: str, names: dict[str, str], token: str) -> Answer:
        """Sends a request, and undoes what it has changed."""
        answer = self.send(request.replace("$session", self.sessions[names["node"]]), token)
        if request.startswith("GET") or answer.status != http.client.OK:
            return answer

        path = request.split()[1]
        if path.startswith(("kv/", "txn")):
            self.reset_keys()
        elif path.startswith("catalog/"):
            self.reset_node(names["node"])
        elif path.startswith("agent/"):
            self.reset_local(names["local"])
        return answer


def generate_policy(chance: random.Random) -> str:
    """Rules that overlap, so that their precedence matters."""
    levels = ["read", "write", "write", "deny"]
    rules = "".join(f'{kind} = "{chance.choice(levels)}"\n' for kind in ("operator", "acl"))

    for kind, names in RULE_NAMES.items():
        if chance.choice([True, False]):
            rules += rule(f"{kind}_prefix", "", chance.choice(levels))
        for resource in (kind, f"{kind}_prefix"):
            for name in chance.sample(names, chance.randint(0, min(2, len(names)))):
                rules += rule(resource, name, chance.choice(levels))
    return rules


def with_all_nodes(rules: str) -> str:
    """The same policy, except that it may read every node."""
    others = [line for line in rules.splitlines(keepends=True) if not line.startswith("node")]
    return "".join(others) + rule("node_prefix", "", "read")


def compare_permissions() -> None:
    """Every difference must be an intended one."""
    seed = int(os.environ.get("RUTTER_SEED", "1"))
    chance = random.Random(seed)
    consul = Cluster("consul", "127.0.0.2", "127.0.0.3")
    rutter = Cluster(RUTTER, "127.0.0.4", "127.0.0.5")

    verdicts: Counter[str] = Counter()
    unintended = []
    for _ in range(int(os.environ.get("RUTTER_POLICIES", "12"))):
        rules = generate_policy(chance)
        consul_token = issue(consul.server, rules)
        rutter_token = issue(rutter.server, rules)

        for template in chance.sample(TEMPLATES, REQUESTS_PER_POLICY):
            names = {kind: chance.choice(choices) for kind, choices in NAMES.items()}
            request = Template(template).safe_substitute(names)
            theirs = consul.try_out(request, names, consul_token)
            ours = rutter.try_out(request, names, rutter_token)

            reasons = [it.reason for it in INTENDED if it.explains(request, theirs, ours)]
            if request == "GET catalog/services" and theirs != ours:
                wider = issue(consul.server, with_all_nodes(rules))
                if consul.send(request, wider) == ours:
                    reasons.append("a service is listed although the token may read none of its nodes")

            if theirs == ours:
                verdicts[f"both {ours.status}"] += 1
            elif reasons:
                verdicts[reasons[0]] += 1
            else:
                unintended.append(f"{request}: Consul {theirs}, rutter {ours}, with\n{rules}")

    print(json.dumps(verdicts, indent=2))
    assert not unintended, f"RUTTER_SEED={seed}\n" + "\n".join(unintended)
    assert min(verdicts["both 200"], verdicts["both 403"]) > verdicts.total() / 10
