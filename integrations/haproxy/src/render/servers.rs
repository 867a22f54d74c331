//! The servers of a backend.
//!
//! A template can write any lines for a task. If they are one server with an IP address, beside lines that are the same
//! for all tasks, the servers change at run time. Otherwise they are a part of the backend's text.

use super::inherited::Inherited;
use super::port::{Port, spaced};
use crate::configuration::{Backend, ServerLine, weight_in};
use crate::settings::Runtime;
use catalog::InstanceKey;
use marathon_lb::Dialect;
use marathon_lb::app::Condition;
use marathon_lb::route::Server;
use marathon_lb::templates::{Placeholder, Value, Values, lines, quote, section};
use model::{Folded, Tenant};
use sha1::{Digest, Sha1};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The template of a server's line.
const SERVER: &str = "BACKEND_SERVER_OPTIONS";

/// The fewest servers that a backend with spare ones has, spare ones included.
const LEAST_SLOTS: usize = 8;

/// The options with which a server's state is not ours to set, or its place in the file matters.
const STATIC_OPTIONS: [&str; 4] = ["agent-check", "backup", "disabled", "track"];

/// What the servers of a backend have in common.
struct Servers<'a> {
    port: &'a Port<'a>,
    values: &'a Values<'a>,
    has_cookies: bool,
    needs_ids: bool,
    /// Whether the line of a server has its own template.
    is_custom: bool,
    /// The words of the health check, unless it goes to another port.
    check: String,
}

/// The backend whose directives are in `text`. Adds the lines to it that cannot change at run time.
pub fn backend(
    port: &Port<'_>,
    values: &Values<'_>,
    has_cookies: bool,
    text: &mut String,
) -> Result<Backend, String> {
    let planned = &port.backend;
    let head = port.templates.replacement("HEAD").unwrap_or_default();
    let check = check_words(port, values, None)?;
    let is_custom = port.is_custom(SERVER) || check.contains('\n');
    let mut servers =
        Servers { port, values, has_cookies: false, needs_ids: false, is_custom, check };
    let common = servers.common()?;
    let (lines, mut server_words, are_alike) = common.clone().unwrap_or_default();
    let inherited = Inherited::read(head, &[text, lines.as_str()].concat());
    let has = |option: &str| {
        inherited
            .words
            .iter()
            .map(String::as_str)
            .chain(server_words.split(' '))
            .any(|it| it == option)
    };
    let is_static = common.is_none() || inherited.is_static || STATIC_OPTIONS.into_iter().any(has);
    let has_slots = port.options.runtime == Runtime::Slots && are_alike && !is_static;
    servers.has_cookies = has_cookies;
    servers.needs_ids = inherited.needs_ids() && !has_slots && !has("id");
    let mut tasks = if is_static {
        servers.write_all(text)?
    } else {
        text.push_str(&lines);
        servers.lines()?
    };
    if has_slots && !has("weight") && inherited.servers.is_empty() {
        let unweighted =
            tasks.iter_mut().map(|it| &mut it.words).filter(|it| weight_in(it).is_none());
        for words in unweighted.chain([&mut server_words]) {
            words.push_str(if words.is_empty() { "weight 100" } else { " weight 100" });
        }
    }
    // With the used ones it is a power of two, so that few reloads suffice for growth.
    let slots = (tasks.len() + 1).next_power_of_two().max(LEAST_SLOTS) - tasks.len();
    Ok(Backend {
        app: planned.unit.clone(),
        accepts_servers: inherited.accepts_servers(),
        server_words,
        default_words: inherited.words.join(" "),
        is_static,
        name: inherited.name,
        own_servers: inherited.servers,
        slots: if has_slots { slots } else { 0 },
        servers: tasks,
        is_lane: planned.labels.is_none(),
        is_idle: planned.is_idle,
        is_protected: planned.is_protected,
        cookie_scope: planned.cookie_scope.map(str::to_owned),
        may_stay: planned.may_stay.cloned(),
    })
}

impl Servers<'_> {
    /// The other lines and the words of any server, and whether all have the same words. `None` if servers cannot change at
    /// run time. Two invented tasks show what depends on the task.
    fn common(&self) -> Result<Option<(String, String, bool)>, String> {
        let is_by_index = self.port.backend.labels.is_some_and(|it| it.check_index.is_some());
        let example = |number: u8| {
            let other = self.other_check_port();
            self.line(&Server {
                name: format!("slot{number}"),
                address: SocketAddr::from(([127, 0, 0, number], number.into())),
                check_port: other.map(|fixed| if is_by_index { number.into() } else { fixed }),
                host: format!("host{number}").into(),
                instance: InstanceKey {
                    tenant: Tenant::DEFAULT,
                    node: Folded::new(""),
                    id: Folded::new(""),
                },
                condition: Condition::Ready,
                weight: None,
            })
        };
        let Some(((one, lines), (other, other_lines))) = example(1)?.zip(example(2)?) else {
            return Ok(None);
        };
        let are_alike = one.words == other.words;
        Ok((lines == other_lines && one.address != other.address)
            .then_some((lines, one.words, are_alike)))
    }

    /// A port at which a task is checked instead of its own, if there is one.
    fn other_check_port(&self) -> Option<u16> {
        let route = self.port.backend.labels?;
        if !route.is_vacant {
            return route.servers.iter().find_map(|server| server.check_port);
        }

        // The backend must stay as it was with its tasks. The number of a port by index does not matter here.
        let check = route.check.as_ref()?;
        match route.check_index {
            Some(other) => (other != route.index).then_some(1),
            None => check.port,
        }
    }

    /// The servers of all tasks.
    fn lines(&self) -> Result<Vec<ServerLine>, String> {
        let unusable = || format!("{}: it gives a task no address", self.port.origin(SERVER));
        let tasks = self.port.backend.servers.iter();
        let mut all: Vec<ServerLine> = tasks
            .map(|it| Ok(self.line(it)?.ok_or_else(unusable)?.0))
            .collect::<Result<_, String>>()?;
        if self.is_custom && self.port.options.runtime == Runtime::Slots {
            // Spare servers are known by their addresses.
            all.sort_by_key(|it| (it.address, it.condition));
            all.dedup_by_key(|it| it.address);
        }
        Ok(all)
    }

    /// The server of a task, with the other lines of its template; `None` unless there is one, with an IP address.
    fn line(&self, server: &Server) -> Result<Option<(ServerLine, String)>, String> {
        let mut line = bare(server);
        let mut others = String::new();
        if self.is_custom {
            let text = self.text(server)?;
            let is_ordered = text.lines().any(|it| section(it).is_some())
                || lines::has(&text, &[".if", "default-server"]);
            if is_ordered || text.contains('$') {
                return Ok(None);
            }
            let [found] = &Vec::from_iter(lines::arguments(&text, "server"))[..] else {
                return Ok(None);
            };
            let words = quote::words(found).unwrap_or_default();
            let [name, address, words @ ..] = &words[..] else { return Ok(None) };
            let of_host = || {
                Some(SocketAddr::new(
                    server.address.ip(),
                    address.strip_prefix(&*server.host)?.strip_prefix(':')?.parse().ok()?,
                ))
            };
            let Some(address) = address.parse().ok().or_else(of_host) else { return Ok(None) };
            line = ServerLine {
                name: unique(name, server),
                address,
                words: quote::join(words.iter().map(String::as_str)),
                ..line
            };
            others.extend(
                lines::directives(&text)
                    .filter(|it| it.0 != "server")
                    .map(|(name, rest)| format!("  {name} {rest}\n")),
            );
        } else {
            line.words = (self.cookie(server) + &self.check(server)?).trim_start().to_owned();
        }
        if let Some(weight) = server.weight {
            line.words = format!("{} weight {weight}", line.words).trim_start().to_owned();
        }
        if self.needs_ids {
            line.words = format!("id {}{}", server_id(&server.name), spaced(&line.words));
        }
        Ok(Some((line, others)))
    }

    /// Writes the lines of all tasks, each only once.
    fn write_all(&self, out: &mut String) -> Result<Vec<ServerLine>, String> {
        let mut tasks =
            Vec::from_iter(self.port.backend.servers.iter().filter(|it| it.condition.is_listed()));
        tasks.sort_by_key(|it| it.condition);
        let mut written = BTreeSet::new();
        let mut names = BTreeSet::new();
        let mut servers = Vec::new();
        for task in tasks {
            let text = self.text(task)?;
            for (directive, rest) in lines::directives(&text) {
                let (first, rest) = lines::first_word(rest);
                let is_new = written.insert([directive, first, rest].join(" "))
                    || directive.starts_with('.');
                // Since version 2.1, HAProxy rejects two servers of one name.
                let is_taken = directive == "server" && is_new && !names.insert(first.to_owned());
                let name = if is_taken { unique(first, task) } else { first.to_owned() };
                let state = if directive == "server" && task.condition == Condition::Draining {
                    " disabled"
                } else {
                    ""
                };
                let weight = match task.weight {
                    Some(weight) if directive == "server" => format!(" weight {weight}"),
                    _ => String::new(),
                };
                out.extend(is_new.then(|| {
                    format!("  {directive}{}{}{weight}{state}\n", spaced(&name), spaced(rest))
                }));
                servers.extend((directive == "server").then(|| ServerLine { name, ..bare(task) }));
            }
        }
        Ok(servers)
    }

    /// The lines of the template for a task.
    fn text(&self, server: &Server) -> Result<String, String> {
        use Placeholder::*;
        let ip = match server.address {
            SocketAddr::V4(address) => address.ip().to_string(),
            SocketAddr::V6(address) => format!("[{}]", address.ip()),
        };
        let cookie = self.cookie(server);
        let check = self.check(server)?;
        let (check, further) = check.split_once('\n').unwrap_or((&check, ""));
        let mut values = self.values.clone();
        values.set(Host, Value::Word(&server.host));
        values.set(HostIpv4, Value::Word(&ip));
        values.set(Port, Value::Number(u64::from(server.address.port())));
        values.set(ServerName, Value::Word(&server.name));
        values.set(ServerId, Value::Number(server_id(&server.name)));
        values.set(CookieOptions, Value::Text(&cookie));
        values.set(HealthCheckOptions, Value::Text(check));
        values.set(OtherOptions, Value::Text(""));
        let mut text = String::with_capacity(100);
        self.port.write(SERVER, &values, &mut text)?;
        Ok(text + further)
    }

    fn cookie(&self, server: &Server) -> String {
        match self.port.options.router.dialect {
            _ if !self.has_cookies => String::new(),
            Dialect::Sink => cookie(&server.name),
            Dialect::MarathonLb => format!(" check{}", cookie(&server.name)),
            Dialect::Servicerouter => format!(" check cookie {}", server.name),
        }
    }

    fn check(&self, server: &Server) -> Result<Cow<'_, str>, String> {
        Ok(match server.check_port {
            None => Cow::Borrowed(&self.check),
            port => Cow::Owned(check_words(self.port, self.values, port)?),
        })
    }
}

/// The server of a task, without options.
fn bare(server: &Server) -> ServerLine {
    let Server { name, address, condition, instance, .. } = server.clone();
    ServerLine { name, address, words: String::new(), condition, instance }
}

/// The name that a template gives a server, followed by ours if another task could have it too.
fn unique(name: &str, server: &Server) -> String {
    let has_host = name.contains(&*server.host) || name.contains(&server.address.ip().to_string());
    let is_unique = name.contains(&server.name)
        || has_host && name.contains(&server.address.port().to_string());
    let name =
        name.replace(|char: char| !char.is_ascii_alphanumeric() && !"-.:".contains(char), "_");
    if is_unique { name } else { format!("{name}_{}", server.name) }
}

/// The health check of a server: nothing, or words after a space.
fn check_words(
    port: &Port<'_>,
    values: &Values<'_>,
    check_port: Option<u16>,
) -> Result<String, String> {
    let Some(check) = &port.check else {
        // Without a check, clients would stay with a dead server for ever.
        let is_needed = port.backend.is_sticky
            && port.options.router.checks
            && !port.options.router.is_standalone();
        return Ok(if is_needed { " check".to_owned() } else { String::new() });
    };
    let http = "BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS";
    let tcp = "BACKEND_SERVER_TCP_HEALTHCHECK_OPTIONS";
    let name =
        if check.is_http() || port.backend.is_http && !port.is_custom(tcp) { http } else { tcp };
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

    // With HAProxy's defaults, a site would be down for two more intervals after its network has come back.
    if port.backend.labels.is_none() && !port.is_custom(name) {
        out = format!("{} downinter 1s rise 1", out.trim_end());
    }
    Ok(spaced(Vec::from_iter(out.lines().map(lines::without_comment)).join("\n").trim()))
}

fn cookie(name: &str) -> String {
    format!(" cookie {}", cookie_value(name))
}

/// The cookie of a server, from its name, so that it stays the same after a reload. `options` has HAProxy do the same.
pub fn cookie_value(name: &str) -> String {
    hex::encode(&Sha1::digest(name)[..5])
}

/// A number for templates with `id {serverId}`, from 1 to 2147483647.
fn server_id(name: &str) -> u64 {
    let digest = Sha1::digest(name);
    let number = digest[..4].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    (number >> 1).max(1)
}
