//! The servers of a backend.

use super::port::{Port, spaced};
use crate::haproxy::configuration::{ServerLine, hex};
use crate::haproxy::route::BackendServer;
use crate::haproxy::settings::{Dialect, Runtime};
use crate::haproxy::templates::{Placeholder, Value, Values, quote};
use sha1::{Digest, Sha1};
use std::borrow::Cow;
use std::net::SocketAddr;

/// The template of a server's line.
const SERVER: &str = "BACKEND_SERVER_OPTIONS";
/// The fewest servers that a backend with spare ones has, spare ones included.
const LEAST_SLOTS: usize = 8;

/// What the servers of a backend have in common.
pub struct Servers<'a> {
    port: &'a Port<'a>,
    values: &'a Values<'a>,
    has_cookies: bool,
    /// Whether the line of a server has its own template.
    is_custom: bool,
    /// The words of the health check, unless it goes to another port.
    check: String,
}

impl<'a> Servers<'a> {
    /// Renders what is the same for all servers.
    pub fn new(
        port: &'a Port<'a>,
        values: &'a Values<'a>,
        has_cookies: bool,
    ) -> Result<Servers<'a>, String> {
        let is_custom = port.replaces(SERVER) || port.templates.replacement(SERVER).is_some();
        let check = check_words(port, values, None)?;
        Ok(Servers { port, values, has_cookies, is_custom, check })
    }

    /// The number of spare servers: with the used ones it is a power of two, so that few reloads suffice for growth.
    pub fn slots(&self) -> usize {
        let used = self.port.route.servers.len();
        match self.port.options.runtime {
            Runtime::Slots => (used + 1).next_power_of_two().max(LEAST_SLOTS) - used,
            Runtime::Dynamic | Runtime::None => 0,
        }
    }

    /// The words of any server: what differs between servers is left out or has a neutral value.
    pub fn common_words(&self) -> Result<String, String> {
        let port = self.port.route.servers.iter().find_map(|server| server.check_port).map(|_| 1);
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        self.words("slot", "slot", address, port, "")
    }

    /// The line of a server.
    pub fn line(&self, server: &BackendServer) -> Result<ServerLine, String> {
        let cookie = match self.port.options.dialect {
            _ if !self.has_cookies => String::new(),
            Dialect::Sink => cookie(&server.name),
            Dialect::MarathonLb => format!(" check{}", cookie(&server.name)),
            Dialect::Servicerouter => format!(" check cookie {}", server.name),
        };
        let BackendServer { name, host, address, check_port, .. } = server;
        Ok(ServerLine {
            name: name.clone(),
            address: *address,
            words: self.words(name, host, *address, *check_port, &cookie)?,
            condition: server.condition,
            instance: server.instance.clone(),
        })
    }

    /// The words after the address.
    fn words(
        &self,
        name: &str,
        host: &str,
        address: SocketAddr,
        check_port: Option<u16>,
        cookie: &str,
    ) -> Result<String, String> {
        let check = match check_port {
            None => Cow::Borrowed(&self.check),
            port => Cow::Owned(check_words(self.port, self.values, port)?),
        };
        let mut words = match self.is_custom {
            true => self.custom_words(name, host, address, cookie, &check)?,
            false => [cookie, &check].concat().trim_start().to_owned(),
        };
        if self.port.options.runtime == Runtime::Slots {
            words.push_str(if words.is_empty() { "weight 100" } else { " weight 100" });
        }
        Ok(words)
    }

    fn custom_words(
        &self,
        name: &str,
        host: &str,
        address: SocketAddr,
        cookie: &str,
        check: &str,
    ) -> Result<String, String> {
        use Placeholder::*;
        let ip = match address {
            SocketAddr::V4(address) => address.ip().to_string(),
            SocketAddr::V6(address) => format!("[{}]", address.ip()),
        };
        let mut values = self.values.clone();
        values.set(Host, Value::Word(host));
        values.set(HostIpv4, Value::Word(&ip));
        values.set(Port, Value::Number(u64::from(address.port())));
        values.set(ServerName, Value::Word(name));
        values.set(ServerId, Value::Number(server_id(name)));
        values.set(CookieOptions, Value::Text(cookie));
        values.set(HealthCheckOptions, Value::Text(check));
        values.set(OtherOptions, Value::Text(""));
        let mut line = String::with_capacity(100);
        self.port.write(SERVER, &values, &mut line)?;
        match quote::words(&line)?.as_slice() {
            [server, _, _, words @ ..] if server == "server" => {
                Ok(quote::join(words.iter().map(String::as_str)))
            }
            _ => Err(format!(
                "template HAPROXY_{SERVER}: it must begin with `server {{serverName}} {{host_ipv4}}:{{port}}`"
            )),
        }
    }
}

/// The health check of a server: nothing, or words after a space.
fn check_words(
    port: &Port<'_>,
    values: &Values<'_>,
    check_port: Option<u16>,
) -> Result<String, String> {
    let Some(check) = &port.check else {
        // Without a check, clients would stay with a dead server for ever.
        let is_needed =
            port.route.is_sticky && port.options.checks && !port.options.is_standalone();
        return Ok(if is_needed { " check".to_owned() } else { String::new() });
    };
    let name = match port.route.is_http {
        true => "BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS",
        false => "BACKEND_SERVER_TCP_HEALTHCHECK_OPTIONS",
    };
    let mut out = String::with_capacity(40);
    if let Some(other) = check_port {
        let options = format!(" port {other}{}", check.encryption());
        let mut values = values.clone();
        values.set(Placeholder::HealthCheckPort, Value::Number(u64::from(other)));
        values.set(Placeholder::HealthCheckPortOptions, Value::Text(&options));
        port.write(name, &values, &mut out)?;
    } else {
        port.write(name, values, &mut out)?;
    }
    Ok(spaced(out.trim()))
}

/// The cookie of a server, from its name, so that it stays the same after a reload.
fn cookie(name: &str) -> String {
    format!(" cookie {}", hex(&Sha1::digest(name)[..5]))
}

/// A number for templates with `id {serverId}`, from 1 to 2147483647.
fn server_id(name: &str) -> u64 {
    let digest = Sha1::digest(name);
    let number = digest[..4].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    (number >> 1).max(1)
}
