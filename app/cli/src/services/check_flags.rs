//! The flags for health checks that `rutter run` and `rutter services register` share.

use super::host_and_port;
use crate::status;
use clap::Args;
use http::{HeaderName, HeaderValue};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The checks that the agent runs for an instance.
#[derive(Args)]
pub struct CheckFlags {
    /// Check that this path at the instance's port, or this URL, responds with success
    #[arg(long, value_name = "PATH|URL", value_parser = path_or_url)]
    pub check_http: Option<String>,
    /// Header that the HTTP check sends; may be repeated
    #[arg(long, value_name = "NAME:VALUE", requires = "check_http")]
    check_header: Vec<String>,
    /// Check that the instance's port accepts connections
    #[arg(long)]
    pub check_tcp: bool,
    /// Check the instance's port by the health protocol of gRPC
    #[arg(long)]
    check_grpc: bool,
    /// Time between two checks
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = status::duration)]
    check_interval: Duration,
    /// Timeout of a check
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = status::duration)]
    check_timeout: Duration,
    /// Number of failures in a row after which the instance is withheld; default: 1
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub check_failures: Option<u16>,
}

impl CheckFlags {
    /// Whether no check is requested.
    pub fn is_empty(&self) -> bool {
        self.check_http.is_none() && !self.check_tcp && !self.check_grpc
    }

    /// The checks of an instance at this host and port, as the agent's API takes them.
    pub fn definitions(&self, host: &str, port: Option<u16>) -> Result<Vec<Value>, String> {
        let endpoint = |flag: &str| match port {
            Some(port) => Ok(host_and_port(host, port)),
            None => Err(format!("{flag} needs -port")),
        };

        let mut checks = Vec::new();
        if let Some(target) = &self.check_http {
            let mut url = target.clone();
            if target.starts_with('/') {
                url = format!("http://{}{target}", endpoint("-check-http")?);
            }

            let mut check = self.check("HTTP", &url);
            if !self.check_header.is_empty() {
                check["Header"] = json!(headers(&self.check_header)?);
            }
            checks.push(check);
        }
        if self.check_tcp {
            checks.push(self.check("TCP", &endpoint("-check-tcp")?));
        }
        if self.check_grpc {
            checks.push(self.check("GRPC", &endpoint("-check-grpc")?));
        }

        if checks.is_empty() && self.check_failures.is_some() {
            return Err("-check-failures needs -check-http, -check-tcp or -check-grpc".to_owned());
        }
        Ok(checks)
    }

    fn check(&self, kind: &str, target: &str) -> Value {
        let interval = format!("{}ms", self.check_interval.as_millis());
        let timeout = format!("{}ms", self.check_timeout.as_millis());
        let mut check = json!({ kind: target, "Interval": interval, "Timeout": timeout });

        if let Some(failures) = self.check_failures {
            // An earlier warning would hide the instance from `?passing`, and serve an instance that has never passed.
            check["FailuresBeforeWarning"] = failures.into();
            check["FailuresBeforeCritical"] = failures.into();
        }
        check
    }
}

/// Reads `NAME: VALUE` or `NAME=VALUE`. This is no parser for clap, whose error would quote a secret value.
fn headers(flags: &[String]) -> Result<BTreeMap<&str, Vec<&str>>, &'static str> {
    const INVALID: &str = "-check-header needs a valid HTTP header, such as 'Host: example.com'";
    let mut headers: BTreeMap<_, Vec<_>> = BTreeMap::new();

    for flag in flags {
        let (name, value) = flag.split_once([':', '=']).ok_or(INVALID)?;
        let value = value.trim();
        if HeaderName::try_from(name).is_err() || HeaderValue::try_from(value).is_err() {
            return Err(INVALID);
        }

        headers.entry(name).or_default().push(value);
    }

    Ok(headers)
}

fn path_or_url(text: &str) -> Result<String, &'static str> {
    if ["/", "http://", "https://"].iter().any(|start| text.starts_with(start)) {
        Ok(text.to_owned())
    } else {
        Err("it must begin with /, http:// or https://")
    }
}
