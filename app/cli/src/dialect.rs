//! Whose conventions a command follows. The name by which the program was invoked decides that.

/// The two names of the program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// A slip is an error, and the failure of a child program is passed on.
    Rutter,
    /// Scripts for Consul run as they do there.
    Consul,
}

impl Dialect {
    /// The dialect of the program with this file name.
    pub fn of(invoked_as: &str) -> Dialect {
        if invoked_as == "consul" { Dialect::Consul } else { Dialect::Rutter }
    }
}
