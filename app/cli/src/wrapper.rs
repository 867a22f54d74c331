//! `rutter run`: keeps a program registered while it runs.
//!
//! The wrapper must add no way to fail (decision 0072). `program` passes signals on, with the help of `signals`, `witness`
//! and `children`. `start`, `registration` and `service_port` talk to the agent. Every wait for the agent has a time limit
//! and runs beside the wait for signals.

mod children;
mod ending;
mod launch;
mod ports;
mod program;
mod registration;
mod service_port;
mod signals;
mod start;
pub mod trouble;
pub mod witness;

use crate::drain::wait::Waited;
use crate::failure::Outcome;
use crate::flags::ClientFlags;
use crate::progress::Wait;
use crate::services::check_flags::CheckFlags;
use crate::services::min_healthy::MinHealthyFlag;
use crate::services::port::ServicePortFlags;
use crate::services::register::parse_meta;
use crate::services::{require_address, warnings};
use crate::{output, status};
use catalog::ending::Ending;
use clap::Args;
use client::ClientError;
use os::wrapped::SignalNumber;
use ports::{Port, Ports};
use program::{Event, Exit, Program};
use registration::{DrainStart, Registration};
use serde_json::{Value, json};
use service_port::ServicePort;
use signals::Signals;
use std::ffi::OsString;
use std::io::Write;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};
use trouble::cause;

/// How long a drain waits in silence.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// What a drain waits for when nothing else holds it up.
const DELAY: &str = "-drain-delay has not passed";

/// How long a message waits for a full pipe before it is dropped. No signal is passed on meanwhile.
const MESSAGE_LIMIT: Duration = Duration::from_millis(500);

/// Runs a program, and keeps it registered meanwhile.
#[derive(Args)]
#[command(
    long_about = "Runs a program, and keeps it registered with the agent meanwhile. The program gets the variables HOST, \
                  PORT and PORT0, and is served once its checks pass. Named ports are also in PORT0, PORT1 and so on, \
                  and in PORT_NAME. Without a flag for a check, the first port must accept connections. \
                  At SIGTERM or SIGINT the instance is drained before the program gets the signal. The \
                  command ends with the program, and has its exit status. If the agent hangs or has no leader, the \
                  program starts anyway and is registered later.",
    after_help = "Examples:\n  $ rutter run -name=web -port=0 -check-http=/health -- printenv HOST PORT\n  $ rutter run -name=web -port=http -port=metrics=9100 -- printenv PORT_METRICS"
)]
pub struct Run {
    /// Name of the service
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Port on which the program listens; 0 or a name alone picks a free one; may be repeated with names
    #[arg(long = "port", value_name = "PORT|NAME[=PORT]", value_parser = Port::parse)]
    port_flags: Vec<Port>,
    #[arg(skip)]
    ports: Ports,
    #[command(flatten)]
    proxy: ServicePortFlags,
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
    minimum: MinHealthyFlag,
    #[command(flatten)]
    checks: CheckFlags,
    /// Serve the program as long as it runs, for example if it uses only UDP
    #[arg(long, conflicts_with_all = ["check_http", "check_tcp", "check_grpc"])]
    no_check: bool,
    /// Minimum duration of the drain, for proxies that rutter cannot ask, such as Traefik
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = status::duration)]
    drain_delay: Duration,
    /// Maximum time that the drain waits for connections and for the TTL of DNS
    #[arg(long, value_name = "DURATION", default_value = "8s", value_parser = status::duration)]
    drain_timeout: Duration,
    /// Signal that stops the program after the drain, such as QUIT; default: the signal that was received
    #[arg(long, value_name = "SIGNAL", value_parser = signals::parse_stop_signal)]
    stop_signal: Option<SignalNumber>,
    /// Time after which the processes that a stopped program leaves behind are killed
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = status::duration)]
    stop_timeout: Duration,
    /// Start the program even if no agent is running, and register it when the agent is there
    #[arg(long)]
    allow_missing_agent: bool,
    #[command(flatten)]
    client: ClientFlags,
    /// The program with its arguments
    #[arg(value_name = "COMMAND", required = true, num_args = 1.., allow_hyphen_values = true)]
    command: Vec<OsString>,
}

impl Run {
    /// Registers the program, runs it to its end, and deregisters it.
    pub async fn run(mut self) -> Outcome {
        let client = self.client.client()?.without_notice().keeping_connection();
        self.complete_flags()?;
        require_address(&client, &self.name, self.address.as_deref().unwrap_or_default())?;

        let registration = Registration::new(&self, &client, self.service()?);
        let service_port = ServicePort::new(&self, &client);

        // From here on, no signal ends this process before it has deregistered.
        let signals =
            Signals::listen().map_err(|error| format!("Cannot listen for signals: {error}"))?;

        let admission = tokio::select! {
            admission = start::admit(&self, &registration, &service_port) => admission,
            Ok(signal) = signals::cancellation() => {
                tokio::join!(deregister(&registration, None), service_port.cancel());
                return Exit::Signal(signal).outcome();
            }
        };
        let host = match admission {
            Ok(host) => host,
            Err(refusal) => {
                service_port.cancel().await;
                return Err(refusal.into());
            }
        };

        if let Some(endpoint) = registration.endpoint() {
            warn(&format!("starting {} on {endpoint}", self.name));
        }
        service_port.announce();

        let command = launch::command(&self.command, &host, &self.ports);
        let mut program = match Program::start(command, signals, self.stop_signal) {
            Ok(program) => program,
            Err(failure) => {
                let ending = ending::of_failed_start(failure.code);
                tokio::join!(deregister(&registration, Some(ending)), service_port.cancel());
                return Err(failure);
            }
        };

        // Most of the code that has run so far never runs again.
        os::trim_memory();
        os::release_program_pages();

        let exit = self.accompany(&mut program, &registration, &service_port).await;
        let ending = ending::of_exit(exit, program.is_planned(exit));
        tokio::join!(
            deregister(&registration, Some(ending)),
            program.clean_up(exit, self.stop_timeout)
        );
        program.finish(exit)
    }

    /// The default port, which the checks and the service port use.
    fn port(&self) -> Option<u16> {
        self.ports.numbers().next()
    }

    /// Fills in the ports and the default check, and finds the mistakes that need no agent to be found.
    fn complete_flags(&mut self) -> Result<(), String> {
        if self.name.is_empty() {
            return Err("-name must not be empty".to_owned());
        }
        if self.proxy.service_port.is_some() && self.port_flags.is_empty() {
            return Err("-service-port needs -port".to_owned());
        }
        if let Some(warning) = self.address.as_deref().and_then(warnings::of_address) {
            warn(&warning);
        }

        self.ports = Ports::assign(&self.port_flags, self.proxy.service_port)
            .map_err(|error| error.to_string())?;
        if self.port().is_some() && self.checks.is_empty() && !self.no_check {
            self.checks.check_tcp = true;
        }

        self.checks.definitions(start::ALL_ADDRESSES, self.port()).map(drop)
    }

    /// The definition of the service, without its checks.
    fn service(&self) -> Result<Value, String> {
        // A program that is started again at the same place replaces its earlier instance.
        let place = match (&self.address, self.port()) {
            (Some(address), Some(port)) => format!("{address}-{port}"),
            (None, Some(port)) => port.to_string(),
            (_, None) => uuid::Uuid::new_v4().to_string(),
        };

        let mut service = json!({
            "ID": self.id.clone().unwrap_or_else(|| format!("{}-{place}", self.name)),
            "Name": self.name,
            "Address": self.address.as_deref().unwrap_or_default(),
            "Port": self.port().unwrap_or_default(),
            "Tags": self.tag,
            "Meta": self.minimum.added_to(parse_meta(&self.meta)?),
        });

        let named_ports = self.ports.definitions();
        if !named_ports.is_empty() {
            service["Ports"] = named_ports.into();
        }
        Ok(service)
    }

    /// Keeps the program registered until it ends or must stop, and then waits for its end.
    async fn accompany(
        &self,
        program: &mut Program,
        registration: &Registration<'_>,
        service_port: &ServicePort<'_>,
    ) -> Exit {
        let event = tokio::select! {
            event = program.next_event() => event,
            never = registration.keep_alive(service_port) => match never {},
            never = service_port.keep_reserved() => match never {},
        };
        let first = match event {
            Event::Ended(exit) => return exit,
            Event::StopRequested(request) => request,
        };

        tokio::select! {
            () = self.drain(registration) => program.stop(first),
            event = program.next_event() => match event {
                Event::Ended(exit) => return exit,
                // A second signal cuts the draining short.
                Event::StopRequested(second) => match first.merge(second) {
                    Some(merged) => program.stop(merged),
                    None => {
                        program.stop(first);
                        program.stop(second);
                    }
                },
            },
        }

        loop {
            match program.next_event().await {
                Event::Ended(exit) => return exit,
                Event::StopRequested(request) => program.stop(request),
            }
        }
    }

    async fn drain(&self, registration: &Registration<'_>) {
        if !registration.may_exist() {
            return;
        }

        let wait = Wait::default();
        match announce_if_slow(self.leave_service(registration, &wait), &wait).await {
            Ok(Waited::Reached { warnings }) => warnings.iter().for_each(|text| warn(text)),
            Ok(Waited::Gone) => {}
            Ok(Waited::TimedOut { .. }) => warn(&format!(
                "the instance may still be in use ({}); -drain-timeout gives it more time",
                wait.obstacle()
            )),
            Err(error) => warn(&format!("the instance cannot be drained: {}", cause(&error))),
        }
    }

    /// Begins the drain, and waits for the instance's users and for `-drain-delay`.
    async fn leave_service(
        &self,
        registration: &Registration<'_>,
        wait: &Wait,
    ) -> Result<Waited, ClientError> {
        let began = Instant::now();
        let deadline = began + self.drain_timeout;
        let start = registration.begin_drain(self.drain_timeout).await;

        // Proxies can learn of the drain only from now on, so a slow agent must not use up their delay.
        let latest_end = deadline.max(began + self.drain_delay);
        let delay = sleep_until(latest_end.min(Instant::now() + self.drain_delay));

        let Ok(DrainStart::Draining(path)) = &start else {
            // Proxies may not have learnt of the successor, or of the failed check.
            wait.set_obstacle(DELAY.to_owned());
            delay.await;
            return start.map(|_superseded| Waited::Gone);
        };

        let unused = async {
            let waited =
                timeout_at(deadline, registration.until_unused(path, deadline, wait)).await;

            if matches!(waited, Ok(Ok(Waited::Reached { .. } | Waited::Gone))) {
                wait.set_obstacle(DELAY.to_owned());
            }
            waited.unwrap_or(Ok(Waited::TimedOut { obstacles: Vec::new() }))
        };

        tokio::select! {
            (waited, ()) = async { tokio::join!(unused, delay) } => waited,
            // If the heartbeat expired, proxies would take the instance for dead.
            never = registration.only_send_heartbeats() => match never {},
        }
    }
}

/// Says once what a drain waits for. [`Wait::announcing`] could block on a full pipe.
async fn announce_if_slow<T>(draining: impl Future<Output = T>, wait: &Wait) -> T {
    let mut draining = std::pin::pin!(draining);
    wait.set_obstacle("the agent has not responded".to_owned());

    if let Ok(result) = timeout_at(Instant::now() + QUIET_TIME, &mut draining).await {
        return result;
    }

    warn(&format!("still waiting for the drain: {}", wait.obstacle()));
    draining.await
}

async fn deregister(registration: &Registration<'_>, ending: Option<Ending>) {
    if let Err(error) = registration.end(ending).await {
        warn(&format!(
            "the deregistration is not confirmed; the instance will expire: {}",
            cause(&error)
        ));
    }
}

/// Prints a line that can be told from the program's own.
///
/// Unlike other commands, the wrapper goes on if its terminal or the reader of its log is gone.
fn warn(text: &str) {
    let line = format!("rutter run: {}\n", output::escaped(text));

    if os::wrapped::stderr_has_room(MESSAGE_LIMIT) {
        let _ = std::io::stderr().write_all(line.as_bytes());
    }
}
