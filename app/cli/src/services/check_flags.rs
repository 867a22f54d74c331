//! The flags for health checks that `rutter run` and `rutter services register` share.

use super::host_and_port;
use crate::status;
use clap::Args;
use serde_json::{Value, json};
use std::time::Duration;

/// The checks that the agent runs for an instance.
#[derive(Args)]
pub struct CheckFlags {
    /// Check that this path at the instance's port, or this URL, responds with success
    #[arg(long, value_name = "PATH|URL", value_parser = path_or_url)]
    check_http: Option<String>,
    /// Check that the instance's port accepts connections
    #[arg(long)]
    pub check_tcp: bool,
    /// Check the instance's port by the health protocol of gRPC
    #[arg(long)]
    check_grpc: bool,
    /// Time between two checks
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = status::duration)]
    check_interval: Duration,
    /// Time limit of a check
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = status::duration)]
    check_timeout: Duration,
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
        let check = |kind: &str, target: String| {
            let interval = format!("{}ms", self.check_interval.as_millis());
            let timeout = format!("{}ms", self.check_timeout.as_millis());
            json!({ kind: target, "Interval": interval, "Timeout": timeout })
        };

        let mut checks = Vec::new();
        match &self.check_http {
            Some(path) if path.starts_with('/') => {
                checks.push(check("HTTP", format!("http://{}{path}", endpoint("-check-http")?)))
            }
            Some(url) => checks.push(check("HTTP", url.clone())),
            None => {}
        }
        if self.check_tcp {
            checks.push(check("TCP", endpoint("-check-tcp")?));
        }
        if self.check_grpc {
            checks.push(check("GRPC", endpoint("-check-grpc")?));
        }

        Ok(checks)
    }
}

fn path_or_url(text: &str) -> Result<String, &'static str> {
    if ["/", "http://", "https://"].iter().any(|start| text.starts_with(start)) {
        Ok(text.to_owned())
    } else {
        Err("it must begin with /, http:// or https://")
    }
}
