//! Keys and blocks that Consul does not have; each key has its meaning, default and limits.
//!
//! A new key needs a constant, a place in [`KEYS`], and a row in `table`.

use gocompat::settings::Key;
use std::time::Duration;

/// Writes are rejected if less than this is free on the disk.
pub const DISK_RESERVE_BYTES: Key = Key::whole(
    "disk_reserve_bytes",
    "free disk, in bytes, below which writes are refused; less leaves the log no room to stop gracefully",
    64 << 20,
    0,
    i64::MAX,
);

/// Which later instances a drain covers.
pub const DRAIN_SCOPE: Key = Key::text_or(
    "drain_scope",
    "[which later instances a drain covers](deployments.md#how-long-a-drain-lasts): `registration`, `program` or `service`; if it is empty, a server uses `service`, and a client agent follows its server",
    "",
);

/// Which rows a client agent holds.
pub const REPLICA: Key = Key::text_or(
    "replica",
    "what a client agent caches: `partial`, the data that is requested from it, or `full`, the whole catalog, which needs as much memory as on a server",
    "partial",
);

/// When a client agent releases rows.
pub const REPLICA_IDLE_TIME: Key = Key::duration(
    "replica_idle_time",
    "a client agent evicts cached data that nobody has requested during this time, or at most twice as long; less saves memory and traffic, more keeps more answers for an outage",
    Duration::from_secs(3600),
    Duration::from_secs(1),
    Duration::from_secs(365 * 24 * 3600),
);

/// How much a client agent holds.
pub const REPLICA_MAX_BYTES: Key = Key::whole(
    "replica_max_bytes",
    "the estimated memory, in bytes, of the data that a client agent caches because it was requested, and as much for each other datacenter; with less, servers answer more reads, and these fail in an outage",
    512 << 20,
    4 << 20,
    i64::MAX,
);

/// Which zones of its servers a client agent serves.
pub const SERVER_ZONES: Key = Key::text_or(
    "server_zones",
    "which [zones of its servers](dns.md#the-zones-of-the-servers) a client agent answers: `all`, `none`, or `auto` for all on an invited machine without `recursors`",
    "auto",
);

/// The newest format that a server reads.
pub const MAX_FORMAT: Key = Key::whole(
    "max_format",
    "the newest format of stored data that this server reads and lets its cluster write, to keep the way back to an older version open; 0 for that of the program",
    0,
    0,
    u32::MAX as i64,
);

/// All keys outside of blocks.
pub const KEYS: &[Key] = &[
    DISK_RESERVE_BYTES,
    DRAIN_SCOPE,
    MAX_FORMAT,
    REPLICA,
    REPLICA_IDLE_TIME,
    REPLICA_MAX_BYTES,
    SERVER_ZONES,
];

/// The block that defines a source: `source "KIND" "NAME" { … }`.
pub const SOURCE: &str = "source";

/// The block that defines a sink: `sink "KIND" "NAME" { … }`.
pub const SINK: &str = "sink";

/// The block with resolvers for single zones: `zone_recursors { "ZONE" = ["ADDRESS"] }`.
pub const ZONE_RECURSORS: &str = "zone_recursors";

/// The block with scheduled backups: `snapshot { … }`.
pub const SNAPSHOT: &str = "snapshot";

/// The block that switches flap damping on: `flap_damping { … }`.
pub const FLAP_DAMPING: &str = "flap_damping";

/// Consul's list of watches, which is read as our blocks are.
pub const WATCHES: &str = "watches";
