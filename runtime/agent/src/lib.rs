//! The registrations and checks of this node.
//!
//! An agent keeps the registrations of its node in its own store, runs the checks, and updates the
//! catalog to match. The catalog itself runs no checks, and the agent never changes rows that it
//! does not own.
//!
//! `local` is the state, which results from applying operations; `checks` schedules checks and derives their statuses;
//! `alias` evaluates checks that depend on others; `sync` computes the changes to the catalog. All of these are pure.
//! `event_loop` is the task that drives them, with `store` for the disk and `probe` for running checks.
//!
//! `prober` runs the checks of instances that are not registered with the agent, and `guests` lets the servers share
//! the instances that have no agent of their own.
//!
//! Decision 0000.

mod alias;
mod checks;
mod counters;
mod discoverable;
mod event_loop;
mod guests;
mod handle;
mod local;
mod probe;
mod prober;
mod store;
mod sync;
mod time;

pub use checks::MAX_PROBES;
pub use discoverable::{undiscoverable, undiscoverable_names};
pub use guests::Guests;
pub use handle::{Agent, Config, Definitions, FatalError, Files, Return, Scripts, start};
pub use local::AddressChange;
pub use probe::tls::use_for_checks;
pub use probe::{is_script, unsupported};
pub use prober::{Prober, start as start_prober};
pub use store::StartError;
