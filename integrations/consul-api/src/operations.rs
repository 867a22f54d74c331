//! Operations on the agent: join, force-leave, leave, reload, tokens.
//!
//! Source: Consul, "Agent HTTP API"; recorded answers, with the texts of Go's dialer and resolver.

use super::error::format_errors;
use super::json::{FieldPath, members};
use super::majority;
use super::permissions::must_write_agent;
use catalog::Command;
use catalog::acl::Change;
use http::{HeaderName, HeaderValue};
use model::Tenant;
use model::Text;
use model::acl::Kind;
use rutter_core::{LEAVE_LIMIT, MembershipError, ReadError};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// The longest time to connect to an address, as in Consul's gossip.
const DIAL_LIMIT: Duration = Duration::from_secs(10);
/// The most addresses that are tried for a name.
const MAX_ADDRESSES: usize = 8;

/// `PUT join/:address`: an IP address or a host name, with or without a port.
pub async fn join(call: Call) -> Result<Answer, Problem> {
    must_write_agent(&call)?;
    let is_wan = call.query.given("wan").is_some();
    let joined = tokio::select! {
        joined = join_any(&call, is_wan) => joined,
        () = call.ending.cancelled() => return Err(ReadError::Stopped.into()),
    };
    match joined {
        Ok(()) => Ok(Answer::empty()),
        Err(errors) => Err(Problem::Invalid(format_errors(&errors))),
    }
}

async fn join_any(call: &Call, is_wan: bool) -> Result<(), Vec<String>> {
    let is = &call.context.identity;
    let (own_port, default_port) = match is_wan {
        true => (is.serf_wan_port, is.wan_join_port),
        false => (is.serf_lan_port, is.join_port),
    };
    let address = call.name();
    let (host, port) = host_and_port(&address);
    // A node has always joined itself.
    let is_own =
        |at: &SocketAddr| at.ip() == is.address && port.is_none_or(|port| port == own_port);
    let addresses = resolve(host, port.unwrap_or(default_port)).await;
    let addresses = addresses
        .map_err(|why| vec![format!("Failed to resolve {address}: lookup {host}: {why}")])?;
    let mut joined = false;
    let mut errors = Vec::new();
    // A name may have the addresses of all members, this node's among them.
    for at in addresses {
        let outcome = if is_own(&at) { Ok(()) } else { join_one(call, at, is_wan).await };
        match outcome {
            Ok(()) => joined = true,
            Err(why) => errors.push(format!("Failed to join {at}: {why}")),
        }
    }
    if joined { Ok(()) } else { Err(errors) }
}

async fn join_one(call: &Call, at: SocketAddr, is_wan: bool) -> Result<(), String> {
    dial(at).await?;
    match &call.context.membership {
        _ if is_wan && let Some(wan) = call.context.datacenters.wan() => {
            wan.join(at).await.map_err(|error| error.to_string())
        }
        _ if is_wan => Err("this agent is always alone and cannot join others".to_owned()),
        Some(membership) => membership.join(at).await.map_err(|error| error.to_string()),
        None => Err("this agent is always alone and cannot join others".to_owned()),
    }
}

/// Splits an address into host and port. An IPv6 address with a port is in brackets.
fn host_and_port(address: &str) -> (&str, Option<u16>) {
    if address.parse::<IpAddr>().is_ok() {
        return (address, None);
    }
    let parts = address.rsplit_once(':');
    let parts = parts.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = parts.unwrap_or((address, None));
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    (bare.unwrap_or(host), port)
}

async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, &'static str> {
    let found = match host {
        "" => return Err("no such host"),
        host => timeout(DIAL_LIMIT, lookup_host((host, port))).await,
    };
    match found {
        Ok(Ok(addresses)) => Ok(addresses.take(MAX_ADDRESSES).collect()),
        Ok(Err(_)) => Err("no such host"),
        Err(_) => Err("i/o timeout"),
    }
}

/// Connects to an address, to report an error in Go's words.
async fn dial(at: SocketAddr) -> Result<(), String> {
    let why = match timeout(DIAL_LIMIT, TcpStream::connect(at)).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => match error.kind() {
            io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
            io::ErrorKind::HostUnreachable => "connect: no route to host".to_owned(),
            io::ErrorKind::NetworkUnreachable => "connect: network is unreachable".to_owned(),
            io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
            _ => format!("connect: {error}"),
        },
        Err(_) => "i/o timeout".to_owned(),
    };
    Err(format!("dial tcp {at}: {why}"))
}

/// `PUT force-leave/:node`: a failed member becomes one that has left.
pub async fn force_leave(call: Call) -> Result<Answer, Problem> {
    let may = call.authorizer().operator_write();
    Problem::unless(may, "operator:write", "")?;
    let is = &call.context.identity;
    let name = call.name();
    let wan = call.context.datacenters.wan();
    let left = match &call.context.membership {
        _ if call.query.has("wan")
            && wan.is_some_and(|wan| wan.force_leave(&name, call.query.has("prune"))) =>
        {
            Ok(())
        }
        Some(membership) if !call.query.has("wan") => {
            majority::may_force_leave(&call.context, &name)?;
            // A server is in both pools.
            wan.inspect(|wan| {
                _ = wan.force_leave(&format!("{name}.{}", is.datacenter), call.query.has("prune"))
            });
            let left = membership.force_leave(name.clone(), call.query.has("prune")).await;
            free_name(&call, &name).await;
            left
        }
        _ => {
            let own = match call.query.has("wan") {
                true => format!("{}.{}", is.node_name, is.datacenter),
                false => is.node_name.to_string(),
            };
            // This node is alive, so nothing changes.
            if name == own { Ok(()) } else { Err(MembershipError::NotFound(name.clone())) }
        }
    };
    match left {
        Ok(()) => Ok(Answer::empty()),
        Err(MembershipError::NotFound(_)) => {
            Err(Problem::Invalid(format!("agent: No node found with name '{name}'")))
        }
        Err(error) => Err(error.into()),
    }
}

/// `PUT leave`: this node leaves the cluster, and the process stops after the response.
pub async fn leave(call: Call) -> Result<Answer, Problem> {
    must_write_agent(&call)?;
    majority::may_leave(&call).await?;

    depart(&call).await;
    Ok(Answer::empty())
}

/// Makes this node leave the cluster, and stops the process after the response. The caller has authorized that.
pub async fn depart(call: &Call) {
    let membership = call.context.membership.clone();
    let lifecycle = Arc::clone(&call.context.lifecycle);
    // A task of its own goes on if the client disconnects.
    let leaving = tokio::spawn(async move {
        if let Some(membership) = membership {
            // The process stops in any case; the others then see this node as failed.
            let _ = timeout(LEAVE_LIMIT, membership.leave()).await;
        }
        lifecycle.leave();
    });
    // It fails only if the task panicked, which is logged.
    let _ = leaving.await;
}

/// The most bytes of warnings about a reload. By default, nginx refuses a response with more than 4 KiB of headers.
const MAX_WARNING_BYTES: usize = 3000;

const WARNING: HeaderName = HeaderName::from_static("x-rutter-warning");

/// `PUT reload`. Consul's clients expect no body, so headers say what was not applied.
pub async fn reload(call: Call) -> Result<Answer, Problem> {
    must_write_agent(&call)?;
    let reloaded = call.context.lifecycle.reload().await;
    let reloaded = reloaded.map_err(|error| Problem::Invalid(error.to_string()))?;

    let mut answer = Answer::empty();
    let mut bytes = 0;
    for warning in reloaded.warnings {
        bytes += "x-rutter-warning: ".len() + warning.len();
        if bytes > MAX_WARNING_BYTES {
            let rest = HeaderValue::from_static("the agent's log has further warnings");
            return Ok(answer.with(WARNING, rest));
        }

        let line = HeaderValue::try_from(warning.replace(char::is_control, " "));
        answer = answer.with(WARNING, line.expect("only control characters are invalid"));
    }
    Ok(answer)
}

/// `PUT token/:type`: replaces one of the agent's tokens.
pub async fn token(mut call: Call) -> Result<Answer, Problem> {
    if !call.authorizer().is_enforced() {
        return Err(Problem::Disabled("ACL"));
    }
    must_write_agent(&call)?;
    let name = call.name();
    let body = call.json().await?;
    let path = FieldPath::root("");
    let mut secret = Text::default();
    members(&body, "api.AgentToken", true, &mut |key, value| match key {
        "token" => path.text("Token", value, &mut secret).map(|()| true),
        _ => Ok(false),
    })?;
    let unknown = || Problem::Absent(format!("Token {} is unknown", gocompat::quote(&name)));
    let of = rutter_core::TokenUse::named(&name).ok_or_else(unknown)?;
    if of != rutter_core::TokenUse::Recovery && of != rutter_core::TokenUse::Replication {
        rutter_core::introduce(&*call.here().reader, &catalog::Token::new(&secret)).await;
    }
    let set = call.context.lifecycle.set_token(of, model::acl::Secret(secret)).await;
    set.map(|()| Answer::empty())
        .map_err(|why| Problem::Invalid(format!("{why}; the token is unchanged")))
}

/// For `force-leave`: lets another machine get certificates for a name. Without a leader, it stays taken.
async fn free_name(call: &Call, node: &str) {
    let reader = &call.here().reader;
    rutter_core::await_election(&**reader).await;

    let commands = vec![Command::Acl(Change::Remove(Kind::Enrolment.key(node)).into())];
    let view = reader.view();
    // An agent has no enrolments, and has the authority only if it has a certificate of it.
    let may_exist = match call.context.identity.server {
        true => view.acl(Tenant::DEFAULT).enrolment(node).is_some(),
        false => view.authority().is_ok_and(|it| it.is_some()),
    };
    if may_exist
        && reader.contact().has_leader
        && let Err(error) = call.write(call.here(), &call.authorizer(), commands, "").await
    {
        tracing::warn!(
            node,
            ?error,
            "name not freed; repeat force-leave before another machine takes it"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_have_a_port() {
        for (address, host, port) in [
            ("10.0.0.1", "10.0.0.1", None),
            ("10.0.0.1:7", "10.0.0.1", Some(7)),
            ("::1", "::1", None),
            ("[::1]:7", "::1", Some(7)),
            ("[::1]", "::1", None),
            ("n2.example", "n2.example", None),
            ("n2.example:7", "n2.example", Some(7)),
            ("n2:port", "n2:port", None),
            ("", "", None),
        ] {
            assert_eq!(host_and_port(address), (host, port), "{address}");
        }
    }
}
