//! Looks up SRV records at this machine's name servers, for `retry_join`.
//!
//! `getaddrinfo` returns only addresses, so this module reads `resolv.conf` itself. It does not use the agent's recursors,
//! which are for the agent's clients.

use super::message::Query;
use super::recursor::RecursorFailure;
use super::transport;
use bytes::Bytes;
use dnswire::rtype;
use domain::base::iana::Rcode;
use domain::base::{Message, Name};
use domain::rdata::Srv;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

const PORT: u16 = 53;

/// How long one name server may take. Three silent servers still fit into the time of one attempt to join.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The name servers and search domains of a machine.
#[derive(Debug, PartialEq, Eq)]
pub struct SrvResolver {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
}

/// No name that was tried has SRV targets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .reasons.join("; "))]
pub struct NoTargets {
    /// One reason for each name.
    reasons: Vec<String>,
}

impl SrvResolver {
    /// Reads the text of a `resolv.conf`. Without a name server it uses the local one, as the C library does.
    pub fn new(resolv_conf: &str) -> SrvResolver {
        let net::ResolvConf { servers, search } = net::ResolvConf::parse(resolv_conf);

        let mut servers: Vec<_> = servers.into_iter().map(|ip| SocketAddr::new(ip, PORT)).collect();
        if servers.is_empty() {
            servers.push(SocketAddr::from((Ipv4Addr::LOCALHOST, PORT)));
        }
        SrvResolver { servers, search }
    }

    /// The targets of a name as `HOST:PORT`. Unless the name ends with a dot, the search domains are tried after it.
    ///
    /// The error is for the log, and gives the reason for each name that was tried.
    pub async fn targets(&self, name: &str) -> Result<Vec<String>, NoTargets> {
        let mut candidates = vec![name.to_owned()];
        if !name.ends_with('.') {
            candidates.extend(self.search.iter().map(|domain| format!("{name}.{domain}")));
        }

        let mut reasons = Vec::new();
        for candidate in candidates {
            match self.query_in_order(&candidate).await {
                Ok(targets) if targets.is_empty() => {
                    reasons.push(format!("{candidate} has no SRV record"));
                }
                Ok(targets) => return Ok(targets),
                Err(reason) => reasons.push(format!("{candidate}: {reason}")),
            }
        }
        Err(NoTargets { reasons })
    }

    /// Queries one name server after the other, until one knows whether the name has records.
    async fn query_in_order(&self, name: &str) -> Result<Vec<String>, String> {
        let name = Name::vec_from_str(name).map_err(|error| error.to_string())?;
        let query = Query::own(name.as_slice(), rtype::SRV);

        let mut reasons = Vec::new();
        for server in &self.servers {
            let received = tokio::time::timeout(TIMEOUT, exchange(*server, query.clone())).await;
            let reason = match received.unwrap_or(Err(RecursorFailure::Silent)) {
                Ok(response) => match response.header().rcode() {
                    Rcode::NOERROR | Rcode::NXDOMAIN => return Ok(targets_in(&response)),
                    code => code.to_string(),
                },
                Err(failure) => failure.to_string(),
            };
            reasons.push(format!("name server {server}: {reason}"));
        }
        Err(reasons.join(", "))
    }
}

/// Sends a query over UDP, and again over TCP if the response is truncated.
async fn exchange(server: SocketAddr, mut query: Query) -> Result<Message<Bytes>, RecursorFailure> {
    let parse = |bytes| Message::from_octets(bytes).map_err(|_| RecursorFailure::Malformed);

    let response = parse(transport::exchange(server, &query).await?)?;
    if !response.header().tc() {
        return Ok(response);
    }

    query.udp_size = None;
    parse(transport::exchange(server, &query).await?)
}

fn targets_in(response: &Message<Bytes>) -> Vec<String> {
    let Ok(answer) = response.answer() else { return Vec::new() };

    let mut targets = Vec::new();
    for record in answer.limit_to::<Srv<_>>().map_while(Result::ok) {
        let srv = record.data();

        // The root as a target says that the service is not offered (RFC 2782).
        if !srv.target().is_root() {
            targets.push(format!("{}:{}", srv.target(), srv.port()));
        }
    }
    targets
}
