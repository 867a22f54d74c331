//! Limits the connections that have not proven anything yet. Others are closed at once.
//!
//! A few are always greeted. They do not count as servers' connections, so they do not prevent these. When a server dies,
//! thousands of agents come within seconds, and each that is refused pauses for longer. So many more are greeted while
//! greetings succeed.

use crate::connections::{Connections, Permit};
use algorithms::sync::lock;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The greetings that are always allowed, from one address and in total.
const PER_CLIENT: usize = 32;
const ALWAYS: usize = 256;

/// The most further ones, and for how long after a success they are allowed.
const CROWD: usize = 4096;
const CROWD_TIME: Duration = Duration::from_secs(2);

/// The greetings in progress.
pub(super) struct Greetings {
    always: Connections,
    crowd: Connections,
    /// The share of the open files that agents may have.
    files: Connections,
    succeeded: Mutex<Option<Instant>>,
}

/// Permission for one greeting.
pub(super) struct Greeting {
    _permits: (Permit, Option<Permit>),
}

impl Greetings {
    /// A crowd takes at most half of `files`, so that it leaves room for those who have proven themselves.
    pub fn new(files: Connections) -> Greetings {
        let crowd = CROWD.min(files.limit() / 2);
        Greetings {
            always: Connections::new(PER_CLIENT, ALWAYS),
            crowd: Connections::new(crowd, crowd),
            files,
            succeeded: Mutex::default(),
        }
    }

    /// `None` if this client cannot be greeted now.
    pub fn begin(&self, client: IpAddr) -> Option<Greeting> {
        if let Ok(permit) = self.always.acquire(client) {
            return Some(Greeting { _permits: (permit, None) });
        }
        let succeeded = *lock(&self.succeeded);
        succeeded.filter(|at| at.elapsed() < CROWD_TIME)?;
        let permit = self.crowd.acquire_for_total()?;
        Some(Greeting { _permits: (permit, Some(self.files.acquire_for_total()?)) })
    }

    /// Ends the greeting of a client that has proven itself.
    pub fn succeed(&self, _: Greeting) {
        *lock(&self.succeeded) = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_crowd_is_greeted_only_while_greetings_succeed() {
        let files = Connections::new(0, 1000);
        let greetings = Greetings::new(files.clone());
        let client = IpAddr::from([10, 0, 0, 1]);
        let all = || std::iter::from_fn(|| greetings.begin(client)).collect::<Vec<_>>();
        let mut first = all();
        assert_eq!(first.len(), PER_CLIENT);
        greetings.succeed(first.remove(0));
        let crowd = all();
        assert_eq!(crowd.len(), 1 + 500);
        let others: Vec<_> = std::iter::from_fn(|| files.acquire_for_total()).collect();
        assert_eq!(others.len(), 500);
        drop(crowd);
        tokio::time::advance(CROWD_TIME).await;
        assert_eq!(all().len(), 1);
    }
}
