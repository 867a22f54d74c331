//! The management token of `operator secure`.

use super::transition::POLICY;
use super::{cause, has_status, repeat};
use crate::failure::CommandFailure;
use crate::flags::ClientFlags;
use crate::output;
use client::{Client, KnownCause, Query};
use serde_json::json;
use std::io;
use std::path::Path;

const OWN_TOKEN: &str = "/v1/acl/token/self";

/// The connection of a run, which gets a token when ACLs begin.
pub(super) struct Session<'s> {
    pub client: Client,
    flags: &'s ClientFlags,
    file: &'s Path,
    /// Whether `client` has the token of the file.
    uses_file: bool,
    advice: Vec<String>,
}

impl<'s> Session<'s> {
    /// Uses the token in the file of an earlier run, if the cluster knows it.
    pub async fn begin(
        flags: &'s ClientFlags,
        file: &'s Path,
    ) -> Result<Session<'s>, CommandFailure> {
        let mut session =
            Session { client: flags.client()?, flags, file, uses_file: false, advice: Vec::new() };
        if session.saved().is_some() && session.has_tokens().await {
            session.resume().await;
        }
        Ok(session)
    }

    /// Whether ACLs are enabled and bootstrapped. If not, a saved secret is another cluster's, and is not even sent.
    async fn has_tokens(&self) -> bool {
        let unknown = self.flags.client_with_token(&uuid::Uuid::new_v4().to_string());
        let Ok(unknown) = unknown else { return false };
        let refusal = unknown.get(OWN_TOKEN, &Query::new()).await;
        refusal.is_err_and(|it| {
            has_status(&it, 403) && it.known_cause() != Some(KnownCause::NotBootstrapped)
        })
    }

    /// Continues with the token in the file; returns whether the cluster knows it.
    async fn resume(&mut self) -> bool {
        let client = self.saved().and_then(|secret| self.flags.client_with_token(&secret).ok());
        let Some(client) = client else { return false };

        let none = Query::new();
        let is_known = repeat(|| client.get(OWN_TOKEN, &none)).await.is_ok();
        if is_known {
            self.client = client;
            self.uses_file = true;
        }
        is_known
    }

    /// Fails if a later step would create the management token, and could not save its secret.
    pub async fn check_file(&self) -> Result<(), String> {
        let Err(error) = os::files::check_replaceable(self.file) else { return Ok(()) };
        let is_manager = self.client.get("/v1/acl/policies", &Query::new()).await.is_ok();
        if is_manager || self.has_tokens().await {
            return Ok(());
        }
        let file = std::path::absolute(self.file).unwrap_or_else(|_| self.file.to_owned());
        Err(format!(
            "Cannot write the management token to {}: {error}\nNo step was taken. Run the command in a directory that \
             you can write to, or give another file as -token-out.",
            file.display()
        ))
    }

    /// Writes a new secret into the file. An earlier one may be the only copy of another cluster's, so it is kept.
    fn save(&self, secret: &str) -> io::Result<()> {
        if self.file.is_file() {
            let mut numbered = (1..u32::MAX).map(|n| self.file.with_added_extension(n.to_string()));
            let free = numbered.find(|it| !it.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
            os::files::replace(&free, std::fs::read(self.file)?)?;
            let file = self.file.display();
            let free = free.display();
            output::eprint(&format!(
                "Warning: {file} had no token of this cluster; its content is now in {free}"
            ));
        }
        os::files::replace(self.file, format!("{secret}\n"))
    }

    fn saved(&self) -> Option<String> {
        std::fs::File::open(self.file)
            .and_then(algorithms::text::read)
            .ok()
            .map(|text| text.trim().to_owned())
            .filter(|it| !it.is_empty())
    }

    /// Creates the first management token, unless this run has one. Its secret is saved first, so it is never lost.
    pub async fn become_manager(&mut self) -> Result<(), String> {
        let none = Query::new();
        let shown = self.file.display();
        match repeat(|| self.client.get("/v1/acl/policies", &none)).await {
            Err(error) if has_status(&error, 403) => {}
            result => return result.map(drop).map_err(cause),
        }
        if self.has_tokens().await {
            let unknown = || {
                format!(
                    "ACLs are bootstrapped, and {shown} has no token of this cluster; give a management token as -token-file"
                )
            };
            return self.resume().await.then_some(()).ok_or_else(unknown);
        }
        let secret = uuid::Uuid::new_v4().to_string();
        self.save(&secret).map_err(|error| format!("cannot write {shown}: {error}"))?;
        let unusable = |_| "the files for TLS cannot be read any more";
        let anonymous = self.flags.client_without_token().map_err(unusable)?;
        let manager = self.flags.client_with_token(&secret).map_err(unusable)?;
        let body = json!({"BootstrapSecret": secret}).to_string();
        if let Err(error) = repeat(|| anonymous.put("/v1/acl/bootstrap", &none, body.clone())).await
            && manager.get(OWN_TOKEN, &none).await.is_err()
        {
            return Err(format!(
                "{}; if there is a management token, give it as -token-file",
                cause(error)
            ));
        }
        self.client = manager;
        self.uses_file = true;
        self.advice.push(format!("The secret of the management token is in {shown}."));
        Ok(())
    }

    /// Tells the operator how to end the transition.
    pub fn transition_notice(&self) -> String {
        format!(
            "Requests without a token keep the access to services, nodes and keys that they had.\nWhen all programs have \
             tokens, end that with `rutter acl policy delete -name={POLICY}{}`.",
            self.flags.for_shell(self.uses_file.then_some(self.file))
        )
    }

    /// Prints what the operator should know at the end, even of a run that has failed.
    pub fn print_advice(&self) {
        for line in &self.advice {
            output::print(line);
        }
    }
}
