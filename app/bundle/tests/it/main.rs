//! Sends requests to a server with a catalog and an agent in memory.

mod allocations;
mod dialects;
mod hostile;
mod hosts;
mod manual;
mod names;
mod requests;
mod rights;
mod routes;
mod support;
