//! `rutter route certificate`: stores a user's own certificate, and lists, revokes or removes certificates.
//!
//! A server validates the files, so that the command and the HTTP API accept the same.

use super::acme::ask_ca;
use super::effect::ModeFlags;
use super::wait::WaitFlag;
use super::{Common, read_pem, send, warn};
use crate::failure::Outcome;
use crate::local_time;
use crate::output::{self, escaped};
use crate::wording::abridged;
use api::{CertificateOutcome, CertificateUpload, SiteCertificate};
use clap::Args;
use client::{Client, Query, Typed};
use http::Method;
use jiff::tz::TimeZone;
use std::path::PathBuf;

const PATH: &str = "/v1/rutter/route-certificates";

/// The most names of a certificate that a line shows; JSON has all.
const MAX_NAMES: usize = 5;

#[derive(Args)]
#[command(
    long_about = "Stores a certificate for all its names, in place of the certificates that they had. Without flags, this \
                  lists all certificates.",
    after_help = "Examples:\n  $ rutter route certificate -cert=fullchain.pem -key=privkey.pem\n  \
                  $ rutter route certificate -remove=shop.example"
)]
pub struct Certificate {
    /// A file with the certificate or its intermediates, in PEM; repeatable
    #[arg(long, value_name = "FILE")]
    cert: Vec<PathBuf>,
    /// The file with the private key, unless a file of -cert contains it
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Remove the certificate of this host or wildcard, for all its names
    #[arg(long, visible_alias = "undo", value_name = "HOST", conflicts_with = "cert")]
    remove: Option<String>,
    /// Revoke the ordered certificate of this host at the CA, and order one with a new key
    #[arg(long, value_name = "HOST", conflicts_with_all = ["cert", "remove"])]
    revoke: Option<String>,
    #[command(flatten)]
    mode: ModeFlags,
    #[command(flatten)]
    wait: WaitFlag,
    #[command(flatten)]
    common: Common,
}

impl Certificate {
    pub(super) async fn run(self) -> Outcome {
        let client = self.common.client()?;

        if let Some(name) = &self.revoke {
            return self.revoke(&client, name).await;
        }
        match &self.remove {
            Some(name) => self.remove(&client, name).await,
            None if self.cert.is_empty() => self.list(&client).await,
            None => self.upload(&client).await,
        }
    }

    async fn list(&self, client: &Client) -> Outcome {
        let query = Query::new();
        let listed = send::<Vec<SiteCertificate>>(client, Method::GET, PATH, &query, "").await?;

        self.common.format.print(&listed.json, || table(&listed.body))
    }

    async fn upload(&self, client: &Client) -> Outcome {
        let mut upload = CertificateUpload::default();
        for file in self.cert.iter().chain(&self.key) {
            upload.pem += &read_pem(file)?;
            upload.pem.push('\n');
        }

        let body = serde_json::json!(upload).to_string();
        let query = self.mode.add_to(Query::new(), client).await?;
        let outcome = send::<CertificateOutcome>(client, Method::PUT, PATH, &query, body).await?;
        let certificate = outcome.body.certificate.clone().unwrap_or_default();

        let verb =
            if outcome.body.changed { "Stored" } else { "Nothing changed: the servers have" };
        let expires = local_time::time(&certificate.expires, &TimeZone::system());
        let text =
            format!("{verb} the certificate for {}, valid until {expires}", names(&certificate));
        self.report(&text, &outcome)?;

        if self.mode.dry_run {
            return Ok(());
        }
        self.wait.until_presented(client, &outcome.body.routes, &certificate.fingerprint).await
    }

    async fn remove(&self, client: &Client, name: &str) -> Outcome {
        let query = self.mode.add_to(Query::new().with("name", name), client).await?;
        let outcome = send::<CertificateOutcome>(client, Method::DELETE, PATH, &query, "").await?;

        let text = match &outcome.body.certificate {
            Some(removed) => format!("Removed the certificate for {}", names(removed)),
            None => format!("{name} has no certificate; nothing changed"),
        };
        self.report(&text, &outcome)?;

        if self.mode.dry_run {
            return Ok(());
        }
        let removed = outcome.body.certificate.unwrap_or_default();
        self.wait.until_withdrawn(client, &outcome.body.routes, &removed.fingerprint).await
    }

    async fn revoke(&self, client: &Client, name: &str) -> Outcome {
        let query = self.mode.add_to(Query::new().with("name", name), client).await?;
        let outcome = ask_ca::<CertificateOutcome>(client, Method::POST, PATH, &query, "").await?;
        self.report(&format!("Revoked the certificate for {name}"), &outcome)?;

        if self.mode.dry_run {
            return Ok(());
        }
        let revoked = outcome.body.certificate.unwrap_or_default();
        self.wait.until_withdrawn(client, &outcome.body.routes, &revoked.fingerprint).await
    }

    fn report(&self, summary: &str, outcome: &Typed<CertificateOutcome>) -> Outcome {
        // The summary has said that the certificate's own names get another one.
        let mut effect = outcome.body.effect.clone();
        effect.consequences.retain(|it| it.is_side_effect || self.mode.dry_run);
        effect.omitted = if self.mode.dry_run { effect.omitted } else { 0 };

        let summary = escaped(summary).into_owned();
        self.common.format.print(&outcome.json, || self.mode.text(summary, &effect, ""))?;
        warn(&outcome.body.notes);
        Ok(())
    }
}

fn table(certificates: &[SiteCertificate]) -> String {
    const COLUMNS: [&str; 4] = ["Names", "Issuer", "Expires", "Renewal"];
    if certificates.is_empty() {
        return "No certificate found".to_owned();
    }

    let zone = TimeZone::system();
    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    for certificate in certificates {
        let renewal = match &certificate.renewal {
            Some(time) => local_time::time(time, &zone),
            None if certificate.uploaded => "by upload".to_owned(),
            None => "none".to_owned(),
        };

        let expires = local_time::time(&certificate.expires, &zone);
        rows.push(vec![names(certificate), certificate.issuer.clone(), expires, renewal]);
    }
    output::columns(&rows)
}

fn names(certificate: &SiteCertificate) -> String {
    abridged(&certificate.names, MAX_NAMES)
}
