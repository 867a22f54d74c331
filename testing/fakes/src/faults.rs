//! Faults that are injected into the responses of a path.

use std::sync::Mutex;

/// A fault in each response of a path, until [`heal`](crate::http::Server::heal) is called.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The connection is closed after this many bytes of the body.
    Cut {
        /// The number of bytes that are sent.
        after: usize,
    },
    /// Nothing is sent after this many bytes of the body, and the connection stays open.
    Stall {
        /// The number of bytes that are sent.
        after: usize,
    },
    /// The body is followed by an endless series of blanks. When the fault is removed, the connection is closed.
    Endless,
    /// This status instead of the response, with a JSON message.
    Status(u16),
}

/// The faults of a server.
#[derive(Debug, Default)]
pub(crate) struct Faults(Mutex<Vec<(String, Fault)>>);

impl Faults {
    pub(crate) fn set(&self, path: &str, fault: Fault) {
        let mut all = self.0.lock().expect("no thread panics while it holds this");
        all.retain(|(of, _)| of != path);
        all.push((path.to_owned(), fault));
    }

    pub(crate) fn heal(&self) {
        self.0.lock().expect("no thread panics while it holds this").clear();
    }

    /// The fault of the longest path that this one begins with.
    pub(crate) fn of(&self, path: &str) -> Option<Fault> {
        let all = self.0.lock().expect("no thread panics while it holds this");
        let matching = all.iter().filter(|(of, _)| path.starts_with(of.as_str()));
        matching.max_by_key(|(of, _)| of.len()).map(|(_, fault)| fault.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_path_decides() {
        let faults = Faults::default();
        faults.set("/", Fault::Status(503));
        faults.set("/v2/apps", Fault::Endless);
        faults.set("/v2/apps", Fault::Cut { after: 3 });
        assert_eq!(faults.of("/v2/apps/redis"), Some(Fault::Cut { after: 3 }));
        assert_eq!(faults.of("/ping"), Some(Fault::Status(503)));
        faults.heal();
        assert_eq!(faults.of("/ping"), None);
    }
}
