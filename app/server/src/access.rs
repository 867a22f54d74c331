//! The agent's own tokens from the configuration, the API and the data directory; and the audit files.

use crate::admission::ServicesToken;
use crate::logs::RotatingFile;
use algorithms::sync::lock;
use anyhow::Context;
use catalog::{Acl, Token};
use cluster::Client;
use config::{AccessControl, AuditFile, Config};
use model::acl::Secret;
use rutter_core::{AgentTokens, FindingKind, Reporter, TokenUse};
use rutter_http::{AccessSettings, AuditLog};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tracing::warn;

/// The tokens of this agent, and where they come from.
#[derive(Default)]
pub struct Tokens {
    /// The present ones.
    pub present: AgentTokens,
    /// Those of the configuration that was applied last.
    configured: [Secret; TokenUse::ALL.len()],
    /// The token for services as the configuration names it. In `configured`, that of the record may stand in for it.
    pub written_for_services: Secret,
    /// The token for services in this node's record.
    recorded: Option<ServicesToken>,
    /// `acl-tokens.json`, as Consul keeps it; `None` without `enable_token_persistence`.
    file: Option<PathBuf>,
    /// The secrets in that file, by use.
    kept: BTreeMap<String, String>,
    /// Reports the configured tokens that the kept tokens override.
    overrides: Reporter,
}

impl Tokens {
    /// Those of the configuration, and in their place those that were kept in the data directory.
    pub fn load(access: &AccessControl, data: Option<&Path>) -> anyhow::Result<Tokens> {
        let file = match data {
            Some(data) if access.keeps_tokens => Some(data.join("acl-tokens.json")),
            _ => None,
        };
        let mut tokens = Tokens { file, ..Tokens::default() };
        if let Some(file) = tokens.file.as_ref().filter(|file| os::files::has_content(file)) {
            let bytes =
                fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
            // The parser's error may quote a secret.
            tokens.kept = serde_json::from_slice(&bytes).ok().with_context(|| {
                format!(
                    "{} is damaged; remove it, and set the agent's tokens again",
                    file.display()
                )
            })?;
        }
        for of in TokenUse::ALL {
            tokens.present.set(of, Token::new(tokens.kept_for(of).unwrap_or_default()));
        }
        tokens.follow(access);
        Ok(tokens)
    }

    fn kept_for(&self, of: TokenUse) -> Option<&str> {
        let kept = of.names().iter().find_map(|name| self.kept.get(*name));
        kept.map(String::as_str).filter(|secret| !secret.is_empty())
    }

    /// Applies the tokens that have changed in the configuration.
    pub fn follow(&mut self, access: &AccessControl) {
        self.written_for_services = access.tokens[TokenUse::Registration as usize].clone();
        self.apply(access.tokens.clone());
    }

    /// Applies the token that this node's record has for its services.
    pub fn follow_record(&mut self, token: Option<ServicesToken>) {
        self.recorded = token;
        self.apply(self.configured.clone());
    }

    fn apply(&mut self, mut tokens: [Secret; TokenUse::ALL.len()]) {
        tokens[TokenUse::Registration as usize] = match &self.recorded {
            Some(recorded) => recorded.or_configured(&self.written_for_services),
            None => self.written_for_services.clone(),
        };

        for (of, (old, new)) in TokenUse::ALL.into_iter().zip(self.configured.iter().zip(&tokens)) {
            match self.kept_for(of) {
                _ if old == new => {}
                None => self.present.set(of, Token::new(&new.0)),
                Some(kept) if new.0 == *kept => {}
                Some(_) => warn!(
                    key = format!("acl.tokens.{}", of.names()[0]),
                    "token of the configuration is not used, because one that was set by the API is kept"
                ),
            }
        }
        self.configured = tokens;
        self.report_overrides();
    }

    /// A warning for each configured token that is overridden by a token set through the API.
    pub fn overridden(&self) -> Vec<String> {
        let mut warnings = Vec::new();

        for (of, configured) in TokenUse::ALL.into_iter().zip(&self.configured) {
            if !configured.0.is_empty() && self.kept_for(of).is_some_and(|it| configured.0 != *it) {
                let name = of.names()[0];
                warnings.push(format!(
                    "acl.tokens.{name} is not used, because a token that was set through the API is kept"
                ));
            }
        }

        warnings
    }

    fn report_overrides(&self) {
        let remedy = "remove that key and run `rutter reload`, or pass its token to `rutter acl set-agent-token`";

        self.overrides.set(self.overridden().into_iter().map(|detail| {
            FindingKind::ConfigNotApplied.finding(detail).with_remedy(remedy).into_note()
        }));
    }

    /// Replaces a token. If it cannot be kept, nothing changes.
    pub fn set(&mut self, of: TokenUse, secret: &Secret) -> Result<(), String> {
        if let Some(file) = &self.file {
            let mut kept = self.kept.clone();
            kept.retain(|name, _| !of.names().contains(&name.as_str()));
            kept.insert(of.names()[0].to_owned(), secret.0.to_string());
            os::files::replace(file, serde_json::json!(kept).to_string())
                .map_err(|error| format!("cannot write {}: {error}", file.display()))?;
            self.kept = kept;
        }
        self.present.set(of, Token::new(&secret.0));
        self.report_overrides();
        Ok(())
    }
}

#[derive(Debug)]
struct AuditFiles(Mutex<Vec<RotatingFile>>);

impl AuditLog for AuditFiles {
    fn append(&self, line: &[u8]) {
        let mut files = lock(&self.0);
        files.iter_mut().for_each(|file| file.write(line));
    }
}

fn open_audit_files(configured: &[AuditFile]) -> anyhow::Result<Vec<RotatingFile>> {
    let mut files = Vec::new();

    for AuditFile { path, rotation } in configured {
        let file = RotatingFile::open_private(path, "audit.json", *rotation);
        files.push(
            file.with_context(|| format!("cannot create the audit file {}", path.display()))?,
        );
    }
    Ok(files)
}

/// The settings for the HTTP APIs. Opens the audit files.
pub fn settings(
    access: &AccessControl,
    tokens: AgentTokens,
    client: Option<&Client>,
) -> anyhow::Result<AccessSettings> {
    let files = open_audit_files(&access.audit)?;
    let audit =
        (!files.is_empty()).then(|| Arc::new(AuditFiles(files.into())) as Arc<dyn AuditLog>);
    Ok(AccessSettings {
        tokens,
        down_policy: access.down_policy,
        token_ttl: access.token_ttl,
        audit,
        server: client.map(Client::server_api),
    })
}

/// Who may do what over HTTP, in a few words.
pub fn summary(config: &Config) -> &'static str {
    match config.access.acl {
        Acl::Off if config.server => "open: no ACLs",
        Acl::Off => "open, unless the servers have ACLs",
        Acl::On(settings) if settings.default_allows => "ACLs, open where no rule denies",
        Acl::On(_) => "ACLs, denied where no rule allows",
    }
}
