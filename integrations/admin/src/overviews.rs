//! The lists that open web UIs got during the current second, so that each is made once for all of them.
//!
//! Unlike the responses in `cache`, they stay valid although their rows change.

use algorithms::sync::lock;
use catalog::Authorizer;
use model::Index;
use rutter_http::read::ReadOutput;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// The most different responses that are kept during a second. Further ones are made for each request.
const MAX_SHARED: usize = 256;

/// The responses of the current second.
pub struct Overviews {
    began: Instant,
    made: Mutex<Second>,
}

#[derive(Default)]
struct Second {
    number: u64,
    responses: HashMap<Request, ReadOutput>,
    turns: HashMap<Request, Arc<tokio::sync::Mutex<()>>>,
}

/// What a response depends on, besides the view.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Request {
    /// The name of another datacenter.
    pub datacenter: Option<String>,
    /// The list.
    pub list: List,
    /// The index that the page has; 0 for the whole list.
    pub since: Index,
    /// The permissions of its token.
    pub permissions: Authorizer,
    /// Whether the response is compressed.
    pub gzip: bool,
}

/// A list of the page.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum List {
    /// The services with the health of their instances.
    Services,
    /// The nodes with their own health.
    Nodes,
}

impl Default for Overviews {
    fn default() -> Overviews {
        Overviews { began: Instant::now(), made: Mutex::default() }
    }
}

impl Overviews {
    /// When the next second begins.
    pub fn next_second(&self) -> Instant {
        self.began + Duration::from_secs(self.began.elapsed().as_secs() + 1)
    }

    /// The response that another page got in this second.
    pub fn find(&self, request: &Request) -> Option<ReadOutput> {
        self.current().responses.get(request).cloned()
    }

    /// The lock of a response that is not made yet. Only its holder waits for a permit. If all pages did, they would take
    /// turns with every slow search of the server, and the last of them would get its line seconds late.
    pub fn turn(&self, request: &Request) -> Arc<tokio::sync::Mutex<()>> {
        let turns = &mut self.current().turns;
        if turns.len() >= MAX_SHARED {
            return Arc::default();
        }

        Arc::clone(turns.entry(request.clone()).or_default())
    }

    /// Keeps a response for the rest of this second.
    pub fn keep(&self, request: &Request, found: &ReadOutput) {
        let responses = &mut self.current().responses;
        if responses.len() < MAX_SHARED {
            responses.insert(request.clone(), found.clone());
        }
    }

    fn current(&self) -> MutexGuard<'_, Second> {
        let mut made = lock(&self.made);
        let number = self.began.elapsed().as_secs();
        if made.number != number {
            *made = Second { number, ..Second::default() };
        }
        made
    }
}
