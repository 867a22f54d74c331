//! The error texts of Consul's HTTP API that our server writes and our commands recognize.
//!
//! The API has no error codes, so only the body tells the causes of one status apart. The commands also talk to Consul
//! itself, so these texts must not be reworded.

/// Begins the error for a datacenter that the agent cannot reach.
pub const NO_PATH_TO_DATACENTER: &str = "No path to datacenter";

/// The error for a token that is used before ACLs are bootstrapped.
pub const NOT_BOOTSTRAPPED: &str = "ACL system must be bootstrapped before making any requests that require authorization: ACL not found";

/// Whether a body reports [`NOT_BOOTSTRAPPED`], whatever surrounds the decisive words.
pub fn is_not_bootstrapped(body: &str) -> bool {
    body.contains("must be bootstrapped")
}

/// A permission such as `agent:read`, as a denial names it.
pub fn quote_permission(permission: &str) -> String {
    format!("'{permission}'")
}

/// Whether the body of a denial names this permission as the missing one.
pub fn lacks_permission(body: &str, permission: &str) -> bool {
    body.contains(&quote_permission(permission))
}
