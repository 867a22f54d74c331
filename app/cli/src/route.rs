//! `rutter route`: leads a host name or a port to a service.
//!
//! This file sets and removes a route. `list` shows the routes, `domains` has the operator's rules, `acme` and
//! `certificate` provide HTTPS, and `wait` asks the load balancers.
//!
//! The servers parse every name, tag and timeout, so that the command and the HTTP API accept the same.

mod acme;
mod certificate;
mod domains;
mod list;
mod wait;

use super::failure::{CommandFailure, Outcome};
use super::flags::go_bool;
use super::output::{Format, escaped};
use super::requests::{Common, send};
use super::{local_time, progress};
use api::{PortProtocol, RouteChange, RouteOutcome};
use clap::{Args, Subcommand};
use client::{Client, Query, Typed};
use http::Method;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;
use wait::WaitFlag;

const ROUTES: &str = "/v1/rutter/routes";

/// How long a command waits for the state of an order.
const ORDER_LIMIT: Duration = Duration::from_secs(2);

/// Manages routes, and the rules for their domains.
#[derive(Subcommand)]
pub enum Route {
    /// Create a route, or switch it to another tag or service
    Set(Box<Set>),
    /// List the routes with their healthy instances
    List(list::List),
    /// Remove a route
    Remove(Remove),
    /// Set up the CA that issues the certificates for routes with -https
    Acme(Box<acme::Acme>),
    /// Store your own certificate, or list or remove certificates
    Certificate(certificate::Certificate),
    /// Reserve a domain for certain services
    Allow(domains::Allow),
    /// Stop services from claiming further hosts in a domain
    Disallow(domains::Disallow),
    /// List the reserved domains, or open one to all services again
    Domains(domains::Domains),
}

#[derive(Args)]
#[command(
    long_about = "Leads a host name or a port to a service. If the route exists, what you omit keeps its value, but a route \
                  that gets another service loses its tag and its named port.",
    after_help = "Examples:\n  $ rutter route set shop.example web -https -wait\n  \
                  $ rutter route set shop.example web -tag=blue -wait\n  \
                  $ rutter route set shop.example/api api -strip-prefix\n  $ rutter route set :5432 pg -tag=primary"
)]
pub struct Set {
    /// HOST, HOST/PATH or :PORT; the host may begin with `*.`
    route: String,
    /// Name of the service that gets the traffic
    service: String,
    /// Use only the instances with this tag; '*' uses all again
    #[arg(long, value_name = "TAG")]
    tag: Option<String>,
    /// Use the instances' port with this name; '*' uses their default port again
    #[arg(long, value_name = "NAME")]
    port: Option<String>,
    /// Get a certificate for the host, and redirect port 80 to HTTPS; repeat it to retry a failed order, and turn it off with -https=false
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    https: Option<bool>,
    /// Remove the route's path from each request
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    strip_prefix: Option<bool>,
    /// How long an instance may stay silent, such as 90s; 0 restores the default
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// Keep each client with one instance
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    sticky: Option<bool>,
    /// Serve a host only at this group's load balancers, or let them open a port to the network; '*' removes the group
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Close the connections to an instance when it loses the tag
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    close_connections: Option<bool>,
    /// What a port carries: tcp, or http, which HAProxy balances by request
    #[arg(long, value_name = "PROTOCOL")]
    protocol: Option<PortProtocol>,
    /// Change the route even if that takes it down, or bypasses the password in a label
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    wait: WaitFlag,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter route remove preview.shop.example")]
pub struct Remove {
    /// HOST, HOST/PATH or :PORT
    route: String,
    #[command(flatten)]
    wait: WaitFlag,
    #[command(flatten)]
    common: Common,
}

impl Route {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Route::Set(command) => command.run().await,
            Route::List(command) => command.run().await,
            Route::Remove(command) => command.run().await,
            Route::Acme(command) => command.run().await,
            Route::Certificate(command) => command.run().await,
            Route::Allow(command) => command.run().await,
            Route::Disallow(command) => command.run().await,
            Route::Domains(command) => command.run().await,
        }
    }
}

impl Set {
    async fn run(&self) -> Outcome {
        let client = self.common.client()?;
        let body = serde_json::to_string(&self.change()).map_err(|error| error.to_string())?;

        let outcome = send(&client, Method::PUT, ROUTES, &Query::new(), body).await?;
        report(self.common.format, &self.route, &outcome)?;

        self.wait.until_applied(&client, &self.route, &outcome.body).await
    }

    fn change(&self) -> RouteChange {
        RouteChange {
            route: self.route.clone(),
            service: self.service.clone(),
            tag: self.tag.clone(),
            target_port: self.port.clone(),
            https: self.https,
            strip_prefix: self.strip_prefix,
            timeout: self.timeout.clone(),
            sticky: self.sticky,
            group: self.group.clone(),
            close_connections: self.close_connections,
            protocol: self.protocol,
            force: self.force,
        }
    }
}

impl Remove {
    async fn run(&self) -> Outcome {
        let client = self.common.client()?;
        let query = Query::new().with("route", &self.route);

        let outcome = send(&client, Method::DELETE, ROUTES, &query, "").await?;
        report(self.common.format, &self.route, &outcome)?;

        self.wait.until_applied(&client, &self.route, &outcome.body).await
    }
}

/// Prints what a request for the route `given` has changed.
fn report(format: Format, given: &str, outcome: &Typed<RouteOutcome>) -> Outcome {
    format.print(&outcome.json, || escaped(&summary(given, &outcome.body)).into_owned())?;

    warn(&outcome.body.notes);
    Ok(())
}

/// Why the host of a route waits for its first or its next certificate, with the remedy.
///
/// This only adds to what the load balancers say, so it is `None` also if no server responds in time.
pub(crate) async fn order_of(client: &Client, route: &str) -> Option<String> {
    let query = Query::new().with("route", route);
    let listed = timeout(ORDER_LIMIT, client.get_typed::<Vec<api::Route>>(ROUTES, &query)).await;

    let order = listed.ok()?.ok()?.body.into_iter().next()?.order?;
    Some(order.with_remedy())
}

/// Prints the notes of a response, with their times in the zone of this machine.
fn warn(notes: &[String]) {
    progress::warn(&Vec::from_iter(notes.iter().map(|note| local_time::sentence(&escaped(note)))));
}

/// Reads a file with PEM, in whichever encoding an editor has saved it.
fn read_pem(file: &Path) -> Result<String, CommandFailure> {
    let shown = file.display();
    let bytes = std::fs::read(file).map_err(|error| format!("Cannot read {shown}: {error}"))?;

    let text = algorithms::text::decode_lossy(&bytes);
    if text.trim().is_empty() {
        return Err(format!("{shown} is empty; nothing changed").into());
    }
    if text.contains("-----BEGIN PKCS7") {
        return Err(format!(
            "{shown} is in PKCS #7; nothing changed. Convert it with `openssl pkcs7 -print_certs -in FILE -out NEW`"
        )
        .into());
    }
    if text.contains("-----BEGIN ") {
        return Ok(text);
    }

    Err(format!(
        "{shown} is not in PEM; nothing changed. Convert a .pfx or .p12 file with `openssl pkcs12 -in FILE -nodes -out NEW`, \
         and a certificate in DER with `openssl x509 -inform der -in FILE -out NEW`"
    )
    .into())
}

fn summary(given: &str, outcome: &RouteOutcome) -> String {
    let (before, after) = match (&outcome.before, &outcome.after) {
        (None, None) => return format!("{given} has no route; nothing changed"),
        (Some(before), None) => return format!("Removed the route {}", before.route),
        (before, Some(after)) => (before.as_ref(), after),
    };

    let mut text = format!("{} leads to {}", after.route, target(after));
    let options = list::options(after);
    if !options.is_empty() {
        text.push_str(&format!(" ({options})"));
    }

    // Whoever has switched by mistake needs to know the way back.
    if let Some(before) = before {
        if target(before) != target(after) {
            text.push_str(&format!("; before, it led to {}", target(before)));
        } else if before.target_port != after.target_port {
            let port = if before.target_port.is_empty() { api::ANY } else { &before.target_port };
            text.push_str(&format!("; before, it had -port={port}"));
        }
    }
    text
}

fn target(route: &api::Route) -> String {
    match (route.service.as_str(), route.tag.as_str()) {
        ("", _) => "a service that the token may not read".to_owned(),
        (service, "") => service.to_owned(),
        (service, tag) => format!("{service} with the tag {tag}"),
    }
}
