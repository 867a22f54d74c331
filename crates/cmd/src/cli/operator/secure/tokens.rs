//! The management token of `operator secure`, and the rules with which clients without a token go on working.

use super::{cause, has_status, repeat};
use crate::cli::client::{Client, Query};
use crate::cli::failure::Failure;
use crate::cli::flags::ClientFlags;
use serde_json::json;
use std::path::Path;

const POLICY: &str = "before-acls";

/// All that programs did without a token, but nothing that changes the cluster or its protection.
const RULES: &str = r#"agent_prefix "" { policy = "write" }
event_prefix "" { policy = "write" }
key_prefix "" { policy = "write" }
node_prefix "" { policy = "write" }
query_prefix "" { policy = "write" }
service_prefix "" { policy = "write" intentions = "write" }
session_prefix "" { policy = "write" }
mesh = "read"
operator = "read"
"#;

/// The connection of a run, which gets a token when ACLs begin.
pub(super) struct Session<'s> {
    pub client: Client,
    flags: &'s ClientFlags,
    file: &'s Path,
    advice: Vec<String>,
}

impl<'s> Session<'s> {
    /// Uses the token in the file of an earlier run, if the cluster knows it.
    pub async fn begin(flags: &'s ClientFlags, file: &'s Path) -> Result<Session<'s>, Failure> {
        let mut session = Session { client: flags.client()?, flags, file, advice: Vec::new() };
        if let Some(secret) = session.saved() {
            let client = flags.client_with_token(&secret)?;
            if client.get("/v1/acl/token/self", &Query::new()).await.is_ok() {
                session.client = client;
            }
        }
        Ok(session)
    }

    fn saved(&self) -> Option<String> {
        std::fs::read_to_string(self.file)
            .ok()
            .map(|text| text.trim().to_owned())
            .filter(|it| !it.is_empty())
    }

    /// Creates the first management token, unless this run has one. Its secret is saved first, so it is never lost.
    pub async fn become_manager(&mut self) -> Result<(), String> {
        let (none, shown) = (Query::new(), self.file.display());
        match repeat(|| self.client.get("/v1/acl/policies", &none)).await {
            Err(error) if has_status(&error, 403) => {}
            result => return result.map(drop).map_err(cause),
        }
        let secret = self.saved().unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        net::files::replace(self.file, format!("{secret}\n"))
            .map_err(|error| format!("cannot write {shown}: {error}"))?;
        let unusable = |_| "the files for TLS cannot be read any more";
        let anonymous = self.flags.client_without_token().map_err(unusable)?;
        let manager = self.flags.client_with_token(&secret).map_err(unusable)?;
        let body = json!({"BootstrapSecret": secret}).to_string();
        if let Err(error) = repeat(|| anonymous.put("/v1/acl/bootstrap", &none, body.clone())).await
            && manager.get("/v1/acl/token/self", &none).await.is_err()
        {
            return Err(format!(
                "{}; if there is a management token, give it as -token-file",
                cause(error)
            ));
        }
        self.client = manager;
        self.advice.push(format!("The secret of the management token is in {shown}."));
        Ok(())
    }

    /// Gives requests without a token the rights for data, and DNS its own, before all else is denied.
    pub async fn keep_clients_working(&mut self) -> Result<(), String> {
        self.become_manager().await?;
        let (client, none, path) =
            (&self.client, Query::new(), format!("/v1/acl/policy/name/{POLICY}"));
        let policy =
            json!({"Name": POLICY, "Description": "What programs did before ACLs", "Rules": RULES});
        let create = || async {
            match client.find(&path, &none).await? {
                Some(existing) => Ok(existing),
                None => client.put("/v1/acl/policy", &none, policy.to_string()).await,
            }
        };
        repeat(create).await.map_err(cause)?;
        let path = format!("/v1/acl/token/{}", model::acl::ANONYMOUS);
        let mut token =
            repeat(|| client.get(&path, &none)).await.and_then(|it| it.json()).map_err(cause)?;
        for (list, field, name) in
            [("Policies", "Name", POLICY), ("TemplatedPolicies", "TemplateName", "builtin/dns")]
        {
            let mut links = token[list].as_array().cloned().unwrap_or_default();
            links.retain(|link| link[field] != name);
            links.push(json!({field: name}));
            token[list] = links.into();
        }
        repeat(|| client.put(&path, &none, token.to_string())).await.map_err(cause)?;
        self.advice.push(format!(
            "Requests without a token can still read and write services, nodes and keys.\nWhen all programs have \
             tokens, end that with `rutter acl policy delete -name={POLICY}`."
        ));
        Ok(())
    }

    /// What the operator should know at the end.
    pub fn advice(&self) -> String {
        self.advice.join("\n")
    }
}
