"""Manages ACLs with py-consul.

    acl.py HOST PORT PUBLIC_KEY JWT

The agent denies by default and is not bootstrapped. The JWT is signed with the key, and its subject is `Billing`.
"""
import sys
import uuid

import consul
from walk import fails_with


def tokens(c: consul.Consul) -> None:
    policy = c.acl.policy.create("app", rules={"key_prefix": {"app/": {"policy": "write"}}})
    assert c.acl.policy.read(policy["ID"]) == policy
    assert sorted(row["Name"] for row in c.acl.policy.list()) == ["app", "builtin/global-read-only", "global-management"]
    assert "already exists" in fails_with(consul.ConsulException, lambda: c.acl.policy.create("APP"))
    role = c.acl.role.create("apps", policies_name=["app"])
    assert c.acl.role.read_by_name("apps") == role

    accessor, secret = str(uuid.uuid4()), str(uuid.uuid4())
    token = c.acl.token.create(accessor_id=accessor, secret_id=secret, roles_name=["apps"], expiration_ttl="48h")
    assert c.acl.token.read_self(secret) == c.acl.token.read(accessor) == token
    assert c.kv.put("app/a", "1", token=secret)
    fails_with(consul.ACLPermissionDenied, lambda: c.kv.put("other", "1", token=secret))

    templated = [{"builtin/service": {"name": "web"}}]
    changed = c.acl.token.update(accessor, node_identities=["n7:dc1"], templated_policies=templated)
    assert "Roles" not in changed and changed["ExpirationTime"] == token["ExpirationTime"]
    fails_with(consul.ACLPermissionDenied, lambda: c.kv.put("app/a", "2", token=secret))
    copy = c.acl.token.clone(accessor, description="copy")
    assert {row["AccessorID"] for row in c.acl.token.list(servicename="web")} == {accessor, copy["AccessorID"]}
    assert c.acl.token.delete(accessor)
    assert "ACL not found" in fails_with(consul.ACLPermissionDenied, lambda: c.acl.token.read(accessor))
    assert c.acl.role.delete(role["ID"]) and c.acl.policy.delete(policy["ID"])
    assert "{{.Name}}" in c.acl.templated_policy.list()["builtin/node"]["Template"]


def logins(c: consul.Consul, key: str, jwt: str) -> None:
    config = {"JWTValidationPubKeys": [key], "ClaimMappings": {"sub": "name"}}
    assert c.acl.auth_method.create("ci", "jwt", config=config, max_token_ttl="1h")["MaxTokenTTL"] == "1h0m0s"
    rule = c.acl.binding_rule.create("ci", "templated-policy", "builtin/service", bind_vars={"Name": "${value.name}"})
    assert c.acl.binding_rule.list("ci") == [rule]
    token = c.acl.login("ci", jwt, meta={"job": "7"})
    assert token["Description"] == 'token created via login: {"job":"7"}' and token["ExpirationTime"]
    assert token["TemplatedPolicies"][0]["TemplateVariables"] == {"name": "billing"}
    assert c.acl.logout(token["SecretID"]) and c.acl.token.list(authmethod="ci") == []


def main() -> None:
    host, port, key, jwt = sys.argv[1:]
    secret = str(uuid.uuid4())
    assert consul.Consul(host=host, port=int(port)).acl.bootstrap(secret)["SecretID"] == secret
    c = consul.Consul(host=host, port=int(port), token=secret)
    tokens(c)
    logins(c, key, jwt)
    print("walked through")


if __name__ == "__main__":
    main()
