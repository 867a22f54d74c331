//! `rutter run`: keeps a program registered while it runs.
//!
//! `program` is the child process, and `registration` is its instance at the agent. Every wait for the agent runs beside the
//! wait for signals, so an agent that hangs never keeps a signal from the program for longer than the drain may take.

mod program;
mod registration;

use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::services::check_flags::CheckFlags;
use crate::services::register::parse_meta;
use crate::services::{host_and_port, node_address, port};
use crate::{output, status};
use clap::Args;
use program::{Event, Program, Signals};
use registration::Registration;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Runs a program, and keeps it registered meanwhile.
#[derive(Args)]
#[command(
    long_about = "Runs a program, and keeps it registered with the agent meanwhile. The program gets the variables HOST, \
                  PORT and PORT0, and is served once its checks pass. Without a flag for a check, its port must accept \
                  connections. At SIGTERM or SIGINT the instance is drained before the program gets the signal. The \
                  command ends with the program, and has its exit status.",
    after_help = "Examples:\n  $ rutter run -name=web -port=0 -check-http=/health -- printenv HOST PORT"
)]
pub struct Run {
    /// Name of the service
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Port on which the program listens; 0 picks a free one
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Fixed port of the service at proxies; 0 lets the cluster assign one
    #[arg(long, value_name = "PORT", requires = "port")]
    service_port: Option<u16>,
    /// Address of the instance; default: that of the agent's node
    #[arg(long, value_name = "ADDRESS")]
    address: Option<String>,
    /// Id of the instance; default: made of its name, address and port
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Tag; may be repeated
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Metadata; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    #[command(flatten)]
    checks: CheckFlags,
    /// Serve the program as long as it runs, for example if it uses only UDP
    #[arg(long, conflicts_with_all = ["check_http", "check_tcp", "check_grpc"])]
    no_check: bool,
    /// Shortest time of the draining, in which proxies on other nodes learn of it
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = status::duration)]
    drain_delay: Duration,
    /// Longest time that the draining waits for connections and for the TTL of DNS
    #[arg(long, value_name = "DURATION", default_value = "8s", value_parser = status::duration)]
    drain_timeout: Duration,
    #[command(flatten)]
    client: ClientFlags,
    /// The program with its arguments
    #[arg(value_name = "COMMAND", required = true, num_args = 1.., allow_hyphen_values = true)]
    command: Vec<OsString>,
}

impl Run {
    /// Registers the program, runs it to its end, and deregisters it.
    pub async fn run(mut self) -> Outcome {
        let client = self.client.client()?.without_notice();
        let host = match &self.address {
            Some(address) => address.clone(),
            None => node_address(&client, &self.name).await?,
        };

        if let Some(port) = self.port {
            self.port = Some(free_port(&host, port)?);
            self.checks.check_tcp |= self.checks.is_empty() && !self.no_check;
        }
        let registration =
            Registration::new(&client, self.service()?, self.checks.definitions(&host, self.port)?);

        let reservation = match self.service_port {
            Some(number) => Some(port::reserve(&client, &self.name, number).await?),
            None => None,
        };

        // From here on, no signal ends this process before it has deregistered.
        let signals =
            Signals::listen().map_err(|error| format!("Cannot listen for signals: {error}"))?;

        // Registering comes first, so that a missing permission starts nothing.
        if let Err(error) = registration.begin().await {
            port::cancel(&client, &self.name, reservation).await;
            return Err(format!(
                "Error registering {}: {error}; the program was not started",
                self.name
            )
            .into());
        }

        if let (Some(0), Some(reservation)) = (self.service_port, &reservation) {
            warn(&format!("{} has the service port {}", self.name, reservation.port));
        }

        let outcome = match Program::start(self.command(&host), signals) {
            Ok(program) => self.accompany(program, &registration).await,
            Err(failure) => {
                port::cancel(&client, &self.name, reservation).await;
                Err(failure)
            }
        };

        if let Err(error) = registration.end().await {
            warn(&format!("the instance is not deregistered, and will expire: {error}"));
        }
        outcome
    }

    /// The definition of the service, without its checks.
    fn service(&self) -> Result<Value, String> {
        // A program that is started again at the same place replaces its earlier instance.
        let place = match (&self.address, self.port) {
            (Some(address), Some(port)) => format!("{address}-{port}"),
            (None, Some(port)) => port.to_string(),
            (_, None) => uuid::Uuid::new_v4().to_string(),
        };

        Ok(json!({
            "ID": self.id.clone().unwrap_or_else(|| format!("{}-{place}", self.name)),
            "Name": self.name,
            "Address": self.address.as_deref().unwrap_or_default(),
            "Port": self.port.unwrap_or_default(),
            "Tags": self.tag,
            "Meta": parse_meta(&self.meta)?,
        }))
    }

    fn command(&self, host: &str) -> Command {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).env("HOST", host);

        if let Some(port) = self.port {
            command.env("PORT", port.to_string()).env("PORT0", port.to_string());
        }
        command
    }

    /// Keeps the program registered until it ends or must stop. Returns its exit status.
    async fn accompany(&self, mut program: Program, registration: &Registration<'_>) -> Outcome {
        let mut event = tokio::select! {
            event = program.next_event() => event,
            never = registration.keep_alive() => match never {},
        };

        if let Event::StopRequested(_) = event {
            tokio::select! {
                () = self.drain(registration) => {}
                // A second signal cuts the draining short.
                next = program.next_event() => event = next,
            }
        }

        loop {
            match event {
                Event::StopRequested(signal) => program.send(signal),
                Event::Ended(0) => return Ok(()),
                Event::Ended(code) => return Err(CommandFailure::silent(code)),
            }
            event = program.next_event().await;
        }
    }

    async fn drain(&self, registration: &Registration<'_>) {
        let (drained, ()) = tokio::join!(
            timeout(self.drain_timeout, registration.drain()),
            sleep(self.drain_delay)
        );

        match drained {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn(&format!("the instance cannot be drained: {error}")),
            Err(_) => warn("the instance may still be in use; -drain-timeout gives it more time"),
        }
    }
}

/// Checks that nothing listens at a port, or picks one for 0. Another program's port would pass our program's checks.
fn free_port(host: &str, port: u16) -> Result<u16, String> {
    if port == 0 {
        let picked = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))
            .and_then(|listener| listener.local_addr());
        return picked
            .map(|address| address.port())
            .map_err(|error| format!("No port is free: {error}"));
    }

    match TcpListener::bind((host, port)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(format!(
            "{} is in use, so the program was not started; -port=0 picks a free port",
            host_and_port(host, port)
        )),
        // The program may have more privileges than we have, or be reached through NAT.
        _ => Ok(port),
    }
}

/// Prints a line that can be told from the program's own.
fn warn(text: &str) {
    output::eprint(&format!("rutter run: {text}"));
}
