//! Keeps requests that wait from using up the connections that other requests need.
//!
//! When a request of a connection first waits, the connection leaves its client's ordinary connections and counts among
//! those that wait, which have a limit of their own. If that is reached, the request is refused.

use crate::connections::{ConnectionLimit, Permit};
use algorithms::sync::lock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

/// The place of a connection within the limits. It is released when the connection ends.
pub(super) struct Seat(Mutex<Permit>);

impl Seat {
    pub fn new(permit: Permit) -> Arc<Seat> {
        Arc::new(Seat(Mutex::new(permit)))
    }

    /// See [`Permit::leaves_room`].
    pub fn leaves_room(&self) -> bool {
        lock(&self.0).leaves_room()
    }
}

/// What a request tells its connection about waiting. Clones share it.
#[derive(Clone, Default)]
pub(super) struct WaitFlag(Arc<State>);

#[derive(Default)]
struct State {
    is_set: AtomicBool,
    refusal: OnceLock<ConnectionLimit>,
    /// It is weak, because work that outlives its connection must not count as a connection.
    seat: std::sync::Weak<Seat>,
}

impl WaitFlag {
    /// The flag of a request at this connection.
    pub fn at(seat: &Arc<Seat>) -> WaitFlag {
        WaitFlag(Arc::new(State { seat: Arc::downgrade(seat), ..State::default() }))
    }

    /// Notes that the client has asked to wait, and counts the connection among those that do.
    pub fn declare(&self) {
        if let Some(seat) = self.0.seat.upgrade() {
            let moved = lock(&seat.0).count_as_waiting();
            if let Err(limit) = moved {
                self.0.refusal.get_or_init(|| limit);
            }
        }

        self.set();
    }

    /// Notes that the response takes long, for whatever reason.
    pub fn set(&self) {
        self.0.is_set.store(true, Ordering::Relaxed);
    }

    /// Clears the flag, and returns whether it was set.
    pub fn take(&self) -> bool {
        self.0.is_set.swap(false, Ordering::Relaxed)
    }

    /// The limit that does not allow the request to wait. Its connection must end after the response.
    pub fn refusal(&self) -> Option<ConnectionLimit> {
        self.0.refusal.get().copied()
    }
}
