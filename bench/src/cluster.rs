//! Three servers on one machine.

pub mod members;
