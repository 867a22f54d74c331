//! The tokens of the site's operator and programs. Their secrets are fixed, so a deleted token can be issued again.

use anyhow::Result;
use serde_json::{Value, json};

use super::Site;
use crate::cast::{Node, Service};

/// The policies that tokens refer to, each with its name.
const POLICIES: [(&str, &str); 4] = [
    ("find", r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#),
    ("watch-cluster", r#"operator = "read" agent_prefix "" { policy = "read" }"#),
    ("set-range", r#"operator = "write""#),
    ("store", r#"key_prefix "day/" { policy = "write" } session_prefix "" { policy = "write" }"#),
];

/// A token, named after its user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Token {
    /// The operator's own management token. The token that `init` saves ends with the first server.
    Operator,
    Dns,
    /// Clients and sinks, which find services.
    Reader,
    /// The sink for virtual IPs, which also sets its range.
    VirtualIps,
    /// The monitoring, which reads `operator health`.
    Monitor,
    /// `rutter run`. Its heartbeats need the token, so no mishap deletes it.
    Wrapper,
    /// The clients of keys and locks.
    Store,
    Agent(Node),
    Service(Service),
}

impl Token {
    fn all() -> impl Iterator<Item = Token> {
        let shared = [
            Token::Operator,
            Token::Dns,
            Token::Reader,
            Token::VirtualIps,
            Token::Monitor,
            Token::Wrapper,
            Token::Store,
        ];
        let of_agents = Node::AGENTS.map(Token::Agent);
        let of_services = Service::OF_AGENTS.map(Token::Service);

        shared.into_iter().chain(of_agents).chain(of_services)
    }

    fn number(self) -> usize {
        Token::all().position(|token| token == self).expect("every token is listed")
    }

    pub(super) fn secret(self) -> String {
        format!("5ec2e700-0000-4000-8000-{:012}", self.number())
    }

    fn accessor(self) -> String {
        format!("acce5500-0000-4000-8000-{:012}", self.number())
    }

    fn permissions(self) -> Value {
        match self {
            Token::Operator => json!({ "Policies": [{ "Name": "global-management" }] }),
            Token::Dns => json!({ "TemplatedPolicies": [{ "TemplateName": "builtin/dns" }] }),
            Token::Reader => json!({ "Policies": [{ "Name": "find" }] }),
            Token::VirtualIps => {
                json!({ "Policies": [{ "Name": "find" }, { "Name": "set-range" }] })
            }
            Token::Monitor => {
                json!({ "Policies": [{ "Name": "find" }, { "Name": "watch-cluster" }] })
            }
            Token::Store => json!({ "Policies": [{ "Name": "store" }] }),
            Token::Wrapper => Token::Service(Service::Search).permissions(),
            Token::Agent(node) => {
                json!({ "NodeIdentities": [{ "NodeName": node.name(), "Datacenter": "dc1" }] })
            }
            Token::Service(service) => {
                json!({ "ServiceIdentities": [{ "ServiceName": service.name() }] })
            }
        }
    }
}

impl Site {
    pub(super) fn issue_all_tokens(&self) -> Result<()> {
        for (name, rules) in POLICIES {
            let policy = json!({ "Name": name, "Rules": rules });
            self.ensure(&format!("/v1/acl/policy/name/{name}"), "/v1/acl/policy", &policy)?;
        }

        Token::all().try_for_each(|token| self.issue(token))
    }

    /// Creates a token unless it exists.
    pub fn issue(&self, token: Token) -> Result<()> {
        let mut body = token.permissions();
        body["AccessorID"] = token.accessor().into();
        body["SecretID"] = token.secret().into();

        self.ensure(&format!("/v1/acl/token/{}", token.accessor()), "/v1/acl/token", &body)
    }

    pub fn delete(&self, token: Token) -> Result<()> {
        let path = format!("/v1/acl/token/{}", token.accessor());

        self.persist(&format!("the deletion of the token {token:?}"), |server| {
            self.machine(server).call("DELETE", &path, &self.management_token(), &Value::Null)
        })?;
        Ok(())
    }

    /// Creates an object unless `object_path` finds it. A try whose outcome was unknown can so be repeated.
    fn ensure(&self, object_path: &str, create_path: &str, body: &Value) -> Result<()> {
        self.persist(create_path, |server| {
            if self.get(server, object_path).is_ok() {
                return Ok(());
            }

            self.machine(server).call("PUT", create_path, &self.management_token(), body).map(drop)
        })
    }
}
