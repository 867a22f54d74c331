//! The statuses and texts of `/v1/acl/`, and the reset of the bootstrap.

use anyhow::{Context, Result, ensure};
use blackbox::http::Response;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

use super::{client_of, denying, server};

const ABSENT: &str = "11111111-1111-1111-1111-111111111111";
const MANAGEMENT: &str = "00000000-0000-0000-0000-000000000001";
const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

/// Sends requests with one token.
struct Caller<'s> {
    agent: &'s Server,
    secret: String,
}

impl<'s> Caller<'s> {
    fn anonymous(agent: &'s Server) -> Caller<'s> {
        Caller { agent, secret: String::new() }
    }

    fn with(agent: &'s Server, token: &Value) -> Caller<'s> {
        Caller { agent, secret: text(token, "SecretID").to_owned() }
    }

    fn root(agent: &'s Server) -> Result<Caller<'s>> {
        Ok(Caller::with(agent, &Caller::anonymous(agent).ok("PUT bootstrap", "")?))
    }

    /// `request` is a method and a path below `/v1/acl/`.
    fn send(&self, request: &str, body: impl ToString) -> Result<Response> {
        let (method, path) = request.split_once(' ').context("a method and a path")?;
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/v1/acl/{path}") };
        let headers = [("X-Consul-Token", self.secret.as_str())];
        self.agent.client().send_with(method, &path, &headers, body.to_string().as_bytes())
    }

    fn ok(&self, request: &str, body: impl ToString) -> Result<Value> {
        self.send(request, body)?.expect_status(200).context(request.to_owned())?.json()
    }

    /// Checks lines such as `PUT policy | {} | 500 no Name is set`, in which the text is a part of the response.
    fn check(&self, table: &str) -> Result<()> {
        for line in table.trim().lines() {
            let [request, body, expected] = line.split('|').map(str::trim).collect::<Vec<_>>()[..]
            else {
                anyhow::bail!("not three columns: {line}");
            };
            let (status, part) = expected.split_at(3);
            let response = self.send(request, body)?;
            let got = (response.status.to_string(), response.text());
            ensure!(got.0 == status && got.1.contains(part.trim()), "{line:.300}\n{got:?}");
        }
        Ok(())
    }
}

fn text<'v>(object: &'v Value, member: &str) -> &'v str {
    object[member].as_str().unwrap_or_default()
}

#[test]
fn wrong_policies_and_roles_are_rejected_with_consuls_words() -> Result<()> {
    let agent = server(Launch::dev())?;
    let root = Caller::root(&agent)?;
    let other = root.ok("PUT policy", json!({"Name": "other"}))?;
    let other = text(&other, "ID");
    let long = "x".repeat(16_385);
    let huge = "x".repeat(600_000);
    root.check(&format!(
        r#"
        PUT policy | {{"Name": "a"}} | 200 "Rules": ""
        PUT policy | {{"Name": "A"}} | 500 A Policy with Name "A" already exists
        PUT policy/{other} | {{"Name": "a"}} | 500 A policy with name "a" already exists
        PUT policy | | 400 Policy decoding failed: EOF
        PUT policy | {{}} | 500 Invalid Policy: no Name is set
        PUT policy | {{"Name": "a b"}} | 500 Only alphanumeric characters
        PUT policy | {{"Name": "builtin/x"}} | 500 cannot be prefixed
        PUT policy | {{"Name": "b", "Rule": ""}} | 400 unknown field "Rule"
        PUT policy | {{"Name": "b", "Namespace": "x"}} | 400 unknown field "Namespace"
        PUT policy?ns=x | {{"Name": "b"}} | 400 Consul Enterprise feature
        PUT policy?dc=x | {{"Name": "b"}} | 500 No path to datacenter
        PUT policy | {{"Name": "b", "Rules": "acl = \"all\""}} | 500 Failed to parse ACL rules
        PUT policy | {{"Name": "b", "Description": "{long}"}} | 413 longer than 16384 bytes
        PUT policy | {{"Name": "b", "ID": "{ABSENT}"}} | 400 Cannot specify the ID when creating
        PUT policy/{other} | {{"ID": "{ABSENT}"}} | 400 Policy ID in URL and payload do not match
        PUT policy/{ABSENT} | {{"Name": "b"}} | 500 cannot find policy
        PUT policy/{MANAGEMENT} | {{"Name": "global-management"}} | 500 Changing the Rules
        DELETE policy/{MANAGEMENT} | | 500 not permitted on the builtin global-management policy
        DELETE policy/{ABSENT} | | 404 Cannot find policy to delete
        GET policy/ | | 400 Missing policy ID
        GET policy/x | | 500 UUID must be 36 characters
        GET policy/name/b | | 404 Requested policy does not exist: ACL not found
        PUT role | {{"Name": "r"}} | 200 "Name": "r"
        PUT role | {{"Name": "r"}} | 500 A Role with Name "r" already exists
        PUT role | {{"Name": "a/b"}} | 500 Invalid Role: invalid Name
        PUT role | {{"Name": "s", "Roles": []}} | 400 unknown field "Roles"
        PUT role | {{"Name": "s", "Policies": [{{"Name": "b"}}]}} | 500 No such ACL policy with name "b"
        GET roles?policy={other} | | 200 []
        PUT role | {{"Name": "s", "Policies": [{{"Name": "other"}}]}} | 200 {other}
        GET roles?policy={other} | | 200 "Name": "s"
        GET role/{ABSENT} | | 404 Requested role does not exist
        PUT policy | {{"Name": "b", "Rules": "{huge}"}} | 413"#
    ))
}

#[test]
fn wrong_tokens_are_rejected_with_consuls_words() -> Result<()> {
    let agent = server(Launch::dev())?;
    let root = Caller::root(&agent)?;
    let own = root.ok("GET token/self", "")?;
    let token = root.ok("PUT token", "{}")?;
    let own = text(&own, "AccessorID");
    let id = text(&token, "AccessorID");
    let secret = text(&token, "SecretID");
    let many = json!(vec![json!({"ServiceName": "a"}); 1025]);
    root.check(&format!(
        r#"
        PUT token | {{"AccessorID": "{id}"}} | 500 AccessorID is already in use
        PUT token | {{"AccessorID": "{secret}"}} | 500 AccessorID is already in use
        PUT token | {{"SecretID": "{id}"}} | 500 SecretID is already in use
        PUT token | {{"SecretID": "root"}} | 500 SecretID - not a valid UUID
        PUT token | {{"SecretID": "{MANAGEMENT}"}} | 500 are reserved
        PUT token | {{"AccessorID": "{ABSENT}", "SecretID": "{ABSENT}"}} | 500 which is public
        PUT token | {{"AuthMethod": "ci"}} | 500 disallowed outside of login
        PUT token | {{"ExpirationTTL": "-1s"}} | 500 should be > 0
        PUT token | {{"ExpirationTTL": "10ms"}} | 500 cannot be less than 1s
        PUT token | {{"ExpirationTTL": true}} | 400 Token decoding failed
        PUT token | {{"ExpirationTime": "2001-01-01T00:00:00Z"}} | 500 cannot be before CreateTime
        PUT token | {{"ExpirationTime": "soon"}} | 400 Token decoding failed
        PUT token | {{"ExpirationTime": "2999-01-01T02:00:00+02:00"}} | 200 2999-01-01T00:00:00Z
        PUT token | {{"ExpirationTime": "2999-01-01T00:00:00Z", "ExpirationTTL": "1h"}} | 500 cannot both be set
        PUT token | {{"Roles": [{{"ID": "{ABSENT}"}}]}} | 500 No such ACL role with ID
        PUT token | {{"ServiceIdentities": [{{"ServiceName": "Web"}}]}} | 500 has an invalid name
        PUT token | {{"ServiceIdentities": {many}}} | 413 more than 1024 entries
        PUT token | {{"Local": true, "ServiceIdentities": [{{"ServiceName": "a", "Datacenters": ["b"]}}]}} | 500 on a local token
        PUT token | {{"NodeIdentities": [{{"NodeName": "a"}}]}} | 500 missing the datacenter field on this token
        PUT token | {{"TemplatedPolicies": [{{"TemplateName": "x"}}]}} | 500 no such ACL templated policy
        PUT token | {{"TemplatedPolicies": [{{"TemplateName": "builtin/node"}}]}} | 500 name is required
        PUT token/{id} | {{"AccessorID": "{ABSENT}"}} | 400 in URL and payload do not match
        PUT token/{id} | {{"SecretID": "{ABSENT}"}} | 500 Changing a token's SecretID is not permitted
        PUT token/{id} | {{"Local": true}} | 500 Cannot toggle local mode
        PUT token/{id} | {{"ExpirationTTL": "1h"}} | 500 Cannot change expiration time
        PUT token/{ABSENT} | {{}} | 500 Cannot find token
        PUT token/{ABSENT}/clone | | 403 ACL not found
        GET tokens?role={ABSENT}&authmethod=a | | 500 can only filter by one of
        GET token/{ABSENT} | | 403 token does not exist: ACL not found
        DELETE token/{ABSENT} | | 404 Cannot find token to delete
        DELETE token/{ANONYMOUS} | | 500 not permitted on the anonymous token
        DELETE token/{own} | | 500 Deletion of the request's authorization token is not permitted"#
    ))
}

#[test]
fn wrong_auth_methods_and_binding_rules_are_rejected() -> Result<()> {
    let agent = server(Launch::dev())?;
    let config = json!({"Host": "https://k.example", "CACert": "c", "ServiceAccountJWT": "j"});
    let rule = r#""AuthMethod": "k", "BindType": "service""#;
    Caller::root(&agent)?.check(&format!(
        r#"
        PUT auth-method | {{"Name": "a", "Type": "aws-iam"}} | 500 Type should be one of: [jwt kubernetes]
        PUT auth-method | {{"Name": "a", "Type": "jwt"}} | 500 exactly one of
        PUT auth-method | {{"Name": "a", "Type": "jwt", "Config": {{"JWKSURL": "keys.json"}}}} | 500 is not a URL
        PUT auth-method | {{"Name": "a", "Type": "jwt", "MaxTokenTTL": "1ms"}} | 500 cannot be less than 1s
        PUT auth-method | {{"Name": "a", "Type": "jwt", "TokenLocality": "far"}} | 500 'local' or 'global'
        PUT auth-method | {{"Name": "k", "Type": "kubernetes"}} | 500 Config.Host is required
        PUT auth-method | {{"Name": "k", "Type": "kubernetes", "Config": {config}}} | 200 k.example
        PUT auth-method/k | {{"Type": "jwt"}} | 500 immutable
        POST login | {{"AuthMethod": "k", "BearerToken": "x"}} | 501 only the type "jwt" supports logins
        GET auth-method/a | | 404 Requested auth method does not exist
        PUT binding-rule | {{{rule}, "BindName": "${{serviceaccount.name}}"}} | 200 serviceaccount.name
        PUT binding-rule | {{{rule}}} | 500 no BindName is set
        PUT binding-rule | {{{rule}, "BindName": "${{value.name}}"}} | 500 unknown variable accessed: value.name
        PUT binding-rule | {{{rule}, "BindName": "${{a"}} | 500 has no }}
        PUT binding-rule | {{{rule}, "BindName": "A"}} | 500 invalid bind name
        PUT binding-rule | {{{rule}, "BindName": "a", "Selector": "name == a"}} | 500 Selector is invalid
        PUT binding-rule | {{{rule}, "BindName": "a", "BindVars": {{"Name": "a"}}}} | 500 BindVars cannot be set
        PUT binding-rule | {{{rule}, "BindName": "a", "BindType": "key"}} | 500 unknown BindType
        PUT binding-rule | {{{rule}, "BindName": "a", "AuthMethod": "a"}} | 500 cannot find auth method"#
    ))
}

#[test]
fn reading_and_managing_need_their_permissions() -> Result<()> {
    let agent = server(Launch::dev())?;
    let root = Caller::root(&agent)?;
    let token =
        root.ok("PUT token", json!({"Policies": [{"Name": "builtin/global-read-only"}]}))?;
    let reader = Caller::with(&agent, &token);
    let anonymous = Caller::anonymous(&agent);
    for kind in ["token", "policy", "role", "auth-method", "binding-rule"] {
        let list = format!("{kind}s").replace("ys", "ies");
        anonymous.check(&format!(
            "GET {list} | | 403 acl:read\nGET {kind}/{ANONYMOUS} | | 403 acl:read"
        ))?;
        reader.check(&format!(
            "GET {list} | | 200\nPUT {kind} | {{}} | 403 acl:write\n\
             PUT {kind}/{ANONYMOUS} | {{}} | 403 acl:write\nDELETE {kind}/{ANONYMOUS} | | 403 acl:write"
        ))?;
    }
    reader.check(&format!("PUT token/{ANONYMOUS}/clone | | 403 acl:write"))?;
    anonymous.check(
        "GET policy/name/a | | 403 acl:read\nGET role/name/a | | 403 acl:read\n\
         GET templated-policies | | 403 acl:read\nGET token/self | | 403 ACL not found\n\
         GET token/self?token=anonymous | | 200 Anonymous Token\nPOST logout | | 401 does not exist",
    )?;
    let permissions = json!([
        {"Resource": "key", "Segment": "a", "Access": "read"},
        {"Resource": "operator", "Access": "write"},
    ]);
    let decided = reader.ok("POST /v1/internal/acl/authorize", permissions)?;
    ensure!(decided[0]["Allow"] == true && decided[1]["Allow"] == false, "{decided}");
    reader.check(
        r#"POST /v1/internal/acl/authorize | [{"Resource": "x"}] | 400 Invalid ACL resource"#,
    )
}

#[test]
fn only_a_file_on_a_server_allows_another_bootstrap() -> Result<()> {
    let first = Launch::durable();
    let second = Launch::client();
    let [on_server, on_client] =
        [&first, &second].map(|it| it.dir().join("data/acl-bootstrap-reset"));
    let agent = server(first)?;
    let arguments = ["-node", "client", "-retry-join", &agent.gossip.to_string()];
    let client = denying(second).args(&arguments).start_until_leader()?;
    let token = Caller::anonymous(&client).ok("PUT bootstrap", "")?;
    let index = token["CreateIndex"].to_string();
    let refused = format!("PUT bootstrap | | 403 no longer allowed (reset index: {index})");

    std::fs::write(on_client, &index)?;
    Caller::anonymous(&client).check(&refused)?;
    let anonymous = Caller::anonymous(&agent);
    anonymous.check(&refused)?;
    std::fs::write(&on_server, "999999")?;
    anonymous.check("PUT bootstrap | | 500 Invalid bootstrap reset index (specified 999999")?;
    std::fs::write(&on_server, format!("{index}\n"))?;
    let again = anonymous.ok("PUT bootstrap", "")?;
    ensure!(!on_server.exists() && again["SecretID"] != token["SecretID"], "{again}");
    std::fs::write(&on_server, &index)?;
    anonymous.check("PUT bootstrap | | 500 Invalid bootstrap reset index")?;
    Caller::with(&client, &again).check(&format!("GET tokens | | 200 {}", text(&token, "SecretID")))
}

#[test]
fn of_concurrent_requests_for_one_name_one_succeeds() -> Result<()> {
    let agent = server(Launch::durable())?;
    let client = client_of(&agent)?;
    let statuses = |secret: &str, request: &str, body: &str| -> Result<Vec<Response>> {
        let send = |agent| Caller { agent, secret: secret.to_owned() }.send(request, body);
        let mut responses = std::thread::scope(|threads| {
            let all =
                [&agent, &client, &agent, &client].map(|agent| threads.spawn(move || send(agent)));
            all.into_iter()
                .map(|thread| thread.join().expect("it does not panic"))
                .collect::<Result<Vec<_>>>()
        })?;
        responses.sort_by_key(|response| response.status);
        Ok(responses)
    };
    let has_one_success = |all: &[Response], part: &str| {
        all[0].status == 200 && all[1..].iter().all(|response| response.text().contains(part))
    };
    let bootstraps = statuses("", "PUT bootstrap", "")?;
    ensure!(has_one_success(&bootstraps, "no longer allowed"), "{bootstraps:?}");
    let roles = statuses(text(&bootstraps[0].json()?, "SecretID"), "PUT role", r#"{"Name": "a"}"#)?;
    ensure!(has_one_success(&roles, "already exists"), "{roles:?}");
    Ok(())
}
