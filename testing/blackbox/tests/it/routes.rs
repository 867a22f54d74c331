//! Routes: a host name or a port belongs to a service.

mod addresses;
mod api;
mod cluster;
mod edge;
mod effect;
mod failures;
mod files;
mod https;
mod owners;
mod ports;
mod random;
mod sites;
mod switches;
mod traffic;
mod upgrade;
mod watch;
