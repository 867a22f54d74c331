//! Looks up host names in the background, a few at a time.

use model::Text;
use net::dial;
use std::collections::VecDeque;
use std::net::IpAddr;
use tokio::task::JoinSet;

/// A host name with its addresses, or why it has none.
pub type Found = (Text, Result<Vec<IpAddr>, String>);

/// The lookups that are under way, and the names that wait for one. Dropped, all end.
#[derive(Debug)]
pub struct Lookups {
    most: usize,
    waiting: VecDeque<Text>,
    running: JoinSet<Found>,
}

impl Lookups {
    /// Looks up `most` names at once.
    pub fn new(most: usize) -> Lookups {
        Lookups { most, waiting: VecDeque::new(), running: JoinSet::new() }
    }

    /// Adds names, and starts as many lookups as there may be.
    pub fn add(&mut self, names: Vec<Text>) {
        self.waiting.extend(names);
        self.start_waiting();
    }

    fn start_waiting(&mut self) {
        while self.running.len() < self.most
            && let Some(name) = self.waiting.pop_front()
        {
            self.running.spawn(async move {
                let found = dial::lookup("tcp", &name, 0).await.map_err(|error| error.to_string());
                let found = found.map(|found| found.iter().map(|address| address.ip()).collect());
                (name, found)
            });
        }
    }

    /// Waits for the next result; `None` at once if no lookup is under way. If the future is dropped, no result is
    /// lost.
    pub async fn next(&mut self) -> Option<Found> {
        let ended = self.running.join_next().await?;
        self.start_waiting();
        Some(ended.expect("a lookup does not panic"))
    }
}
