//! `http_config.block_endpoints`: data whose own endpoint is blocked is not served by other endpoints either.

use crate::context::Settings;
use crate::problem::Problem;

/// A kind of data that several endpoints serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Data {
    /// Keys and their values.
    Keys,
    /// Services and their instances.
    Services,
    /// Nodes.
    Nodes,
    /// Sessions.
    Sessions,
    /// Prepared queries.
    Queries,
    /// Config entries.
    ConfigEntries,
}

impl Data {
    /// Its own endpoints. A name follows those that end with a slash; the others list all names.
    fn paths(self) -> &'static [&'static str] {
        match self {
            Data::Keys => &["/v1/kv/"],
            Data::Services => {
                &["/v1/catalog/service/", "/v1/health/service/", "/v1/catalog/services"]
            }
            Data::Nodes => &["/v1/catalog/node/", "/v1/health/node/", "/v1/catalog/nodes"],
            Data::Sessions => &["/v1/session/info/", "/v1/session/list"],
            Data::Queries => &["/v1/query/"],
            Data::ConfigEntries => &["/v1/config/"],
        }
    }

    fn starts_with(self, name: &[u8], prefix: &[u8]) -> bool {
        match self {
            Data::Keys => name.starts_with(prefix),
            _ => starts_without_case(name, prefix),
        }
    }
}

fn starts_without_case(name: &[u8], prefix: &[u8]) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// The blocked names of one kind of data.
pub struct Blocked {
    data: Data,
    prefixes: Vec<Box<[u8]>>,
}

impl Blocked {
    /// Whether this name is blocked.
    pub fn has(&self, name: impl AsRef<[u8]>) -> bool {
        self.prefixes.iter().any(|blocked| self.data.starts_with(name.as_ref(), blocked))
    }

    /// Whether any name with this prefix is blocked.
    pub fn has_below(&self, prefix: impl AsRef<[u8]>) -> bool {
        self.has(&prefix)
            || self.prefixes.iter().any(|blocked| self.data.starts_with(blocked, prefix.as_ref()))
    }
}

/// Rejects a request for blocked data.
pub fn reject_if(is_blocked: bool) -> Result<(), Problem> {
    if is_blocked { Err(Problem::Blocked) } else { Ok(()) }
}

impl Settings {
    /// Whether requests for this decoded path are rejected.
    pub fn blocks(&self, path: &[u8]) -> bool {
        if self.block_endpoints.is_empty() {
            return false;
        }
        let begins = |prefix: &str| path.starts_with(prefix.as_bytes());
        let ignores_case = ["/v1/catalog/", "/v1/health/", "/v1/config/"].into_iter().any(begins);
        let is_listed =
            |it: &String| begins(it) || ignores_case && starts_without_case(path, it.as_bytes());
        self.block_endpoints.iter().any(is_listed)
            || path == b"/metrics" && self.blocks(b"/v1/agent/metrics")
    }

    /// Whether any name of this data is blocked.
    pub fn blocks_any(&self, data: &[Data]) -> bool {
        data.iter().any(|data| self.blocked(*data).has_below(""))
    }

    /// The names for which an own endpoint of this data is blocked.
    pub fn blocked(&self, data: Data) -> Blocked {
        let names = self.block_endpoints.iter().flat_map(|prefix| {
            data.paths().iter().filter_map(move |path| {
                if path.starts_with(prefix) {
                    Some("")
                } else if path.ends_with('/') {
                    prefix.strip_prefix(path)
                } else {
                    None
                }
            })
        });
        Blocked { data, prefixes: names.map(|name| name.as_bytes().into()).collect() }
    }
}
