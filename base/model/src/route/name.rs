//! The validated texts of a route. Parsing is the only way to make one, and each prints as a text that parses to itself.

use super::InvalidRoute;
use crate::Text;
use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

/// The longest host name, as in DNS.
pub const MAX_HOST: usize = 253;

/// The longest path.
pub const MAX_PATH: usize = 256;

/// The longest tag, group or name of a port.
pub const MAX_WORD: usize = 128;

/// The longest part of a host name between two dots, as in DNS.
const MAX_LABEL: usize = 63;

const WILDCARD: &str = "*.";

/// What a client asks for. Hosts sort before ports, and the routes of one host are adjacent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RouteName {
    /// The HTTP requests for a host whose path begins with these segments: `shop.example/api`.
    Host(Host, Path),
    /// The connections to a port: `:5432`.
    Port(NonZeroU16),
}

/// A host name in lower case and without a final dot, or a wildcard such as `*.shop.example`.
///
/// A wildcard stands for exactly one label, as in a certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host(Text);

/// Whole segments without a final slash, such as `/api/v1`; empty for the root. Case matters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Path(Text);

/// A tag of instances, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(Text);

/// The name of a group of load balancers. Case matters, as in the label `HAPROXY_GROUP`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group(Text);

/// The name of one of an instance's ports, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortName(Text);

macro_rules! texts {
    ($($type:ident),*) => {$(
        impl $type {
            /// The validated text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(&self.0)
            }
        }
    )*};
}

texts!(Host, Path, Tag, Group, PortName);

impl RouteName {
    /// The host, unless it is a port.
    pub fn host(&self) -> Option<&Host> {
        match self {
            RouteName::Host(host, _) => Some(host),
            RouteName::Port(_) => None,
        }
    }

    /// The path, unless it is a port.
    pub fn path(&self) -> Option<&Path> {
        match self {
            RouteName::Host(_, path) => Some(path),
            RouteName::Port(_) => None,
        }
    }

    /// The port, unless it is a host.
    pub fn port(&self) -> Option<NonZeroU16> {
        match self {
            RouteName::Host(..) => None,
            RouteName::Port(port) => Some(*port),
        }
    }

    /// Whether the other name is this one, or has a path below it.
    pub fn includes(&self, other: &RouteName) -> bool {
        match (self, other) {
            (RouteName::Host(host, path), RouteName::Host(other_host, other_path)) => {
                host == other_host && path.matches(other_path.as_str())
            }
            _ => self == other,
        }
    }

    /// The name with one segment less; `None` for a port, and for a host without a path.
    pub fn parent(&self) -> Option<RouteName> {
        let RouteName::Host(host, path) = self else { return None };
        let (parent, _) = path.as_str().rsplit_once('/')?;

        Some(RouteName::Host(host.clone(), Path(parent.into())))
    }

    /// The name without its path. This is what a service owns.
    pub fn root(&self) -> RouteName {
        match self {
            RouteName::Host(host, _) => RouteName::from(host.clone()),
            RouteName::Port(port) => RouteName::Port(*port),
        }
    }
}

impl From<Host> for RouteName {
    fn from(host: Host) -> RouteName {
        RouteName::Host(host, Path::default())
    }
}

impl fmt::Display for RouteName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RouteName::Host(host, path) => write!(out, "{host}{path}"),
            RouteName::Port(port) => write!(out, ":{port}"),
        }
    }
}

impl FromStr for RouteName {
    type Err = InvalidRoute;

    /// Parses `HOST`, `HOST/PATH` or `:PORT`, also as a pasted URL.
    fn from_str(given: &str) -> Result<RouteName, InvalidRoute> {
        let given = given.trim();
        if let Some(port) = given.strip_prefix(':') {
            return parse_port(port).map(RouteName::Port);
        }
        if !given.is_empty() && given.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(InvalidRoute(format!("write a port with a colon, as in :{given}")));
        }
        if given.contains(['?', '#']) {
            return Err(InvalidRoute(format!(
                "{given:?} has a query or a fragment; a route matches only a host and a path"
            )));
        }

        let rest = without_scheme(given)?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Ok(RouteName::Host(without_default_port(authority)?.parse()?, path.parse()?))
    }
}

fn parse_port(given: &str) -> Result<NonZeroU16, InvalidRoute> {
    match given.parse() {
        Ok(port) if !given.starts_with('+') => Ok(port),
        _ => Err(InvalidRoute(format!("the port {given:?} is not a number from 1 to 65535"))),
    }
}

fn without_scheme(given: &str) -> Result<&str, InvalidRoute> {
    let Some((scheme, rest)) = given.split_once("://") else { return Ok(given) };

    if scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https") {
        return Ok(rest);
    }
    Err(InvalidRoute(format!(
        "a host name can route only HTTP, not {scheme:?}; for another protocol, route a port such as :5432"
    )))
}

fn without_default_port(authority: &str) -> Result<&str, InvalidRoute> {
    // The text before the `@` may be a password, so the message does not repeat it.
    if authority.contains('@') {
        return Err(InvalidRoute("a route has no user name or password; leave them out".into()));
    }

    match authority.split_once(':') {
        None => Ok(authority),
        Some((host, "80" | "443")) => Ok(host),
        Some((host, port)) if parse_port(port).is_ok() => Err(InvalidRoute(format!(
            "a route has a host or a port, not both; write {host:?} for the HTTP and HTTPS ports of the load balancers, \
             or \":{port}\""
        ))),
        // The parser of hosts names the character.
        Some(_) => Ok(authority),
    }
}

impl Host {
    /// Whether it begins with `*.`.
    pub fn is_wildcard(&self) -> bool {
        self.0.starts_with(WILDCARD)
    }

    /// The name without the `*.` of a wildcard.
    pub fn without_wildcard(&self) -> Host {
        Host(self.0.strip_prefix(WILDCARD).unwrap_or(&self.0).into())
    }

    /// The wildcard that matches this host: `*.example` for `shop.example`.
    pub fn wildcard(&self) -> Option<Host> {
        let (_, parent) = self.0.split_once('.')?;

        Some(Host(format!("{WILDCARD}{parent}").into()))
    }

    /// The name and all domains above it, the longest first. For a wildcard they begin after the `*.`.
    pub fn domains(&self) -> impl Iterator<Item = Host> {
        let parent = |host: &Host| Some(Host(host.0.split_once('.')?.1.into()));

        std::iter::successors(Some(self.without_wildcard()), parent)
    }
}

impl FromStr for Host {
    type Err = InvalidRoute;

    fn from_str(given: &str) -> Result<Host, InvalidRoute> {
        let host = given.strip_suffix('.').unwrap_or(given).to_ascii_lowercase();
        let name = host.strip_prefix(WILDCARD).unwrap_or(&host);

        let mistake = if name.is_empty() {
            "is empty; write a name such as shop.example, or a port such as :5432".to_owned()
        } else if name.contains('*') {
            "can have a wildcard only as its first label, as in *.shop.example".to_owned()
        } else if !name.is_ascii() {
            "is not ASCII; write it in Punycode (xn--…), as browsers send it".to_owned()
        } else if let Some(other) = first_outside(name, "-_.") {
            format!("contains {other:?}; use letters, digits, hyphens and dots")
        } else if host.len() > MAX_HOST {
            format!("is longer than {MAX_HOST} characters")
        } else if name.split('.').any(|label| label.is_empty() || label.len() > MAX_LABEL) {
            format!("needs 1 to {MAX_LABEL} characters between its dots")
        } else if host.bytes().all(|byte| byte.is_ascii_digit()) {
            // Its stored text would be taken for a port without a colon, and could not be read again.
            format!("has only digits; write a port with a colon, as in :{host}")
        } else if name.split('.').any(|label| label.starts_with('-')) {
            "has a label that begins with a hyphen".to_owned()
        } else {
            return Ok(Host(host.into()));
        };
        Err(InvalidRoute(format!("the host {given:?} {mistake}")))
    }
}

impl Path {
    /// Whether it matches every request.
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the path of a request, without its query, begins with these whole segments.
    pub fn matches(&self, requested: &str) -> bool {
        let rest = requested.strip_prefix(self.as_str());

        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl FromStr for Path {
    type Err = InvalidRoute;

    fn from_str(given: &str) -> Result<Path, InvalidRoute> {
        // Other proxies write a prefix as `/api/*`.
        let path = given.strip_suffix("/*").unwrap_or(given).trim_end_matches('/');
        let mut segments = path.split('/').skip(1);

        let mistake = if !path.is_empty() && !path.starts_with('/') {
            "must begin with a slash".to_owned()
        } else if path.contains('*') {
            "contains '*'; a path matches whole segments, and everything below them".to_owned()
        } else if let Some(other) = first_outside(path, "/-._~@+=:") {
            format!("contains {other:?}; use letters, digits and any of - . _ ~ @ + = :")
        } else if path.len() > MAX_PATH {
            format!("is longer than {MAX_PATH} characters")
        } else if segments.any(|segment| matches!(segment, "" | "." | "..")) {
            "has a segment that is empty, \".\" or \"..\"".to_owned()
        } else {
            return Ok(Path(path.into()));
        };
        Err(InvalidRoute(format!("the path {given:?} {mistake}")))
    }
}

impl FromStr for Tag {
    type Err = InvalidRoute;

    fn from_str(given: &str) -> Result<Tag, InvalidRoute> {
        check_word("tag", given, "-._=:+/@")?;

        Ok(Tag(given.to_ascii_lowercase().into()))
    }
}

impl Group {
    /// The group of the load balancers that face the Internet. A route without a group is no more public than one in it.
    pub const PUBLIC: &str = "external";
}

impl FromStr for Group {
    type Err = InvalidRoute;

    fn from_str(given: &str) -> Result<Group, InvalidRoute> {
        check_word("group", given, "-._")?;

        Ok(Group(given.into()))
    }
}

impl FromStr for PortName {
    type Err = InvalidRoute;

    fn from_str(given: &str) -> Result<PortName, InvalidRoute> {
        check_word("name of the port", given, "-._")?;

        Ok(PortName(given.to_ascii_lowercase().into()))
    }
}

fn check_word(what: &str, given: &str, punctuation: &str) -> Result<(), InvalidRoute> {
    let mistake = if let Some(other) = first_outside(given, punctuation) {
        format!("contains {other:?}; use letters, digits and any of {punctuation}")
    } else if given.is_empty() || given.len() > MAX_WORD {
        format!("needs 1 to {MAX_WORD} characters")
    } else if given.starts_with('-') {
        "begins with a hyphen".to_owned()
    } else {
        return Ok(());
    };
    Err(InvalidRoute(format!("the {what} {given:?} {mistake}")))
}

/// The first character that is neither an ASCII letter or digit, nor one of `punctuation`.
fn first_outside(text: &str, punctuation: &str) -> Option<char> {
    text.chars().find(|found| !found.is_ascii_alphanumeric() && !punctuation.contains(*found))
}
