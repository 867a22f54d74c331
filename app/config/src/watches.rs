//! Reads `watches`: queries whose results the agent passes to a handler whenever they change.
//!
//! The watches of all files add up. Source: Consul, "Watches".

use crate::values::{OwnSetting, items};
use algorithms::spelling;
use catalog::{Interest, KvRowKey, ServiceKey};
use client::watch::{Plan, Subject};
use gocompat::duration;
use gocompat::settings::{members, unknown};
use gocompat::tree::{Member, Place, Tree, Value};
use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, Method};
use model::Tenant;
use std::time::Duration;
use url::Url;

/// The key in files.
pub const KEY: &str = crate::keys::own::WATCHES;

/// The most watches of one agent, each of which may run a program.
const WATCHES_MAX: usize = 1024;

/// How long an HTTP handler may take unless it has a `timeout`.
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

/// The keys of every watch.
const COMMON_KEYS: &[&str] =
    &["type", "datacenter", "token", "handler_type", "handler", "args", "http_handler_config"];

/// The further keys of each type.
const TYPES: &[(&str, &[&str])] = &[
    ("key", &["key", "stale"]),
    ("keyprefix", &["prefix", "stale"]),
    ("services", &["filter", "stale"]),
    ("nodes", &["filter", "stale"]),
    ("service", &["service", "tag", "passingonly", "filter", "stale"]),
    ("checks", &["service", "state", "filter", "stale"]),
    ("event", &["name"]),
    ("agent_service", &["service_id"]),
];

/// The types that need a service mesh.
const MESH_TYPES: [&str; 2] = ["connect_roots", "connect_leaf"];

const HTTP_KEYS: &[&str] = &["path", "method", "header", "timeout", "tls_skip_verify"];

/// The watches of all files.
#[derive(Clone, Default)]
pub struct Watches {
    /// Those that can run.
    pub valid: Vec<Watch>,
    /// For each other one its position, as `FILE:LINE`, and what is wrong with it.
    pub invalid: Vec<(String, String)>,
    /// A warning for each that has no effect or uses a deprecated key.
    pub warnings: Vec<String>,
}

/// A query with its handler.
#[derive(Clone, PartialEq, Eq)]
pub struct Watch {
    /// Its type and what it watches, for the log.
    pub name: String,
    /// Its type alone, for readers who may not know what it watches.
    pub kind: String,
    /// The query.
    pub plan: Plan,
    /// The rows that the query reads; `None` for events, which are not in the catalog.
    pub reads: Option<Interest>,
    /// The datacenter that it names.
    pub datacenter: Option<String>,
    /// The token for the query.
    pub token: Option<HeaderValue>,
    /// What gets the results.
    pub handler: Handler,
}

/// What gets the results of a watch.
#[derive(Clone, PartialEq, Eq)]
pub enum Handler {
    /// A program with its arguments, or with `shell` a command line.
    Script {
        /// The command line.
        words: Vec<String>,
        /// Whether a shell runs it.
        shell: bool,
    },
    /// An HTTP server.
    Http(Box<HttpHandler>),
}

/// The request that carries a result.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpHandler {
    /// The URL, with the scheme `http` or `https`.
    pub url: Url,
    /// The method.
    pub method: Method,
    /// Further headers.
    pub headers: HeaderMap,
    /// The limit for the whole request.
    pub timeout: Duration,
    /// Whether any certificate is accepted.
    pub tls_skip_verify: bool,
}

/// What is wrong, and where.
type Wrong = (Place, String);

impl Watches {
    /// Adds the watches under the key in one file: a list, or a single block.
    pub(crate) fn read(&mut self, OwnSetting { file, member }: &OwnSetting) {
        for block in items(&member.tree) {
            let line = block.place.line;
            let mut warnings = Vec::new();
            let read = match self.valid.len() < WATCHES_MAX {
                true => read_watch(block, &mut warnings),
                false => Err((block.place, format!("an agent has at most {WATCHES_MAX}"))),
            };
            match read {
                Ok(watch) => self.valid.extend(watch),
                Err((place, what)) => {
                    self.invalid.push((format!("{file}:{}", place.line), format!("{KEY}: {what}")));
                }
            }
            let placed = |what: &String| format!("{file}:{line}: {KEY}: {what}");
            self.warnings.extend(warnings.iter().map(placed));
        }
    }

    /// The errors of the invalid ones, each with its position.
    pub fn diagnostics(&self) -> impl Iterator<Item = String> {
        self.invalid.iter().map(|(place, what)| format!("{place}: {what}"))
    }
}

/// One watch; `None` if it is empty or has no effect.
fn read_watch(tree: &Tree, warnings: &mut Vec<String>) -> Result<Option<Watch>, Wrong> {
    let block = Block::of("a watch", tree)?;
    if block.members.is_empty() {
        return Ok(None);
    }
    let kind = block.text("type")?.unwrap_or_default();
    if MESH_TYPES.contains(&kind.as_str()) {
        warnings.push(format!(
            "the type {kind} is accepted but has no effect in this version: its handler never runs"
        ));
        return Ok(None);
    }
    if let Some((_, keys)) = TYPES.iter().find(|(name, _)| *name == kind) {
        block.allow(&[keys, COMMON_KEYS].concat(), &format!("a watch of type {kind}"))?;
    }
    let subject = Subject {
        key: block.text("key")?,
        prefix: block.text("prefix")?,
        service: block.text("service")?,
        service_id: block.text("service_id")?,
        tag: block.texts("tag")?,
        passingonly: block.flag("passingonly")?.then(|| "true".to_owned()),
        state: block.text("state")?,
        name: block.text("name")?,
        filter: block.text("filter")?,
        kind,
    };
    let datacenter = block.text("datacenter")?.filter(|name| !name.is_empty());
    let plan = Plan::of(&subject, datacenter.as_deref(), block.flag("stale")?);
    let plan = plan.map_err(|error| (block.place, error.to_string()))?;
    let token = block.text("token")?.filter(|token| !token.is_empty());
    let token = token.map(|token| header_value(&token).ok_or_else(|| block.wrong("token", ASCII)));
    let token = token.transpose()?;
    let handler = read_handler(&block, warnings)?;

    let name = subject.to_string();
    let reads = rows_of(&subject);
    Ok(Some(Watch { name, kind: subject.kind, plan, reads, datacenter, token, handler }))
}

/// The rows that a valid watch reads.
fn rows_of(subject: &Subject) -> Option<Interest> {
    let tenant = Tenant::DEFAULT;
    let key = |name: &str| KvRowKey::new(tenant, name.trim_start_matches('/').as_bytes());
    let service = subject.service.as_deref().filter(|name| !name.is_empty());

    match (subject.kind.as_str(), service) {
        ("key", _) => Some(Interest::Key(key(subject.key.as_deref()?))),
        ("keyprefix", _) => Some(Interest::Kv(key(subject.prefix.as_deref()?))),
        (_, Some(service)) => Some(Interest::Service(ServiceKey::new(tenant, &service.into()))),
        ("services" | "agent_service", _) => Some(Interest::ServiceNames(tenant)),
        // A token that reads only nodes still sees their own checks.
        ("nodes" | "checks", _) => Some(Interest::Nodes(tenant)),
        _ => None,
    }
}

fn read_handler(block: &Block, warnings: &mut Vec<String>) -> Result<Handler, Wrong> {
    let is_http = match block.text("handler_type")?.as_deref() {
        None | Some("" | "script") => false,
        Some("http") => true,
        Some(_) => return Err(block.wrong("handler_type", "must be \"script\" or \"http\"")),
    };
    let report = |what: &str| Err((block.place, what.to_owned()));
    let http = block.get("http_handler_config");
    if http.is_some() && !is_http {
        return Err(block.wrong("http_handler_config", "needs handler_type = \"http\""));
    }
    match (block.text("handler")?, block.get("args"), is_http) {
        (None, None, true) => match http {
            Some(http) => Ok(Handler::Http(Box::new(read_http(&http.tree)?))),
            None => report("Handler type 'http' requires 'http_handler_config' to be set"),
        },
        (None, None, false) => {
            report("Must define a watch handler: args, or handler_type = \"http\"")
        }
        (None, Some(_), false) => match block.texts("args")? {
            words if words.first().is_some_and(|program| !program.is_empty()) => {
                Ok(Handler::Script { words, shell: false })
            }
            _ => Err(block.wrong("args", "must begin with a program")),
        },
        (Some(line), None, false) => {
            warnings
                .push("The 'handler' field is deprecated. Use the 'args' field instead.".into());
            Ok(Handler::Script { words: vec![line], shell: true })
        }
        _ => report("Only one watch handler allowed: args, handler or handler_type = \"http\""),
    }
}

fn read_http(tree: &Tree) -> Result<HttpHandler, Wrong> {
    let block = Block::of("http_handler_config", tree)?;
    block.allow(HTTP_KEYS, "http_handler_config")?;
    let url = block.text("path")?.and_then(|path| Url::parse(&path).ok());
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
    let url =
        url.ok_or_else(|| block.wrong("path", "must be a URL such as \"http://host/path\""))?;
    let method = block.text("method")?.filter(|method| !method.is_empty());
    let method = Method::from_bytes(method.as_deref().unwrap_or("POST").as_bytes());
    let method = method.map_err(|_| block.wrong("method", "must be an HTTP method"))?;
    let timeout = match block.text("timeout")?.filter(|text| !text.is_empty()) {
        None => HTTP_TIMEOUT,
        Some(text) => match duration::parse(&text) {
            Ok(nanos @ 1..) => Duration::from_nanos(nanos.unsigned_abs()),
            _ => return Err(block.wrong("timeout", "must be a positive duration such as \"10s\"")),
        },
    };
    let headers = block.get("header").map(|header| read_headers(&header.tree)).transpose()?;
    let tls_skip_verify = block.flag("tls_skip_verify")?;
    Ok(HttpHandler { url, method, headers: headers.unwrap_or_default(), timeout, tls_skip_verify })
}

fn read_headers(tree: &Tree) -> Result<HeaderMap, Wrong> {
    let block = Block::of("header", tree)?;
    let mut headers = HeaderMap::new();
    for member in &block.members {
        let wrong = |what: &str| (member.place, format!("the header {:?} {what}", member.key));
        let name = HeaderName::try_from(&member.key).map_err(|_| wrong("has an invalid name"))?;
        for value in texts(member)? {
            let value = header_value(&value).ok_or_else(|| wrong(ASCII))?;
            headers.try_append(&name, value).map_err(|_| wrong("is one too many"))?;
        }
    }
    Ok(headers)
}

const ASCII: &str = "must not contain control characters";

fn header_value(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(text.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// The keys of a block, without those that are `null`.
///
/// Unlike `Values`, it converts nothing: a number is not a string, and `"true"` is not a boolean.
struct Block {
    place: Place,
    members: Vec<Member>,
}

impl Block {
    fn of(what: &str, tree: &Tree) -> Result<Block, Wrong> {
        let wrong = || (tree.place, format!("{what} must be an object, not a {}", tree.kind()));
        let mut members = match tree.value {
            Value::Null => Vec::new(),
            _ => members(tree.clone()).ok_or_else(wrong)?,
        };
        members.retain(|member| member.tree.value != Value::Null);
        Ok(Block { place: tree.place, members })
    }

    /// Rejects other keys than these.
    fn allow(&self, keys: &[&str], owner: &str) -> Result<(), Wrong> {
        let is_known =
            |member: &&Member| keys.iter().any(|key| key.eq_ignore_ascii_case(&member.key));
        let Some(other) = self.members.iter().find(|member| !is_known(member)) else {
            return Ok(());
        };
        let nearest = spelling::nearest(&other.key, keys.iter().copied());
        Err((other.place, unknown(&format!("{} in {owner}", other.key), nearest)))
    }

    fn get(&self, key: &str) -> Option<&Member> {
        self.members.iter().rfind(|member| member.key.eq_ignore_ascii_case(key))
    }

    fn wrong(&self, key: &str, what: &str) -> Wrong {
        (self.get(key).map_or(self.place, |member| member.place), format!("{key} {what}"))
    }

    fn text(&self, key: &str) -> Result<Option<String>, Wrong> {
        match self.get(key).map(|member| &member.tree.value) {
            None => Ok(None),
            Some(Value::Text(text)) => Ok(Some(text.clone())),
            Some(_) => Err(self.wrong(key, "must be a string")),
        }
    }

    fn texts(&self, key: &str) -> Result<Vec<String>, Wrong> {
        self.get(key).map_or(Ok(Vec::new()), texts)
    }

    fn flag(&self, key: &str) -> Result<bool, Wrong> {
        match self.get(key).map(|member| &member.tree.value) {
            None => Ok(false),
            Some(Value::Bool(is_set)) => Ok(*is_set),
            Some(_) => Err(self.wrong(key, "must be true or false")),
        }
    }
}

/// A list of strings, or a single one.
fn texts(member: &Member) -> Result<Vec<String>, Wrong> {
    let text = |item: &Tree| match &item.value {
        Value::Text(text) => Ok(text.clone()),
        _ => Err((item.place, format!("{} must be a list of strings", member.key))),
    };
    items(&member.tree).iter().map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Watches {
        let mut watches = Watches::default();
        for member in members(gocompat::hcl::parse(text).expect(text)).expect("an object") {
            watches.read(&OwnSetting { file: "f".into(), member });
        }
        watches
    }

    #[track_caller]
    fn check(keys: &str, target: &str) {
        let watches = read(&format!("watches = [{{ {keys}, args = [\"x\"] }}]"));
        assert_eq!(watches.invalid, []);
        assert_eq!(
            watches.valid[0].plan.path.clone() + &watches.valid[0].plan.query.text(),
            target
        );
    }

    #[track_caller]
    fn refuse(keys: &str, diagnostic: &str) {
        let watches = read(&format!("watches = [{{ {keys} }}]"));
        let found: String = watches.diagnostics().collect();
        assert!(found.starts_with("f:1: watches: ") && found.contains(diagnostic), "{found}");
        assert!(watches.valid.is_empty());
    }

    #[test]
    fn each_type_has_its_query() {
        check(r#"type = "key", key = "/a b", stale = true"#, "/v1/kv/a%20b?stale=");
        check(
            r#"Type = "keyprefix", prefix = "a/", datacenter = "dc2""#,
            "/v1/kv/a/?dc=dc2&recurse=",
        );
        check(r#"type = "services""#, "/v1/catalog/services");
        check(r#"type = "nodes", filter = "a""#, "/v1/catalog/nodes?filter=a");
        let service = r#"type = "service", service = "web""#;
        check(
            &format!("{service}, tag = \"a\", passingonly = false"),
            "/v1/health/service/web?tag=a",
        );
        check(
            &format!("{service}, tag = [\"a\", \"b\"], passingonly = true"),
            "/v1/health/service/web?passing=1&tag=a&tag=b",
        );
        check(r#"type = "checks", state = "critical""#, "/v1/health/state/critical");
        check(r#"type = "event", name = "deploy""#, "/v1/event/list?name=deploy");
        check(r#"type = "agent_service", service_id = "w1""#, "/v1/agent/service/w1");
    }

    #[test]
    fn blocks_add_up_and_those_of_the_mesh_have_no_effect() {
        let watches = read(
            r#"watches { type = "nodes", handler = "a | b" }
               watches { type = "connect_roots", args = ["x"] }
               watches {}
               watches { type = "nodes", handler_type = "http"
                 http_handler_config { path = "https://h/x", header { x-a = ["1", "2"] } } }"#,
        );
        assert_eq!((watches.valid.len(), watches.invalid.len(), watches.warnings.len()), (2, 0, 2));
        let Handler::Http(http) = &watches.valid[1].handler else { panic!("a script") };
        assert_eq!(
            (&http.method, http.timeout, http.headers.len()),
            (&Method::POST, HTTP_TIMEOUT, 2)
        );
    }

    #[test]
    fn an_invalid_watch_is_reported_with_what_is_wrong() {
        refuse(r#"args = ["x"]"#, "Watch type must be specified");
        refuse(r#"type = "keys", args = ["x"]"#, "Unsupported watch type: keys");
        refuse(r#"type = "key", args = ["x"]"#, "Must specify a single key to watch");
        refuse(r#"type = "key", key = 1"#, "key must be a string");
        refuse(r#"type = "keyprefix", prefx = "a""#, "type keyprefix; did you mean prefix?");
        refuse(r#"type = "nodes", stale = "yes""#, "stale must be true or false");
        refuse(r#"type = "nodes", token = "a\nb""#, "token must not contain");
        refuse(r#"type = "nodes""#, "Must define a watch handler");
        refuse(r#"type = "nodes", args = [""]"#, "args must begin with a program");
        refuse(r#"type = "nodes", args = ["x", 1]"#, "args must be a list of strings");
        refuse(r#"type = "nodes", args = ["x"], handler = "y""#, "Only one watch handler");
        refuse(r#"type = "nodes", handler_type = "web""#, "\"script\" or \"http\"");
        refuse(r#"type = "nodes", handler_type = "http""#, "requires 'http_handler_config'");
        refuse(r#"type = "nodes", http_handler_config { path = "h" }"#, "needs handler_type");
        for (keys, diagnostic) in [
            (r#"method = "PUT""#, "path must be a URL"),
            (r#"path = "localhost:80/x""#, "path must be a URL"),
            (r#"path = "http://h", method = "a b""#, "method must be"),
            (r#"path = "http://h", timeout = "10""#, "timeout must be"),
            (r#"path = "http://h", headers { a = "b" }"#, "did you mean header?"),
            (r#"path = "http://h", header { "a b" = ["c"] }"#, "invalid name"),
        ] {
            let http = format!("handler_type = \"http\", http_handler_config {{ {keys} }}");
            refuse(&format!("type = \"nodes\", {http}"), diagnostic);
        }
    }
}
