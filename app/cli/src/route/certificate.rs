//! `rutter route certificate`: stores a user's own certificate, and lists or removes certificates.
//!
//! A server validates the files, so that the command and the HTTP API accept the same.

use super::wait::WaitFlag;
use super::{Common, read_pem, send, warn};
use crate::failure::Outcome;
use crate::local_time;
use crate::output::{self, escaped};
use crate::wording::abridged;
use api::{CertificateOutcome, CertificateUpload, SiteCertificate};
use clap::Args;
use client::{Client, Query};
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
    #[command(flatten)]
    wait: WaitFlag,
    #[command(flatten)]
    common: Common,
}

impl Certificate {
    pub(super) async fn run(self) -> Outcome {
        let client = self.common.client()?;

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
        let outcome =
            send::<CertificateOutcome>(client, Method::PUT, PATH, &Query::new(), body).await?;
        let certificate = outcome.body.certificate.clone().unwrap_or_default();

        let verb =
            if outcome.body.changed { "Stored" } else { "Nothing changed: the servers have" };
        let expires = local_time::time(&certificate.expires, &TimeZone::system());
        self.common.format.print(&outcome.json, || {
            format!(
                "{verb} the certificate for {}, valid until {expires}",
                escaped(&names(&certificate))
            )
        })?;
        warn(&outcome.body.notes);

        self.wait.until_presented(client, &outcome.body.routes, &certificate.fingerprint).await
    }

    async fn remove(&self, client: &Client, name: &str) -> Outcome {
        let query = Query::new().with("name", name);
        let outcome = send::<CertificateOutcome>(client, Method::DELETE, PATH, &query, "").await?;

        let text = match &outcome.body.certificate {
            Some(removed) => format!("Removed the certificate for {}", names(removed)),
            None => format!("{name} has no certificate; nothing changed"),
        };
        self.common.format.print(&outcome.json, || escaped(&text).into_owned())?;

        warn(&outcome.body.notes);

        let removed = outcome.body.certificate.unwrap_or_default();
        self.wait.until_withdrawn(client, &outcome.body.routes, &removed.fingerprint).await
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
