//! Changes a catalog during a benchmark: registers instances, and removes each again soon after.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::http::Connection;

/// How many of these instances exist at a time.
const ALIVE: u64 = 20;

/// How late the last of the changes at a constant rate may be.
const LATE: Duration = Duration::from_millis(500);

/// The body of the request for the instance with this number.
pub type Body = fn(u64) -> String;

/// The changes at one server.
pub struct Churn {
    connection: Connection,
    registration: Body,
    removal: Body,
    registered: u64,
    removed: u64,
}

impl Churn {
    /// Connects to the server.
    pub fn open(http_port: u16, registration: Body, removal: Body) -> Result<Churn> {
        let connection = Connection::open(http_port)?;
        Ok(Churn { connection, registration, removal, registered: 0, removed: 0 })
    }

    /// Makes this many changes, one after another. Once enough instances exist, removals and registrations alternate.
    pub fn change(&mut self, count: u32) -> Result<()> {
        for _ in 0..count {
            if self.registered - self.removed < ALIVE {
                let body = (self.registration)(self.registered);
                self.connection.put("/v1/catalog/register", body.as_bytes())?;
                self.registered += 1;
            } else {
                let body = (self.removal)(self.removed);
                self.connection.put("/v1/catalog/deregister", body.as_bytes())?;
                self.removed += 1;
            }
        }
        Ok(())
    }

    /// Makes one change in each `interval`, for `length`. It is an error if the server cannot keep up.
    pub fn keep_changing(&mut self, interval: Duration, length: Duration) -> Result<()> {
        let began = Instant::now();
        let mut due = Duration::ZERO;

        while due < length {
            self.change(1)?;
            due += interval;
            std::thread::sleep(due.saturating_sub(began.elapsed()));
        }

        let late = began.elapsed().saturating_sub(length);
        ensure!(late < LATE, "the changes were {late:?} late");
        Ok(())
    }
}
