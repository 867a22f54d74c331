//! Routes: a host name or a port belongs to a service.

mod api;
mod cluster;
mod edge;
mod https;
mod owners;
mod ports;
mod switches;
