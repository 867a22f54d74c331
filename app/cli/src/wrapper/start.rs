//! Decides whether the program may start. The registry gets a few seconds to refuse it.

use super::ports::Ports;
use super::registration::Registration;
use super::service_port::ServicePort;
use super::trouble::{cause, is_refusal, retrying};
use super::{Run, launch, warn};
use crate::services::host_and_port;
use client::{ClientError, KnownCause};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long all requests together may delay the start.
const START_LIMIT: Duration = Duration::from_secs(3);

/// Where the program listens if the agent cannot name its address. A wrong guess would fail its checks for good.
pub const ALL_ADDRESSES: &str = "0.0.0.0";

/// Registers the instance if that is possible now. Returns the program's `HOST`, or why the program must not start.
pub async fn admit(
    run: &Run,
    registration: &Registration<'_>,
    service_port: &ServicePort<'_>,
) -> Result<String, String> {
    let deadline = Instant::now() + START_LIMIT;

    let host = match retrying(START_LIMIT, async || registration.host().await).await {
        Ok(host) => host,
        Err(error) => {
            ensure_tolerable(run, &error)?;
            ensure_ports_are_free(ALL_ADDRESSES, &run.ports)?;

            report_delay(run, &error);
            let port = run.port().map(|port| format!(" and PORT is {port}")).unwrap_or_default();
            warn(&format!("the node's address is not known yet, so HOST is {ALL_ADDRESSES}{port}"));
            return Ok(ALL_ADDRESSES.to_owned());
        }
    };
    ensure_ports_are_free(&host, &run.ports)?;

    if let Ok(verdict) = timeout_at(deadline, service_port.reserve_if_possible()).await {
        verdict?;
    }

    let time_left = deadline.saturating_duration_since(Instant::now());
    match retrying(time_left, async || registration.register().await).await {
        Ok(()) => {
            let _ = timeout_at(deadline, registration.print_warnings(service_port)).await;
        }
        Err(error) => {
            ensure_tolerable(run, &error)?;
            report_delay(run, &error);
        }
    }
    Ok(host)
}

fn ensure_tolerable(run: &Run, error: &ClientError) -> Result<(), String> {
    let name = &run.name;

    let reason = match error {
        ClientError::Unreachable(_) if !run.allow_missing_agent => {
            format!("{error}; start the agent, or pass -allow-missing-agent")
        }
        _ if error.known_cause() == Some(KnownCause::LacksServiceWrite)
            && error.tells_how_to_grant() =>
        {
            error.to_string()
        }
        // The permission that the agent names would not be enough to register.
        _ if error.known_cause() == Some(KnownCause::LacksServiceRead) => format!(
            "Permission denied: you need a token with 'service:write' on {name:?}; {}",
            token_advice(name)
        ),
        _ if error.known_cause() == Some(KnownCause::LacksServiceWrite) => {
            format!("{error}; {}", token_advice(name))
        }
        _ if is_refusal(error) => error.to_string(),
        _ => return Ok(()),
    };
    Err(format!("cannot register {name}: {reason}; the program was not started"))
}

fn token_advice(service: &str) -> String {
    format!(
        "create a token with `rutter acl token create -service-identity={service} -secret-only`, and pass it with \
         -token-file, -token or CONSUL_HTTP_TOKEN"
    )
}

fn report_delay(run: &Run, error: &ClientError) {
    warn(&format!(
        "{} is not registered yet; the program starts anyway, and is registered as soon as possible: {}",
        run.name,
        cause(error)
    ));
}

/// Checks that nothing listens at the ports, because another program would pass our program's checks.
fn ensure_ports_are_free(host: &str, ports: &Ports) -> Result<(), String> {
    if launch::is_socket_activated() {
        return Ok(());
    }

    for port in ports.numbers() {
        // Other errors mean nothing: the program may have more privileges than we have, or be reached through NAT.
        if TcpListener::bind((host, port)).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
        {
            return Err(format!(
                "{} is in use, so the program was not started; -port=0 picks a free port",
                host_and_port(host, port)
            ));
        }
    }
    Ok(())
}
