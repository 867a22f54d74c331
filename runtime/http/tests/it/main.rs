//! Sends HTTP requests to a server with a catalog and an agent in memory.

mod agent;
mod blocking;
mod cached;
mod cluster;
mod dialects;
mod endpoints;
mod filters;
mod guards;
mod hosts;
mod long;
mod mesh;
mod mesos_dns;
mod missing_data;
mod names;
mod others;
mod permits;
mod ports;
mod requests;
mod response_cache;
mod rights;
mod round_trip;
mod route53;
mod same_task;
mod support;
mod txn;
mod why;
