//! Routes: a host name or a port belongs to a service.

mod api;
mod edge;
mod owners;
mod ports;
mod switches;
