//! A registration: an instance and its checks.

use crate::acl::Secret;
use crate::{Check, Instance};

/// An instance and its checks, as a client of an agent or a source registers them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Registration {
    /// The instance.
    pub instance: Instance,
    /// Its checks, definitions included.
    pub checks: Vec<Check>,
    /// The token that its definition names, or that of the client that has registered it under ACLs.
    pub token: Option<Secret>,
}
