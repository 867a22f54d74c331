//! Tests of an agent with an in-memory catalog.

mod world;

mod aliases;
mod catalog_follows;
mod restarts;
mod runs_checks;
