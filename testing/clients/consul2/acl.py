"""Manages ACLs with python-consul2, whose package has the same name as py-consul's.

    acl.py HOST PORT PUBLIC_KEY JWT

The agent denies by default and is not bootstrapped. The JWT is signed with the key, and its subject is `Billing`.
"""
import sys
from collections.abc import Callable
from typing import Any

import consul


def denied(call: Callable[[], Any]) -> str:
    try:
        call()
    except consul.ACLPermissionDenied as raised:
        return str(raised)
    raise AssertionError("it was allowed")


def tokens(c: consul.Consul) -> None:
    policy = c.acl.policy.create("app", rules='key_prefix "app/" { policy = "write" }', datacenters=["dc1"])
    assert c.acl.policy.get(name="app") == c.acl.policy.get(policy["ID"]) == policy
    role = c.acl.roles.create({"Name": "apps", "Policies": [{"Name": "app"}]})
    assert c.acl.roles.list() == [c.acl.roles.get_by_name("apps")] == [role]
    token = c.acl.tokens.create({"Description": "first", "Roles": [{"ID": role["ID"]}]})
    secret = token["SecretID"]
    assert c.acl.tokens.self(token=secret) == c.acl.tokens.get(token["AccessorID"]) == token
    assert c.kv.put("app/a", "1", token=secret)
    assert "key:write" in denied(lambda: c.kv.put("other", "1", token=secret))
    assert "acl:read" in denied(lambda: c.acl.tokens.list(token=secret))

    c.acl.policy.update(policy["ID"], "app", rules='key_prefix "app/" { policy = "read" }')
    denied(lambda: c.kv.put("app/a", "2", token=secret))
    assert c.kv.get("app/a", token=secret)[1]["Value"] == b"1"

    assert c.acl.tokens.update(token | {"Description": "second"}, token["AccessorID"])["SecretID"] == secret
    copy = c.acl.tokens.clone("copy", accessor_id=token["AccessorID"])
    assert copy["Roles"] == token["Roles"] and copy["SecretID"] != secret
    assert sorted(row["Description"] for row in c.acl.tokens.list(role=role["ID"])) == ["copy", "second"]
    assert c.acl.tokens.delete(token["AccessorID"]) and not c.acl.tokens.delete(token["AccessorID"])
    assert "ACL not found" in denied(lambda: c.kv.get("app/a", token=secret))
    assert c.acl.roles.delete(role["ID"]) and c.acl.policy.delete(policy["ID"])
    assert "Roles" not in c.acl.tokens.get(copy["AccessorID"])


def logins(c: consul.Consul, key: str, jwt: str) -> None:
    config = {"JWTValidationPubKeys": [key], "ClaimMappings": {"sub": "name"}}
    method = c.acl.auth_method.create({"Name": "ci", "Type": "jwt", "Config": config})
    assert c.acl.auth_method.get("ci") == method and method["Config"] == config
    denied(lambda: c.acl.login("ci", jwt))
    rule = c.acl.binding_rule.create({"AuthMethod": "ci", "BindType": "service", "BindName": "${value.name}"})
    assert c.acl.binding_rule.list() == [rule]
    token = c.acl.login("ci", jwt)
    assert token["ServiceIdentities"] == [{"ServiceName": "billing"}]
    assert c.acl.logout(token["SecretID"])
    denied(lambda: c.acl.self(token["SecretID"]))
    assert c.acl.auth_method.delete("ci") and c.acl.auth_method.list() == c.acl.binding_rule.list() == []


def main() -> None:
    host, port, key, jwt = sys.argv[1:]
    anonymous = consul.Consul(host=host, port=int(port))
    root = anonymous.acl.bootstrap()
    assert "no longer allowed" in denied(anonymous.acl.bootstrap)
    c = consul.Consul(host=host, port=int(port), token=root["ID"])
    assert c.acl.replication()["Enabled"] is False
    tokens(c)
    logins(c, key, jwt)
    print("walked through")


if __name__ == "__main__":
    main()
