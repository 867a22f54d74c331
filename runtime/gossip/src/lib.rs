//! Which nodes exist, and whether each is alive.
//!
//! Every node probes a few others and passes on what it learns, and from the delays of its probes it computes its
//! network coordinate. This crate interprets three tags of a member and not the content of an event, and
//! knows nothing of services or of the replicated log.
//!
//! `protocol` has no socket and no clock: it is foca with names, tags, suspicion and the exchange of the full state;
//! `protocol/sim` runs thousands of nodes in one thread. `shell` drives it on a thread of its own, `publisher` keeps the
//! list of members, `seal` encrypts, and `wire` has the format of messages. `protocol/events` spreads user events, and
//! `vivaldi` computes the coordinate that `cluster/coordinates` writes. `keyring` has the keys, which `shell/keys` changes
//! on all members (decision 0037). `attendance` is what the user knows about liveness from its own connections.
//! `outdated` refuses the nodes of releases before 0.3.
//!
//! Decisions 0037 and 0077.

mod attendance;
mod counts;
mod event;
#[doc(hidden)]
pub mod fuzzing;
mod introduction;
mod keyring;
mod member;
mod node;
mod notice;
mod options;
mod outdated;
mod protocol;
mod publisher;
mod seal;
mod shell;
mod stream;
mod vivaldi;
mod wire;

pub use attendance::{Attendance, MIN_RETAINED, RECONNECT_TIME, RETENTION_LIMIT, Verdicts};
pub use counts::Counts;
pub use event::{EVENT_MAX, Event, EventTooLong};
pub use introduction::{Affiliation, Expected};
pub use keyring::{
    KEYS_MAX, KeyChange, KeyReport, KeyStore, Keyring, KeyringError, Keys, Plain, RequestError,
};
pub use member::{
    MEMBERS_MAX, Member, NAME_MAX, ProfileError, Status, TAG_COUNT_MAX, TAGS_MAX, Tags,
};
pub use node::{Gossip, JoinError, StartError, start};
pub use notice::{Notice, NoticeKind};
pub use options::{Key, Options, Sockets, Timing};
pub use outdated::{Outdated, VERSION_TAG, find_outdated};
pub use shell::{Answered, Answerer};
pub use vivaldi::{Coordinate, DIMENSIONS};

/// The tag in which a member says how long it is to be remembered after a failure, as whole seconds and `s`.
pub const REMEMBER_TAG: &str = "rc_tm";

/// The tag of a server, and its value. A node that learns only some of the members at first learns these.
pub const SERVER_TAG: (&str, &str) = ("role", "consul");
