//! The flags for the connection to Consul. The `CONSUL_*` variables configure the connection to rutter's agent, and are
//! not used here.

use super::system::{Product, System};
use clap::Args;
use client::flags::read_token;
use client::{Client, Settings, Tls, Transport};
use gocompat::url::path_unescape;
use std::path::PathBuf;

/// The variable with the token.
const TOKEN: &str = "RUTTER_IMPORT_CONSUL_TOKEN";

/// Consul's credentials and datacenter.
#[derive(Args)]
#[command(next_help_heading = "Connection to Consul")]
pub struct SourceFlags {
    /// Token for Consul (RUTTER_IMPORT_CONSUL_TOKEN)
    #[arg(long, value_name = "SECRET")]
    consul_token: Option<String>,
    /// File that contains the token for Consul
    #[arg(long, value_name = "FILE")]
    consul_token_file: Option<PathBuf>,
    /// Datacenter of Consul; default: that of the agent at URL
    #[arg(long, value_name = "NAME")]
    consul_datacenter: Option<String>,
    /// File of CA certificates to verify Consul's certificate with
    #[arg(long, value_name = "FILE")]
    consul_ca_file: Option<PathBuf>,
    /// Directory of CA certificate files for Consul
    #[arg(long, value_name = "DIR")]
    consul_ca_path: Option<PathBuf>,
    /// File with the client certificate for Consul
    #[arg(long, value_name = "FILE")]
    consul_client_cert: Option<PathBuf>,
    /// File with that certificate's key
    #[arg(long, value_name = "FILE")]
    consul_client_key: Option<PathBuf>,
    /// Server name to verify in Consul's certificate
    #[arg(long, value_name = "NAME")]
    consul_tls_server_name: Option<String>,
}

impl SourceFlags {
    /// The Consul at a URL, which may have a user and a password for a proxy.
    pub fn system(&self, url: &str) -> Result<System, String> {
        let (url, auth) = split_credentials(url)?;
        let token = match &self.consul_token_file {
            Some(file) => Some(read_token(file).map_err(|error| error.to_string())?),
            None => self.consul_token.clone().or_else(|| std::env::var(TOKEN).ok()),
        };
        let token = token.filter(|token| !token.is_empty());
        let secrets =
            token.iter().chain(auth.iter().map(|(_, password)| password)).cloned().collect();

        let client = Client::new(Settings {
            transport: Transport::parse(&url, false).map_err(|error| error.to_string())?,
            token,
            auth,
            namespace: None,
            partition: None,
            tls: Tls {
                ca_file: self.consul_ca_file.clone(),
                ca_path: self.consul_ca_path.clone(),
                client_cert: self.consul_client_cert.clone(),
                client_key: self.consul_client_key.clone(),
                server_name: self.consul_tls_server_name.clone(),
                verify: true,
            },
        })
        .map_err(|error| error.to_string())?;
        Ok(System::new(Product::Consul, client, self.consul_datacenter.clone(), secrets))
    }
}

/// Returns the URL without its credentials, and the user and password if it has them.
fn split_credentials(url: &str) -> Result<(String, Option<(String, String)>), String> {
    if url.contains('?') {
        // The URL is not repeated: it may contain a token.
        return Err(
            "the URL must have no parameters; use -consul-token-file and -consul-datacenter"
                .to_owned(),
        );
    }

    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (given, host) = match rest.rsplit_once('@') {
        // In the path of a socket, `@` is an ordinary character.
        Some(parts) if scheme != "unix" => parts,
        _ => return Ok((url.to_owned(), None)),
    };

    let (user, password) = given.split_once(':').unwrap_or((given, ""));
    Ok((format!("{scheme}://{host}"), Some((path_unescape(user), path_unescape(password)))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_stays_in_the_url() {
        let auth = Some(("me".to_owned(), "a@+/b".to_owned()));
        assert_eq!(
            split_credentials("https://me:a%40+/b@c:1"),
            Ok(("https://c:1".to_owned(), auth))
        );
        assert_eq!(split_credentials("unix:///run/a@b"), Ok(("unix:///run/a@b".to_owned(), None)));
        assert!(split_credentials("c:1?token=s3cret").is_err_and(|text| !text.contains("s3cret")));
    }
}
