//! Sends requests to a server with a catalog and an agent in memory.

mod mesos_dns;
mod names;
