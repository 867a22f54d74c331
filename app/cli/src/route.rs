//! `rutter route`: leads a host name or a port to a service.
//!
//! This file sets, pauses and removes a route. `list` shows the routes, `apply` and `export` keep them in a `file`, and
//! `contents` reads password files and pages. `domains` has the operator's rules, `acme` and `certificate` provide HTTPS,
//! `effect` reports what a change does to other names, `wait` asks the load balancers, `watch` follows the servers'
//! verdict on a switch, and `traffic` shows how requests end.
//!
//! The servers parse every name, tag and timeout, so that the command and the HTTP API accept the same.

mod acme;
mod apply;
mod certificate;
mod contents;
mod domains;
pub(crate) mod effect;
mod export;
mod file;
mod list;
pub(crate) mod traffic;
mod wait;
mod watch;

use super::failure::{CommandFailure, Outcome};
use super::flags::go_bool;
use super::output::{Format, escaped};
use super::requests::{Common, send};
use super::{local_time, progress};
use api::{RouteChange, RouteOutcome, RouteProtocol};
use clap::{Args, Subcommand};
use client::{Client, Query, Typed};
use effect::ModeFlags;
use http::Method;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;
use wait::WaitFlag;

const ROUTES: &str = "/v1/rutter/routes";
const ROUTE_FILE: &str = "/v1/rutter/route-file";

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
    /// Answer all requests of a site with 503, or end that
    Pause(Pause),
    /// Print the routes as a file for `route apply`
    Export(export::Export),
    /// Make the routes those of a file, all at once
    Apply(apply::Apply),
    /// Set up the CA that issues the certificates for routes with -https
    Acme(Box<acme::Acme>),
    /// Store your own certificate, or list or remove certificates
    Certificate(certificate::Certificate),
    /// Reserve a domain for certain services, or hand a path to another service
    Allow(domains::Allow),
    /// Stop services from claiming further hosts in a domain
    Disallow(domains::Disallow),
    /// List the reserved domains, or open one to all services again
    Domains(domains::Domains),
}

#[derive(Args)]
#[command(
    long_about = "Leads a host name or a port to a service. If the route exists, what you omit keeps its value, but a route \
                  that gets another service loses its tag and its named port. A path shares the group, the HTTPS and the \
                  protection of its host, unless a flag says otherwise.",
    after_help = "Examples:\n  $ rutter route set shop.example web -https -wait\n  \
                  $ rutter route set shop.example web -tag=blue -wait\n  \
                  $ rutter route set shop.example web -tag=green -watch=2m\n  \
                  $ rutter route set shop.example web -alias=www.shop.example -hsts\n  \
                  $ rutter route set admin.example admin -allow-from=10.0.0.0/8 -htpasswd=users\n  \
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
    /// Tell browsers to use only HTTPS for the host, for a year
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    hsts: Option<bool>,
    /// Serve the same site under these further names; name them all, or '*' for none
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    alias: Vec<String>,
    /// Redirect the visitors of an alias to the host
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    redirect_aliases: Option<bool>,
    /// Admit only clients from these networks or addresses; name them all, or '*' for any
    #[arg(long, value_name = "NETWORK", value_delimiter = ',')]
    allow_from: Vec<String>,
    /// Admit only the users in this file, as `htpasswd -B` writes it; '*' admits everyone again
    #[arg(long, value_name = "FILE")]
    htpasswd: Option<String>,
    /// Show this HTML file while the site has no instance or is paused; '*' shows the plain page again
    #[arg(long, value_name = "FILE")]
    page: Option<String>,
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
    /// Avoid an instance that fails the requests which its peers answer; on by default, and off with -eject=false
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    eject: Option<bool>,
    /// Watch a switch for this long, such as 2m; if the new target fails clearly more often, go back and exit with 2. 0 ends a watch
    #[arg(long, value_name = "DURATION")]
    watch: Option<String>,
    /// What the instances speak: http or grpc, which HAProxy balances by request, or at a port also tcp
    #[arg(long, value_name = "PROTOCOL")]
    protocol: Option<RouteProtocol>,
    /// Apply the passwords and networks of the host and of labels; -protected=false opens the route
    #[arg(long, value_name = "BOOL", default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    protected: Option<bool>,
    #[command(flatten)]
    mode: ModeFlags,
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
    mode: ModeFlags,
    #[command(flatten)]
    wait: WaitFlag,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(
    long_about = "Answers all requests for a host or a path with 503, including the paths below it and its aliases. The route \
                  keeps its service and its tag, and you can switch it meanwhile.",
    after_help = "Examples:\n  $ rutter route pause shop.example -page=sorry.html -wait\n  $ rutter route pause shop.example -undo"
)]
pub struct Pause {
    /// HOST or HOST/PATH
    route: String,
    /// Show this HTML file, from now on also while the site has no instance; '*' shows the plain page again
    #[arg(long, value_name = "FILE")]
    page: Option<String>,
    /// End the pause
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    mode: ModeFlags,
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
            Route::Pause(command) => command.run().await,
            Route::Export(command) => command.run().await,
            Route::Apply(command) => command.run().await,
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
        put(&self.change()?, self.mode, &self.wait, &self.common).await
    }

    fn change(&self) -> Result<RouteChange, CommandFailure> {
        let here = Path::new("");

        Ok(RouteChange {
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
            eject: self.eject,
            watch: self.watch.clone(),
            protocol: self.protocol,
            protected: self.protected,
            hsts: self.hsts,
            aliases: list_of_flag(&self.alias),
            redirect_aliases: self.redirect_aliases,
            allow_from: list_of_flag(&self.allow_from),
            htpasswd: self
                .htpasswd
                .as_deref()
                .map(|it| contents::password_file(it, here))
                .transpose()?,
            page: self.page.as_deref().map(|it| contents::page(it, here)).transpose()?,
            ..RouteChange::default()
        })
    }
}

/// `None` if the flag is not given. An empty value stays, and is refused: an unset variable must not open a site.
fn list_of_flag(values: &[String]) -> Option<Vec<String>> {
    match values {
        [] => None,
        [only] if only == api::ANY => Some(Vec::new()),
        _ => Some(values.to_vec()),
    }
}

impl Pause {
    async fn run(&self) -> Outcome {
        let change = RouteChange {
            route: self.route.clone(),
            paused: Some(!self.undo),
            page: self.page.as_deref().map(|it| contents::page(it, Path::new(""))).transpose()?,
            ..RouteChange::default()
        };

        put(&change, self.mode, &self.wait, &self.common).await
    }
}

/// Sends a change of one route, reports it, and waits for it.
async fn put(change: &RouteChange, mode: ModeFlags, wait: &WaitFlag, common: &Common) -> Outcome {
    let client = common.client()?;
    let body = serde_json::json!(RouteChange {
        force: mode.force,
        dry_run: mode.dry_run,
        ..change.clone()
    });

    let outcome =
        send::<RouteOutcome>(&client, Method::PUT, ROUTES, &Query::new(), body.to_string()).await?;
    report(common.format, mode, &change.route, &outcome)?;

    // Success would tell a script that the path is back.
    if change.paused == Some(false) && outcome.body.after.as_ref().is_some_and(|route| route.paused)
    {
        return Err(format!(
            "{} stays paused with the site around it; see `rutter route list`",
            change.route
        )
        .into());
    }
    if mode.dry_run {
        return Ok(());
    }
    wait.until_applied(&client, &change.route, &outcome.body).await?;

    if change.watch.is_some() {
        watch::follow(&client, common.format, &outcome.body, wait).await?;
    }
    Ok(())
}

impl Remove {
    async fn run(&self) -> Outcome {
        let client = self.common.client()?;
        let query = self.mode.add_to(Query::new().with("route", &self.route), &client).await?;

        let outcome = send(&client, Method::DELETE, ROUTES, &query, "").await?;
        report(self.common.format, self.mode, &self.route, &outcome)?;

        if self.mode.dry_run {
            return Ok(());
        }
        self.wait.until_applied(&client, &self.route, &outcome.body).await
    }
}

/// Prints what a request for the route `given` has changed.
fn report(format: Format, mode: ModeFlags, given: &str, outcome: &Typed<RouteOutcome>) -> Outcome {
    let body = &outcome.body;
    let name = body.after.as_ref().or(body.before.as_ref()).map_or(given, |route| &route.route);

    // A removed route may leave its name to another, which the summary does not say.
    let is_still_served = body.after.is_none()
        && body
            .effect
            .consequences
            .iter()
            .any(|it| it.name == name && it.kind == api::ConsequenceKind::Switched);
    let named = if is_still_served { "" } else { name };
    format.print(&outcome.json, || {
        mode.text(escaped(&summary(given, body)).into_owned(), &body.effect, named)
    })?;

    effect::warn_of_routes_left_behind(body);
    warn(&body.notes);
    Ok(())
}

/// Why the host of a route waits for its first or its next certificate, with the remedy.
///
/// This only adds to what the load balancers say, so it is `None` also if no server responds in time.
pub(crate) async fn order_of(client: &Client, route: &str) -> Option<String> {
    Some(order_state(client, route).await?.with_remedy())
}

async fn order_state(client: &Client, route: &str) -> Option<api::CertificateOrder> {
    let query = Query::new().with("route", route);
    let listed = timeout(ORDER_LIMIT, client.get_typed::<Vec<api::Route>>(ROUTES, &query)).await;

    listed.ok()?.ok()?.body.into_iter().next()?.order
}

/// Prints the notes of a response, with their times in the zone of this machine.
fn warn(notes: &[String]) {
    progress::warn(&Vec::from_iter(notes.iter().map(|note| local_time::sentence(&escaped(note)))));
}

/// Reads a file with PEM, in whichever encoding an editor has saved it.
fn read_pem(file: &Path) -> Result<String, CommandFailure> {
    let shown = file.display();
    let bytes = std::fs::File::open(file)
        .and_then(algorithms::input::document)
        .map_err(|error| format!("Cannot read {shown}: {error}"))?;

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

    let verb = if after.paused { "is paused, and otherwise leads" } else { "leads" };
    let mut text = format!("{} {verb} to {}", after.route, target(after));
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
