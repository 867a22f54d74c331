//! Fakes of Marathon, a Mesos master, [ECS](ecs), [Docker](docker) and [Consul](consul), which speak the real protocols over real sockets.
//!
//! | mode of the first two | what is served |
//! |---|---|
//! | recorded | the bytes of `testing/fixtures/{marathon,mesos}`, edited where a test needs another cluster |
//! | live | a [`Cluster`]: apps that clients post, whose tasks are real `nginx` and `redis-server` processes |
//!
//! In both modes a body is sent in chunks of random length, which a seed reproduces. A test can inject a [`Fault`] for
//! a path: its responses are then cut, endless, or errors. Callers need no `async`, since the servers have a runtime of
//! their own.

pub mod cluster;
pub mod consul;
pub mod docker;
pub mod ecs;
pub mod faults;
pub mod fixtures;
pub mod http;
pub mod kubernetes;
pub mod marathon;
pub mod mesos;
pub mod stream;
pub mod systems;

pub use cluster::{Agent, Cluster};
pub use consul::Consul;
pub use docker::Docker;
pub use ecs::Ecs;
pub use faults::Fault;
pub use marathon::Marathon;
pub use mesos::Mesos;
