//! `rutter route acme`: shows, sets or removes the cluster's account at a CA.

use super::{Common, read_pem, warn};
use crate::failure::{CommandFailure, Outcome};
use crate::{kv, output};
use api::{AcmeAccount, AcmeChange};
use clap::Args;
use client::{Client, ClientError, Query, Typed};
use http::Method;
use serde::de::DeserializeOwned;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PATH: &str = "/v1/rutter/route-acme";

/// A little longer than a server gives the CA.
const CA_LIMIT: Duration = Duration::from_secs(200);

/// The pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Args)]
#[command(
    long_about = "Creates an account at Let's Encrypt or another ACME CA. From then on, each route with -https gets a \
                  certificate that renews itself. If the account exists, what you omit keeps its value. Without flags, \
                  this shows the account.",
    after_help = "Examples:\n  $ rutter route acme -email=ops@shop.example -agree-tos\n  \
                  $ rutter route acme -directory=https://ca.internal/acme/directory \\\n      -directory-ca=root.pem -agree-tos"
)]
pub struct Acme {
    #[command(flatten)]
    settings: Settings,
    /// Forget the account; the certificates stay in use, and are not renewed
    #[arg(long, visible_alias = "undo", conflicts_with = "Settings")]
    remove: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Settings {
    /// The address to which the CA may write
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Agree to the CA's terms of service
    #[arg(long)]
    agree_tos: bool,
    /// The directory of another CA than Let's Encrypt
    #[arg(long, value_name = "URL")]
    directory: Option<String>,
    /// The root certificate that verifies the directory's own HTTPS
    #[arg(long, value_name = "FILE")]
    directory_ca: Option<PathBuf>,
    /// For external account binding: the key ID that the CA has given you
    #[arg(long, value_name = "ID", requires = "eab_hmac_key")]
    eab_key_id: Option<String>,
    /// For external account binding: the HMAC key, or @FILE
    #[arg(long, value_name = "KEY", requires = "eab_key_id")]
    eab_hmac_key: Option<String>,
    /// The CA's profile for new certificates, such as shortlived
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// How many new host names of one domain a service can have certified in a week; at first 25
    #[arg(long, value_name = "N")]
    names_per_week: Option<u32>,
    /// Renew all ordered certificates now, with new keys
    #[arg(long)]
    renew_all: bool,
}

impl Acme {
    pub(super) async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let change = self.settings.change()?;

        let (method, body) = if self.remove {
            (Method::DELETE, String::new())
        } else if change == AcmeChange::default() {
            (Method::GET, String::new())
        } else {
            (Method::PUT, serde_json::json!(change).to_string())
        };

        let account = ask_ca::<AcmeAccount>(&client, method, PATH, &Query::new(), &body).await?;
        self.common.format.print(&account.json, || summary(&account.body, change.renew_all))?;

        warn(&account.body.notes);
        Ok(())
    }
}

/// Sends a request for which a server asks the CA. While a slow CA is working, the server wants it to be repeated.
pub(super) async fn ask_ca<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    query: &Query,
    body: &str,
) -> Result<Typed<T>, String> {
    let deadline = Instant::now() + CA_LIMIT;

    loop {
        match client.request(method.clone(), path, query, body.to_owned()).await {
            Err(ClientError::ErrorStatus { code: 503, .. }) if Instant::now() < deadline => {
                sleep(PAUSE).await
            }
            response => {
                return response
                    .and_then(|response| response.typed())
                    .map_err(crate::status::reason);
            }
        }
    }
}

impl Settings {
    fn change(self) -> Result<AcmeChange, CommandFailure> {
        let hmac_key = self.eab_hmac_key.as_deref().map(kv::read_data).transpose()?;
        let hmac_key = hmac_key.as_deref().map(algorithms::text::decode).transpose();

        Ok(AcmeChange {
            agree_tos: self.agree_tos,
            directory: self.directory,
            directory_ca: self.directory_ca.as_deref().map(read_pem).transpose()?,
            email: self.email,
            profile: self.profile,
            external_key_id: self.eab_key_id,
            external_hmac_key: hmac_key
                .map_err(|error| format!("Cannot read the HMAC key: {error}"))?,
            names_per_week: self.names_per_week,
            renew_all: self.renew_all,
        })
    }
}

fn summary(account: &AcmeAccount, renews_all: bool) -> String {
    if account.directory.is_empty() {
        return "No CA is set up. To use Let's Encrypt, run `rutter route acme -email=ADDRESS -agree-tos`.".to_owned();
    }

    let mut lines =
        vec![format!("Routes with -https get their certificates from {}", account.directory)];
    for (label, value) in [
        ("account", &account.account),
        ("email", &account.email),
        ("profile", &account.profile),
        ("external account", &account.external_key_id),
    ] {
        if !value.is_empty() {
            lines.push(format!("  {label}: {value}"));
        }
    }
    lines.push(format!(
        "  new names per week, for each service and domain: {}",
        account.names_per_week
    ));

    if renews_all {
        lines.push(
            "The ordered certificates are being renewed; see `rutter route certificate`."
                .to_owned(),
        );
    }
    Vec::from_iter(lines.iter().map(|line| output::escaped(line))).join("\n")
}
