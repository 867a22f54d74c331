//! Decides whether the program may start. The registry gets a few seconds to refuse it.

use super::registration::Registration;
use super::service_port::ServicePort;
use super::trouble::{is_refusal, no_response};
use super::{Run, launch, warn};
use crate::services::host_and_port;
use client::{ClientError, KnownCause};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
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

    let host = match before(deadline, registration.host()).await {
        Ok(host) => host,
        Err(error) => {
            ensure_tolerable(run, &error)?;
            ensure_port_is_free(ALL_ADDRESSES, run.port)?;

            report_delay(run, &error);
            let port = run.port.map(|port| format!(" and PORT is {port}")).unwrap_or_default();
            warn(&format!("the node's address is not known yet, so HOST is {ALL_ADDRESSES}{port}"));
            return Ok(ALL_ADDRESSES.to_owned());
        }
    };
    ensure_port_is_free(&host, run.port)?;

    if let Ok(verdict) = timeout_at(deadline, service_port.reserve_if_possible()).await {
        verdict?;
    }

    match before(deadline, registration.register()).await {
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

/// Picks the port for `-port=0`. A proxy will need `service_port`, even if it is free now.
pub fn pick_port(service_port: Option<u16>) -> Result<u16, String> {
    let failed = |error| format!("No port is free: {error}");
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();

    // The listener is still open, so a second pick differs.
    if Some(port) == service_port { pick_port(None) } else { Ok(port) }
}

async fn before<T>(
    deadline: Instant,
    requests: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    timeout_at(deadline, requests).await.unwrap_or_else(|_| Err(no_response(START_LIMIT)))
}

fn ensure_tolerable(run: &Run, error: &ClientError) -> Result<(), String> {
    let name = &run.name;

    let cause = match error {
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
    Err(format!("Error registering {name}: {cause}; the program was not started"))
}

fn token_advice(service: &str) -> String {
    format!(
        "create a token with `rutter acl token create -service-identity={service} -secret-only`, and pass it with \
         -token-file, -token or CONSUL_HTTP_TOKEN"
    )
}

fn report_delay(run: &Run, error: &ClientError) {
    warn(&format!(
        "{} is not registered yet; the program starts anyway, and is registered as soon as possible: {error}",
        run.name
    ));
}

/// Checks that nothing listens at the port, because another program would pass our program's checks.
fn ensure_port_is_free(host: &str, port: Option<u16>) -> Result<(), String> {
    let Some(port) = port else { return Ok(()) };

    match TcpListener::bind((host, port)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse && !launch::is_socket_activated() => {
            Err(format!(
                "{} is in use, so the program was not started; -port=0 picks a free port",
                host_and_port(host, port)
            ))
        }
        // The program may have more privileges than we have, or be reached through NAT.
        _ => Ok(()),
    }
}
