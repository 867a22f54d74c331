//! The sink `haproxy`: what requests, routes and certificates cost.

pub mod requests;
mod router;
