//! What a template reads during one rendering. It is rendered again only when something of that changes.
//!
//! Rows that a client agent does not hold count as absent and are noted, so that one rendering finds all that can be
//! fetched together. The text of such a rendering is not used.
//!
//! Rows that the token may not read are absent too. So each read is checked, and the text is not used if one is denied.

use super::settings::Options;
use super::{Identity, consul};
use algorithms::sync::lock;
use catalog::acl::Lack;
use catalog::{Holdings, Interest, Interests, KvRowKey, View};
use gocompat::template::{Arguments, CallError, Host, Value};
use model::Tenant;
use rutter_core::Finding;
use sha2::Digest;
use sinks::outside::{Found, Known, Need, Needs, hosts};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The longest file that a template can read.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// A template that reads more services, nodes or keys than this fetches all of the kind.
pub const MAX_NARROW: usize = 256;

/// The same if the agent holds more sets of rows than this, which is half of what it can.
const MAX_HELD: usize = 4096;

/// How often rows are fetched for one text: the name of a service can come from a key, and so on.
pub const MAX_FETCHES: usize = 32;

/// What changes with the content of a file; `None` if there is no file.
pub type Stamp = Option<[i64; 4]>;

/// The inputs of a rendering. Clones share what was read.
#[derive(Clone)]
pub struct Reading {
    pub view: Arc<View>,
    pub options: Arc<Options>,
    pub identity: Identity,
    /// In nanoseconds since 1970.
    pub now: i64,
    pub reads: Arc<Mutex<Reads>>,
    pub outside: Arc<Found>,
    /// Whether the view is that of another datacenter.
    is_distant: bool,
}

/// What was read.
#[derive(Debug, Default)]
pub struct Reads {
    pub rows: BTreeSet<Interest>,
    pub needs: Needs,
    /// Whether some of both are not here yet.
    pub is_partial: bool,
    /// Why one of the needs cannot be had.
    pub unavailable: Option<Finding>,
    /// The reads that the token must be allowed to make, by the name of their datacenter.
    pub required: BTreeMap<String, BTreeSet<Interest>>,
    /// The first read that is denied.
    pub denied: Option<Denied>,
    /// The first key or prefix without which nothing is written.
    pub awaited: Option<String>,
    pub files: BTreeMap<PathBuf, Stamp>,
    pub has_time: bool,
    /// Whether the template has looked up a variable of the environment.
    pub has_variable: bool,
    /// Why apps are left out: the cause, and the details.
    pub warnings: BTreeSet<(&'static str, String)>,
}

/// A read that the sink's token may not make.
#[derive(Debug)]
pub struct Denied {
    missing: Lack,
    /// The datacenter whose ACLs deny it, unless that is the agent's.
    datacenter: Option<String>,
}

impl Denied {
    pub fn finding(&self, permissions: &sinks::permissions::Permissions) -> Finding {
        let consequence = match (&self.datacenter, permissions.advice(&self.missing)) {
            (Some(name), _) => {
                format!("the datacenter {name:?} denies that, and the file stays as it is")
            }
            (None, Some(advice)) => format!("the file stays as it is; {advice}"),
            (None, None) => "the file stays as it is".to_owned(),
        };

        sinks::permissions::denied(&self.missing, &consequence)
    }
}

fn is_key(interest: &Interest) -> bool {
    matches!(interest, Interest::Key(_) | Interest::Kv(_))
}

impl Reads {
    /// Whether the template has read a stored value, a file or a variable, any of which may be a secret.
    pub fn may_include_secrets(&self) -> bool {
        let mut rows = self.rows.iter().chain(self.needs.values().flatten());

        self.has_variable || !self.files.is_empty() || rows.any(is_key)
    }

    /// What to fetch for the next rendering.
    pub fn interests(&self, view: &View) -> Vec<Interest> {
        let is_full = matches!(view.holdings(), Holdings::Only(held) if held.len() > MAX_HELD);
        let keys = self.rows.iter().filter(|one| is_key(one)).count();
        let widen = |one: &Interest| match is_key(one) {
            true if view.hides_unlisted_keys() => one.clone(),
            true if is_full || keys > MAX_NARROW => {
                Interest::Kv(KvRowKey::new(Tenant::DEFAULT, b""))
            }
            false if is_full || self.rows.len() - keys > MAX_NARROW => one.clone().widened(),
            _ => one.clone(),
        };
        self.rows.iter().map(widen).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

impl Reading {
    pub fn new(view: Arc<View>, options: &Arc<Options>, identity: &Identity, now: i64) -> Reading {
        Reading {
            view,
            options: Arc::clone(options),
            identity: identity.clone(),
            now,
            reads: Arc::default(),
            outside: Arc::default(),
            is_distant: false,
        }
    }

    /// Notes that these rows are read; returns whether the view holds them.
    pub fn holds(&self, interest: Interest) -> bool {
        self.must_read(&interest);

        let is_held = self.view.require(interest.clone()).is_ok();
        if is_held && self.view.may_hide_all_of(&interest) {
            self.warn_of_hidden_rows(&interest);
        }

        if self.is_distant {
            self.note(Need::Rows(self.identity.datacenter.clone()), Some(interest), is_held);
            return is_held;
        }
        let mut reads = lock(&self.reads);
        reads.is_partial |= !is_held;
        reads.rows.insert(interest);
        is_held
    }

    /// Notes that the result is only true if the token may make this read. Does not fetch or watch the rows.
    pub fn must_read(&self, interest: &Interest) {
        let datacenter = self.identity.datacenter.clone();
        lock(&self.reads).required.entry(datacenter).or_default().insert(interest.clone());

        if let Some(missing) = self.view.denial_of(interest) {
            self.deny(missing);
        }
    }

    /// Notes that the text must not be used, because the token lacks a permission.
    pub fn deny(&self, missing: Lack) {
        let datacenter = self.is_distant.then(|| self.identity.datacenter.clone());
        lock(&self.reads).denied.get_or_insert(Denied { missing, datacenter });
    }

    /// The file is written all the same. Otherwise a token that is meant to see a part could never see it become empty.
    fn warn_of_hidden_rows(&self, interest: &Interest) {
        if self.view.denial_of(interest).is_some() {
            return;
        }

        let missing =
            if is_key(interest) { "key:read for some of them" } else { "node:read for some nodes" };
        let detail = format!("nothing is found for {interest}, and the token lacks {missing}");
        lock(&self.reads).warnings.insert(("ACLs may hide results", detail));
    }

    /// The same rendering in a datacenter; without a name, in that of the sink.
    pub fn in_datacenter(&self, name: &str) -> Reading {
        let name = if name.is_empty() { &self.options.datacenter } else { name }.to_lowercase();
        if name.is_empty() || name.eq_ignore_ascii_case(&self.identity.datacenter) {
            return self.clone();
        }
        let view = self.outside.get(&Need::Rows(name.clone())).and_then(|known| known.view.clone());
        let identity = Identity { datacenter: name, ..self.identity.clone() };
        Reading {
            view: view.unwrap_or_else(without_rows),
            identity,
            is_distant: true,
            ..self.clone()
        }
    }

    /// Something else than rows; `null` if it is not here.
    pub fn json(&self, need: Need) -> serde_json::Value {
        let json = self.outside.get(&need).and_then(|known| known.json.clone());
        self.note(need, None, json.is_some());
        json.unwrap_or_default()
    }

    /// The same for a list of texts, sorted.
    pub fn texts(&self, need: Need) -> BTreeSet<String> {
        serde_json::from_value(self.json(need)).unwrap_or_default()
    }

    /// The addresses of a host; none if its name does not resolve, or is none.
    pub fn addresses(&self, host: &str) -> Vec<String> {
        match hosts::address(host) {
            Some(ip) => vec![ip.to_string()],
            None if super::marathon::nixy::is_host_name(
                &host.trim_end_matches('.').replace('_', "a"),
            ) =>
            {
                Vec::from_iter(self.texts(Need::Host(host.to_owned())))
            }
            None => {
                lock(&self.reads)
                    .warnings
                    .insert((hosts::CAUSE, format!("{host:?} is no host name")));
                Vec::new()
            }
        }
    }

    /// Whether a datacenter can be read.
    fn responds(&self, name: &str) -> bool {
        if name.eq_ignore_ascii_case(&self.identity.datacenter) {
            return true;
        }
        let need = Need::Rows(name.to_lowercase());
        let servers = catalog::ServiceKey::new(Tenant::DEFAULT, &"consul".into());
        let known = self.outside.get(&need);
        self.note(need, Some(Interest::Service(servers)), known.is_some());
        known.is_some_and(|it| it.error.is_none())
    }

    fn note(&self, need: Need, rows: Option<Interest>, is_here: bool) {
        let mut reads = lock(&self.reads);
        match self.outside.get(&need) {
            Some(Known { error: Some(error), .. }) if is_here || matches!(need, Need::Host(_)) => {
                reads.warnings.insert((error.cause, error.detail.clone()));
            }
            Some(Known { error: Some(error), .. }) => {
                reads.unavailable.get_or_insert_with(|| error.clone());
            }
            _ => reads.is_partial |= !is_here,
        }
        reads.needs.entry(need).or_default().extend(rows);
    }

    /// The content of a file.
    pub fn file(&self, path: &Path) -> std::io::Result<Vec<u8>> {
        lock(&self.reads).files.entry(path.to_owned()).or_insert_with(|| stamp(path));
        read_file(path)
    }

    /// Takes what was read.
    pub fn finish(&self) -> Reads {
        std::mem::take(&mut lock(&self.reads))
    }

    fn variable(&self, name: &str) -> Option<String> {
        lock(&self.reads).has_variable = true;
        self.options.variables.get(name).cloned().or_else(|| std::env::var(name).ok())
    }
}

impl Host for Reading {
    fn call(&mut self, name: &'static str, given: Arguments<'_>) -> Result<Value, CallError> {
        Ok(match name {
            "env" | "getenv" => self.variable(given.text(0)?).unwrap_or_default().into(),
            "envOrDefault" => {
                self.variable(given.text(0)?).map_or_else(|| given.0[1].clone(), Value::from)
            }
            "mustEnv" => match (given.text(0)?, self.variable(given.text(0)?)) {
                (_, Some(value)) if !value.is_empty() => value.into(),
                (name, _) => {
                    let why = format!("required environment variable {name} is empty");
                    return Err(CallError::Failed(why));
                }
            },
            "file" => match given.text(0)? {
                "" => "".into(),
                path => Value::bytes(
                    &self
                        .file(path.as_ref())
                        .map_err(|error| CallError::Failed(format!("{path}: {error}")))?,
                ),
            },
            "sha1sum" => hex::encode(sha1::Sha1::digest(given.bytes(0)?)).into(),
            "sha256sum" | "sha256Hex" => hex::encode(sha2::Sha256::digest(given.bytes(0)?)).into(),
            "hmacSHA256Hex" => hmac(given.bytes(0)?, given.bytes(1)?).into(),
            "datacenters" => {
                let only_responding = given.0.first().is_some_and(|it| {
                    matches!(it, Value::Bool(true))
                        || given.text(0).is_ok_and(|it| it.eq_ignore_ascii_case("true"))
                });
                Value::list(
                    self.texts(Need::Datacenters)
                        .into_iter()
                        .filter(|it| !only_responding || self.responds(it)),
                )
            }
            "caRoots" => super::certificates::roots(self),
            "caLeaf" => super::certificates::leaf(self, &given.joined("")?),
            "MergeAppsByLabel" => super::marathon::nixy::apps(self, Some(given.text(1)?)),
            _ => return consul::call(self, name, given).map_err(CallError::Failed),
        })
    }

    fn now(&mut self) -> i64 {
        lock(&self.reads).has_time = true;
        self.now
    }
}

/// A view that holds nothing.
pub fn without_rows() -> Arc<View> {
    Arc::new(View::default().restricted(Holdings::Only(Interests::default())))
}

/// RFC 2104, with SHA-256.
fn hmac(message: &[u8], key: &[u8]) -> String {
    let mut key = if key.len() > 64 { sha2::Sha256::digest(key).to_vec() } else { key.to_vec() };
    key.resize(64, 0);
    let keyed = |pad: u8| {
        sha2::Sha256::new_with_prefix(key.iter().map(|byte| byte ^ pad).collect::<Vec<_>>())
    };
    hex::encode(keyed(0x5c).chain_update(keyed(0x36).chain_update(message).finalize()).finalize())
}

/// The time, in nanoseconds since 1970.
pub fn now() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_nanos().try_into().unwrap_or(i64::MAX))
}

pub fn stamp(path: &Path) -> Stamp {
    let found = std::fs::metadata(path).ok()?;
    Some([found.ino().cast_signed(), found.len().cast_signed(), found.ctime(), found.ctime_nsec()])
}

/// Reads a regular file of a limited length. A pipe would block.
pub fn read_file(path: &Path) -> std::io::Result<Vec<u8>> {
    let found = std::fs::metadata(path)?;
    if !found.is_file() || found.len() > MAX_FILE_BYTES {
        return Err(std::io::Error::other(format!(
            "it is no regular file of at most {} MiB",
            MAX_FILE_BYTES >> 20
        )));
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}
