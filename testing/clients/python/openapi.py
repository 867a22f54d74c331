"""Calls every operation of the OpenAPI document, and validates the requests and the responses against it.

    openapi.py HOST:PORT DOCUMENT PUBLIC_KEY JWT

The agent is a new single server named n1 with the settings of openapi.hcl, and stops at the end. The JWT is signed with
the key.
"""
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path

from contract import Client

UNKNOWN_ID = "11111111-2222-3333-4444-555555555555"

# It sets the optional fields, so that the responses have them too.
INSTANCE = {
    "Tags": ["blue"],
    "Address": "127.0.0.2",
    "Ports": [{"Name": "http", "Port": 80, "Default": True}],
    "Meta": {"VIP_0": "/web:80"},
    "Weights": {"Passing": 2, "Warning": 1},
    "Locality": {"Region": "north", "Zone": "a"},
    "Connect": {"Native": True},
}


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)


def registration(call: Client) -> None:
    check = {"CheckID": "alive", "TTL": "1h"}
    call("registerService", body={"Name": "web", "Check": check, **INSTANCE}, replace_existing_checks=True)
    for report, status in [("failCheck", 503), ("warnCheck", 429), ("passCheck", 200)]:
        call(report, "alive", note="reported")
        call(report, "unknown", status=404)
        call("probeInstance", "web", status=status)
        call("probeService", "web", status=status)
    for read in ["probeInstance", "probeService", "readAgentService"]:
        call(read, "unknown", status=404)
    call("probeService", "web", format="text")
    call("readAgentService", "web")
    assert call("listAgentServices") and call("listAgentChecks")

    call("registerService", body={"Name": "old", "Kind": "mesh-gateway", "Port": 81, "Proxy": {"Config": {"a": 1}}})
    call("readAgentService", "old")
    call("registerCheck", body={"Name": "disk", "ServiceID": "old", "TTL": "1h"})
    call("updateCheck", "disk", body={"Status": "warning", "Output": "nearly full"})
    call("deregisterCheck", "disk")
    call("setServiceMaintenance", "old", enable=True, reason="retired")
    call("deregisterService", "old")
    call("setNodeMaintenance", enable=False)
    wait_until("the catalog has web", lambda: call("findInstances", "web", passing=True))


def catalog(call: Client) -> None:
    check = {"Name": "port", "ServiceID": "web", "Definition": {"Interval": "1h", "Timeout": "1s"}}
    for name in ["n2", "n3"]:
        node = {"Node": name, "Address": "127.0.0.2", "NodeMeta": {"rack": "1"}, "Locality": INSTANCE["Locality"]}
        call("registerInCatalog", body={**node, "Service": {"Service": "web", **INSTANCE}, "Check": check})
    call("deregisterFromCatalog", body={"Node": "n3"})

    for read in ["listDatacenters", "listNodes", "listServices", "listNodeDetails", "listServiceSummaries"]:
        assert call(read)
    for read in ["listInstances", "listMeshInstances", "findInstances", "findMeshInstances", "listServiceChecks"]:
        assert call(read, "web", near="_agent", node_meta=["rack:1"])
    for read in ["readNode", "listNodeInstances", "listNodeChecks"]:
        for name in ["n1", "n2", "unknown"]:
            call(read, name)
    call("readNodeDetails", "n2")
    call("readNodeDetails", "unknown", status=404)
    call("listChecksByStatus", "any")
    call("listNodes", stale=True, consistent=True, status=400)
    call("listNodes", filter="(", status=500)

    call("setCoordinate", body={"Node": "n2", "Coord": {"Vec": [0.5] * 8}})
    call("readCoordinate", "n2")
    assert call("listCoordinates") and call("listServerCoordinates")


def keys_and_sessions(call: Client) -> None:
    session = call("createSession", body={"TTL": "1h", "ServiceChecks": [{"ID": "alive"}]})["ID"]
    call("writeKey", "app/lock", body=b"mine" * 1000, acquire=session, flags=7)
    locked_at = call("readKey", "app/lock")[0]["ModifyIndex"]
    call("readKey", "app/lock", raw=True)
    call("readKey", "app/", keys=True, separator="/")
    call("followStream", "kv/app/lock", endless=True)

    assert call("listSessions") and call("listNodeSessions", "n1")
    for operation in ["readSession", "renewSession", "listSessionKeys", "destroySession"]:
        assert call(operation, session)
    call("renewSession", session, status=404)

    reads = [
        {"KV": {"Verb": "get", "Key": "app/lock"}},
        {"Node": {"Verb": "get", "Node": {"Node": "n2"}}},
        {"Service": {"Verb": "get", "Node": "n2", "Service": {"ID": "web"}}},
        {"Check": {"Verb": "get", "Check": {"Node": "n2", "CheckID": "port"}}},
    ]
    call("runTransaction", body=reads)
    call("runTransaction", body=[{"KV": {"Verb": "set", "Key": "app/size", "Value": "MQ=="}}])
    call("deleteKey", "app/lock")
    call("runTransaction", body=reads, status=409)
    call("readKey", "app/lock", status=404)
    call("readKey", "app/lock", at=str(locked_at))


def queries_and_events(call: Client) -> None:
    query = call("createQuery", body={"Name": "nearest", "Service": {"Service": "web"}})["ID"]
    call("listQueries")
    service = {"Service": "web", "Tags": ["blue"], "Failover": {"Targets": [{"Datacenter": "dc2"}]}}
    call("updateQuery", query, body={"Name": "nearest", "Service": service})
    for operation in ["readQuery", "executeQuery", "explainQuery", "deleteQuery"]:
        call(operation, query)
    call("executeQuery", query, status=404)

    call("fireEvent", "deploy", body=b"v2")
    call("listEvents", name="deploy")


def diagnosis(call: Client) -> None:
    for name in ["web", "wbe", "n1", "consul@n2", "web.service.consul"]:
        call("explain", name)
    since = str(call("listChanges", limit=1000)["OldestIndex"] + 1)
    call("listChangesByName", "wbe")
    call("compareWithPast", since=since)
    call("compareWithPastByName", "web", since=since)
    call("blame", key="app/size")
    call("blameByName", "web")
    call("setHistoryLimits", entries=5000, age="1h")
    call("silenceFindings", "clock", node="n2", reason="a test")
    for read in ["readHistoryLimits", "runDoctor", "readClusterHealth", "scrapeServiceMetrics", "listWrites"]:
        call(read)
    call("readClusterStatus")
    call("removeSilence", "clock", node="n2")

    for kind in ["services", "nodes"]:
        call("readOverview", kind)
        call("readLabels", kind, name=["web", "n2"])
    call("readLabels", "services", word=["blue"])
    call("readInstanceTable", node="n2", id="web")
    assert call("listEntryPoints", "web")["Rows"]
    call("readTrend", service="web")
    call("readRows")
    call("readRows", identity=True)


def deployments(call: Client) -> None:
    for operation in ["readDrain", "beginDrain", "endDrain", "releaseFlapping"]:
        call(operation, "web@n2")
        call(operation, "web@unknown", status=404)
    call("readDrain", "web@n1")
    call("converge", wait="10ms")

    for operation in ["beginTagDrain", "readTagDrain"]:
        call(operation, "web", tag="blue", node="n2")
        call(operation, "web", tag="unknown", status=404)
    assert call("listDrains") and call("listServiceDrains", "web")
    call("endTagDrain", "web", tag="blue", node="n2")
    call("endTagDrain", "web", tag="unknown", status=404)
    call("readServing", "web", node="n2")
    call("readServing", "unknown", status=404)
    call("readProxyFindings", "web")
    call("readRouteStates", request="shop.example/cart")
    call("readRouteTraffic", route="shop.example")

    call("setWeight", "web", weight=9, tag="blue")
    assert call("listWeights") and call("readWeights", "web")
    call("removeWeight", "web", tag="blue")

    port = call("reserveServicePort", "web")["Port"]
    call("reserveServicePort", "other", port=port, status=409)
    assert call("listServicePorts") and call("readServicePort", "web")
    call("releaseServicePort", "web")
    call("setMinHealthy", "web", count=1)
    assert call("readMinHealthy", "web") == 1
    call("setMinHealthy", "web", count=0)


def routes(call: Client) -> None:
    call("setRoute", body={"Route": "shop.example/api", "Service": "web", "StripPrefix": True, "Timeout": "90s"})
    call("setRoute", body={"Route": "shop.example/api", "Service": "web", "Tag": "unknown"}, status=409)
    assert call("listRoutes", route="shop.example", service="web")
    assert call("readRouteStates", request="shop.example/api/users")["Routes"]
    assert not call("applyRoutes", body=call("exportRoutes", route="shop.example"))["Changed"]
    assert call("readWithdrawalEffect", service="web")["Consequences"]
    assert call("removeRoute", route="shop.example/api")["Before"]

    # Without the agreement to its terms, no CA is contacted.
    call("setAcmeAccount", body={"Email": "ops@shop.example"}, status=400)
    assert call("readAcmeAccount") == call("removeAcmeAccount")
    call("storeSiteCertificate", body={"PEM": "no certificate"}, status=400)
    assert not call("listSiteCertificates")
    call("revokeSiteCertificate", name="shop.example", status=400)
    assert not call("removeSiteCertificate", name="shop.example")["Changed"]

    call("allowDomain", "shop.example", service=["web", "api"])
    call("disallowDomain", "shop.example", service=["api"])
    assert call("listDomainRules") == call("readDomainRule", "shop.example")
    assert not call("disallowDomain", "shop.example")


def integrations(call: Client) -> None:
    assert call("listSources") and call("listSinks")
    for operation in ["readSinkPage", "putSinkPage", "postSinkPage"]:
        call(operation, "template", "page", "status")
    call("listVipsAsDcos")
    call("readVip", call("listVips")["VIPs"][0]["VIP"])

    # To succeed, these would need a node that has failed, or ECS.
    call("removeSource", "file", "unknown", status=404)
    call("removeSink", "template", "unknown", status=404)
    call("deliverEcsEvent", "unknown", body={}, status=404)

    call("writeImportRecord", body={"page": "text"})
    call("writeImportRecord", body={"page": None}, status=409)
    for operation in ["readImportRecord", "listManagedEntries", "forgetImport"]:
        call(operation)
    call("importAclObject", "policy", body={"ID": UNKNOWN_ID, "Name": "imported"})
    call("deletePolicy", UNKNOWN_ID)


def access_control(call: Client, public_key: str, jwt: str) -> None:
    grants = {
        "Policies": [{"Name": "shop"}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "n2", "Datacenter": "dc1"}],
        "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"name": "db"}}],
    }
    config = {"JWTValidationPubKeys": [public_key]}
    objects: list[tuple[str, str, object]] = [
        ("Policy", "ID", {"Name": "shop", "Rules": 'quota "shop" { key_prefix = "shop/" keys = 2 }'}),
        ("Role", "ID", {"Name": "shop", **grants}),
        ("Token", "AccessorID", {"Roles": [{"Name": "shop"}], **grants}),
        ("AuthMethod", "Name", {"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config}),
        ("BindingRule", "ID", {"AuthMethod": "ci", "BindType": "role", "BindName": "shop"}),
    ]
    ids = {}
    for kind, id_field, body in objects:
        ids[kind] = call(f"create{kind}", body=body)[id_field]
        call(f"update{kind}", ids[kind], body=call(f"read{kind}", ids[kind]))
        call(f"read{kind}", UNKNOWN_ID, status=403 if kind == "Token" else 404)

    for plural in ["Policies", "Roles", "Tokens", "AuthMethods", "BindingRules", "PolicyTemplates"]:
        assert call(f"list{plural}")
    call("readPolicyByName", "shop")
    call("readRoleByName", "shop")
    call("readToken", ids["Token"], expanded=True)
    call("cloneToken", ids["Token"], body={"Description": "copy"})
    call("readPolicyTemplate", "builtin/service")
    call("previewPolicyTemplate", "builtin/service", body={"name": "web"})
    call("readReplication")

    management_token = call.token
    call.token = call("logIn", body={"AuthMethod": "ci", "BearerToken": jwt})["SecretID"]
    call("readOwnToken")
    assert call("listQuotas")
    call("testPermissions", body=[{"Resource": "service", "Segment": "web", "Access": "write"}])
    call("logOut")
    call.token = management_token

    for kind in reversed(ids):
        call(f"delete{kind}", ids[kind])
        call(f"delete{kind}", ids[kind], status=404)


def mesh(call: Client) -> None:
    call("writeConfigEntry", body={"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
    call("listConfigEntries", "service-defaults")
    call("readConfigEntry", "service-defaults", "web")
    call("deleteConfigEntry", "service-defaults", "web")
    call("readConfigEntry", "service-defaults", "web", status=404)

    body = {"SourceName": "web", "DestinationName": "db", "Action": "allow"}
    intention = call("createIntention", body=body)["ID"]
    call("updateIntentionById", intention, body=body)
    call("listIntentions")
    call("matchIntentions", by="source", name=["web"])
    call("readIntentionById", intention)
    call("deleteIntentionById", intention)

    call("writeIntention", source="web", destination="db", body={"Action": "deny"})
    for operation in ["readIntention", "checkIntention", "deleteIntention"]:
        call(operation, source="web", destination="db")
    identity = call("getCertificate", "web")["ServiceURI"]
    call("authorizeConnection", body={"Target": "db", "ClientCertURI": identity})


def unsupported(call: Client) -> None:
    call("listPeerServices", peer="other")
    for name in sorted(call.uncalled):
        definition = call.operations[name].definition
        if definition["tags"] == ["unsupported"]:
            call(name, "web", status=501 if "501" in definition["responses"] else 200)


def agent_and_servers(call: Client) -> None:
    for read in ["probeApi", "probeDns", "readOpenApi", "readAgent", "readVersion", "readHost", "readMetrics"]:
        call(read)
    call("readMetrics", format="prometheus")
    call("scrapeMetrics")
    call("followLog", endless=True)
    call("reload")
    call("readStartId")

    # After a restart, this agent would have other ports.
    operator_token, call.token = call.token, UNKNOWN_ID
    call("restart", status=403)
    call.token = operator_token

    member = call("listMembers")[0]
    call("allowJoin")
    call("join", f"{member['Addr']}:{member['Port']}")
    call("forceLeave", "n1")

    for read in ["readLeader", "listPeers", "readAutopilotHealth", "readAutopilotState", "readUsage", "readDigest"]:
        call(read)
    call("setAutopilot", body=call("readAutopilot"))
    call("resetTime")
    call("replaceRecoverySecret", body={"Secret": "a new secret"})
    call("restoreSnapshot", body=call("saveSnapshot"))

    # To succeed, these would need a second server.
    call("removeServer", id=call("listServers")["Servers"][0]["ID"], status=500)
    call("transferLeadership", status=500)


def protection(call: Client) -> None:
    (old_key,) = call("listGossipKeys")[0]["Keys"]
    new_key = "AQEBAQEBAQEBAQEBAQEBAQ=="
    call("installGossipKey", body={"Key": new_key})
    call("useGossipKey", body={"Key": new_key})
    call("removeGossipKey", body={"Key": old_key})

    call("setAuthority", body={"Provider": "consul", "Config": {"LeafCertTTL": "48h", "Rotate": True}})
    for read in ["readAuthority", "listRoots", "listLocalRoots", "readAgentRules"]:
        call(read)
    call("listRoots", pem=True)
    call("setAgentRules", body={"RequireTokens": True}, dry_run=True)
    call("shutOut", "n2")
    call("admit", "n2")

    while step := call("readSecuring")["Next"]:
        assert call("takeSecuringStep", step) == b""
    call("prepareNode", "agent")

    invitation = call("createInvitation", body={"Services": ["web"], "MaxUses": 2})
    call("revokeInvitation", invitation["ID"])
    assert call("listInvitations")[0]["Status"] == "revoked"

    # This node was not invited, and the operator's token belongs to no machine.
    node = call("listMachines")[0]
    assert not node["HasRecord"]
    assert call("refreshAdmission", body={"Version": "0.2.0"})["Name"] == ""
    call("giveUpAdmission", body={}, status=404)
    call("grantRights", "absent", body={"Services": ["web"]}, status=404)
    call("revokeRights", "absent", body={"Services": ["web"]}, status=404)
    call("removeMachine", "absent", status=404)

    operator_token, call.token = call.token, UNKNOWN_ID
    call("retireNode", status=403)
    call.token = operator_token


def main() -> None:
    address, document, public_key, jwt = sys.argv[1:]
    call = Client(address, json.loads(Path(document).read_bytes()))

    try:
        call.token = call("bootstrapAcls")["SecretID"]
        call("setAgentToken", "agent", body={"Token": call.token})
        call("setAgentToken", "dns", body={"Token": call.token})

        registration(call)
        catalog(call)
        keys_and_sessions(call)
        queries_and_events(call)
        diagnosis(call)
        deployments(call)
        routes(call)
        integrations(call)
        access_control(call, public_key, jwt)
        mesh(call)
        unsupported(call)
        agent_and_servers(call)
        protection(call)
        call("leave")
    finally:
        # An earlier mismatch is often the cause of an exception.
        print("\n".join(call.mismatches), file=sys.stderr)

    assert not call.uncalled, f"add calls of {sorted(call.uncalled)}"
    assert not call.mismatches, "the agent and its document disagree"
    print("walked through")


if __name__ == "__main__":
    main()
