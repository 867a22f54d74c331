//! The time by the clock of AWS, with which requests are signed.
//!
//! AWS rejects a signature that is five minutes off. So that a machine with a wrong clock still works, we follow the
//! `Date` header of the responses, as the SDKs do.

use algorithms::sync::lock;
use aws_smithy_runtime_api::http::Headers;
use aws_smithy_types::DateTime;
use aws_smithy_types::date_time::Format;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

/// A signature that is off by less than this was not rejected for its time.
const TOLERANCE: Duration = Duration::from_secs(4 * 60);

/// The clock. It shows the time of this machine until a response has arrived.
#[derive(Default)]
pub struct SigningClock(Mutex<Option<Reading>>);

/// The date of a response, and when that response arrived.
#[derive(Clone, Copy)]
struct Reading {
    date: SystemTime,
    received: Instant,
}

impl SigningClock {
    /// The current time at AWS.
    pub fn now(&self) -> SystemTime {
        match *lock(&self.0) {
            Some(reading) => reading.date + reading.received.elapsed(),
            None => SystemTime::now(),
        }
    }

    /// Sets the clock by the headers of a response that has just arrived.
    pub fn follow(&self, headers: &Headers) {
        // A response from a cache has an old date.
        if headers.contains_key("age") {
            return;
        }

        let date = headers.get("date").and_then(|date| {
            let date = DateTime::from_str(date, Format::HttpDate).ok()?;
            SystemTime::try_from(date).ok()
        });
        if let Some(date) = date {
            *lock(&self.0) = Some(Reading { date, received: Instant::now() });
        }
    }

    /// Whether AWS may have rejected a signature with this time because of that time.
    pub fn is_far_from(&self, time: SystemTime) -> bool {
        let difference = self.now().duration_since(time).unwrap_or_else(|ahead| ahead.duration());
        difference > TOLERANCE
    }
}
