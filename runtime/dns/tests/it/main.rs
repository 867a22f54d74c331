//! Tests the DNS face as a whole: dialogues, recorded responses, sockets and memory.

mod availability_zones;
mod changes;
mod dialogue;
mod odd_names;
mod on_demand;
mod reasons;
mod recursors;
mod schemes;
mod sockets;
mod stories;
mod tcp;
mod why;
