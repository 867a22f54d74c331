//! Sends requests to a server with a catalog and an agent in memory.

mod names;
mod recursors;
mod route53;
