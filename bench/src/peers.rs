//! The configurations of the peers. A peer runs in each of them, and the one with the least CPU time is compared.
//!
//! Which one that is depends on the machine and on the load, so it is found in each run. No configuration gives up a
//! guarantee that rutter has: etcd still syncs before it responds.

/// A configuration of a peer: its name, and its settings in the peer's own form.
pub type Setup<S> = (&'static str, S);

/// The number of nginx's workers, and the directives that say how it reads files.
pub type Nginx = (&'static str, &'static str);

/// `sendfile` saves a copy of the body, but needs more system calls, so it only pays for large ones.
pub const NGINX: &[Setup<Nginx>] = &[
    ("one worker", ("1", "sendfile off;")),
    ("one worker, sendfile", ("1", "sendfile on; tcp_nopush on;")),
    ("a worker for each core", ("auto", "sendfile off;")),
];

/// Lines of Knot's section `server`. A single worker gets larger batches, and is woken less often.
pub const KNOT: &[Setup<&str>] = &[
    ("a worker for each core", ""),
    ("the same with socket-affinity", "socket-affinity: on"),
    ("one worker", "udp-workers: 1"),
];

/// Variables of etcd's environment, from which it also reads its flags.
pub type Etcd = &'static [(&'static str, &'static str)];

/// The tuned ones collect garbage and commit to the database less often; the log is synced as before.
pub const ETCD: &[Setup<Etcd>] = &[
    ("defaults", &[]),
    ("tuned", &[RARE_COLLECTION, RARE_COMMITS, FREELIST]),
    ("tuned, one thread", &[RARE_COLLECTION, RARE_COMMITS, FREELIST, ("GOMAXPROCS", "1")]),
];

const RARE_COLLECTION: (&str, &str) = ("GOGC", "400");
const RARE_COMMITS: (&str, &str) = ("ETCD_BACKEND_BATCH_INTERVAL", "1s");
const FREELIST: (&str, &str) = ("ETCD_EXPERIMENTAL_BACKEND_BBOLT_FREELIST_TYPE", "map");
