//! The parameters of a request.

use super::quoting::{path_segment, url_word};
use consul_api::params;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::net::IpAddr;

/// A protocol that serves the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// DNS.
    Dns,
    /// HTTP.
    Http,
}

/// The parameters.
#[derive(Debug)]
pub struct Options {
    /// The name in the path, or `service`, which has no other meaning.
    pub name: String,
    /// `node`: only instances on this node.
    pub node: Option<String>,
    /// `tag`.
    pub tag: Option<String>,
    /// `passing`: only healthy instances.
    pub passing: bool,
    /// `edns`: the response size that the DNS query advertises; `None` without EDNS.
    pub edns: Option<u16>,
    /// `tcp`.
    pub tcp: bool,
    /// `from`: the address of the DNS client.
    pub from: Option<IpAddr>,
    only: Option<Protocol>,
    qtype: Option<(&'static str, u16)>,
}

/// The default of `dig`.
const DEFAULT_EDNS_SIZE: u16 = 1232;

const TYPES: [(&str, u16); 9] = [
    ("A", 1),
    ("NS", 2),
    ("CNAME", 5),
    ("SOA", 6),
    ("PTR", 12),
    ("TXT", 16),
    ("AAAA", 28),
    ("SRV", 33),
    ("ANY", 255),
];

impl Options {
    /// Parses the parameters.
    pub fn of(call: &Call) -> Result<Options, Problem> {
        let query = &call.query;
        let has_dns = call.context.names.is_some();
        let only = match query.given("as") {
            None if !has_dns => Some(Protocol::Http),
            None => None,
            Some("dns") if !has_dns => {
                return Err(Problem::bad("Invalid as: this agent does not serve DNS"));
            }
            Some("dns") => Some(Protocol::Dns),
            Some("http") => Some(Protocol::Http),
            Some(_) => return Err(Problem::bad("Invalid as: dns or http")),
        };
        let qtype = match query.given("type") {
            None => None,
            Some(name) => {
                let mut known = TYPES.iter().filter(|(known, _)| known.eq_ignore_ascii_case(name));
                let found = known.next().ok_or_else(|| {
                    let names = TYPES.map(|(known, _)| known).join(", ");
                    Problem::bad(format!("Invalid type: one of {names}"))
                })?;
                Some(*found)
            }
        };
        let edns = match query.given("edns") {
            None => Some(DEFAULT_EDNS_SIZE),
            Some(size) => match size.parse() {
                Ok(0) => None,
                Ok(size) => Some(size),
                Err(_) => return Err(Problem::bad("Invalid edns: a number of bytes")),
            },
        };
        let from = query.given("from").map(str::parse).transpose();
        let from = from.map_err(|_| Problem::bad("Invalid from: an IP address"))?;
        let tag = query.given("tag");
        if query.all("tag").any(|other| Some(other) != tag && !other.is_empty()) {
            return Err(Problem::bad("Invalid tag: one at a time"));
        }
        Ok(Options {
            name: query
                .given("service")
                .map_or_else(|| call.required_name("name"), |name| Ok(name.to_owned()))?,
            node: query.given("node").map(str::to_owned),
            tag: tag.map(str::to_owned),
            passing: params::passing(query)?,
            edns,
            tcp: query.has("tcp"),
            from,
            only,
            qtype,
        })
    }

    /// Whether this protocol is explained.
    pub fn includes(&self, protocol: Protocol) -> bool {
        self.only.is_none_or(|only| only == protocol)
    }

    /// The record type of the DNS query, by name and number.
    pub fn qtype(&self, default_type: &'static str) -> (&'static str, u16) {
        let known = TYPES.iter().find(|(known, _)| *known == default_type);
        self.qtype.or(known.copied()).unwrap_or(("ANY", 255))
    }

    /// The HTTP request that is explained; `None` if the name cannot be used in a path.
    pub fn request(&self, service: &str, tag: Option<&str>) -> Option<String> {
        let passing = self.passing.then(|| "passing".to_owned());
        let tag = tag.map(|tag| format!("tag={}", url_word(tag)));
        let query: Vec<String> = passing.into_iter().chain(tag).collect();
        let mark = if query.is_empty() { "" } else { "?" };
        let service = path_segment(service)?;
        Some(format!("GET /v1/health/service/{service}{mark}{}", query.join("&")))
    }
}
