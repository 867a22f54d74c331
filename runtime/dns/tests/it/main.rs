//! Tests the DNS face as a whole: dialogues, recorded responses, sockets and memory.

mod allocations;
mod availability_zones;
mod changes;
mod cloud_map;
mod dialogue;
mod hostile;
mod mesos;
mod odd_names;
mod reasons;
mod recursors;
mod schemes;
mod sockets;
mod stories;
mod tcp;
mod why;
mod world;
