//! Sends requests to a server with a catalog and an agent in memory.

mod cluster;
mod guards;
mod same_task;
mod support;
mod why;
