//! Fuzz targets for everything that parses bytes from outside.
//!
//! A target is a function of bytes that panics if a rule is violated. The fuzzer (`main.rs`, with instrumentation and
//! libFuzzer, by `cargo xtask fuzz`) searches for such bytes. `make test-full` runs the same functions with the
//! committed inputs in `fuzz/corpus/TARGET`, without the fuzzer.
//!
//! | target | bytes | rules |
//! |---|---|---|
//! | `packet` | a DNS message | responses are valid and not too long, and both paths agree |
//! | `dns_response` | a response that `import consul` compares | it is parsed without a panic |
//! | `hcl`, `json` | a configuration file, or rules | errors have a valid position; a written tree is parsed unchanged |
//! | `list` | a plain list of instances | a line has at most one instance; a written list is parsed unchanged |
//! | `marathon_events` | Marathon's stream of events | the events are the same in whatever parts it arrives |
//! | `marathon_apps` | Marathon's list of apps or pods | each port of a task has a number |
//! | `mesos` | the state of a Mesos master, or its events | they are read the same wherever they are cut |
//! | `zookeeper` | a response of ZooKeeper | a master has a host, whose name changes no other part of a URL |
//! | `ecs_event` | an event of EventBridge | a task has an id, and is the same in a notification of SNS |
//! | `filter` | an expression | a written expression is parsed unchanged; `not` inverts each result |
//! | `template` | a template of Go | it ends within its limits; an error has a valid line |
//! | `registration` | the body of a write | an accepted write can be applied, logged, stored and served by DNS |
//! | `cloud_map` | the body of a request to Cloud Map | it is decoded and validated without a panic |
//! | `route53` | a body, a name or a path for Route 53 | written XML and printed names are parsed unchanged |
//! | `jwt` | a JWT, a set of keys, or the configuration of an auth method | it is parsed without a panic |
//! | `http2` | frames from a client of HTTP/2 | they are rewritten the same wherever they are cut |
//! | `peers` | frames between servers | they are read the same wherever they are cut |
//! | `invitation` | an invitation, or a message of its redemption | a written invitation is parsed unchanged |
//! | `gossip` | messages of other nodes, and time that passes | a node still sees itself; its datagrams are not too long |
//! | `entry` | a log entry | valid bytes are decoded, encoded and decoded to the same value |
//! | `snapshot` | frames of a snapshot | the same for a whole state |
//!
//! Decision 0048.

mod ecs;
mod files;
mod filters;
mod lists;
mod log;
mod marathon;
mod masters;
mod memory;
mod packets;
mod peers;
mod registrations;
mod templates;
mod world;

/// A target by its name.
pub type Target = (&'static str, fn(&[u8]));

/// All targets. To add one: a function, a line here, and inputs in `fuzz/corpus/NAME`.
pub const TARGETS: &[Target] = &[
    ("packet", packets::packet),
    ("dns_response", |bytes| drop(dns::answer_lines(bytes))),
    ("hcl", files::hcl),
    ("json", files::json),
    ("list", lists::list),
    ("marathon_events", marathon::events),
    ("marathon_apps", marathon::apps),
    ("mesos", masters::mesos),
    ("zookeeper", masters::zookeeper::message),
    ("ecs_event", ecs::event),
    ("filter", filters::filter),
    ("template", templates::template),
    ("registration", registrations::registration),
    ("cloud_map", bundle::aws::cloud_map::fuzz),
    ("route53", bundle::aws::route53::parse_all),
    ("jwt", consul_api::parse_jwt),
    ("http2", net::http::rewrite_frames),
    ("peers", peers::received),
    ("invitation", cluster::invitations::fuzz),
    ("gossip", gossip::fuzzing::received),
    ("entry", log::entry),
    ("snapshot", log::snapshot),
];

/// Runs a target with these bytes; a panic is a finding.
///
/// It is also a finding if the target uses more memory at any time than an input of this length may use.
pub fn run(target: fn(&[u8]), bytes: &[u8]) {
    memory::bounded(bytes.len(), || target(bytes));
}

/// The target of this name.
pub fn find(name: &str) -> Option<fn(&[u8])> {
    TARGETS.iter().find(|(known, _)| *known == name).map(|(_, target)| *target)
}
