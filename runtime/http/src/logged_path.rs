//! The path of a request as the log shows it: without a token that is part of it.

use net::secret::HIDDEN;
use std::fmt;

/// What precedes a token. Consul's legacy API takes secrets there, and the current one gets them in place of accessors
/// by mistake.
const BEFORE_TOKEN: [&str; 4] = ["/acl/info/", "/acl/clone/", "/acl/destroy/", "/acl/token/"];

/// The path of a request, without its query. `Display` hides a token in it.
pub struct LoggedPath<'p>(pub &'p str);

impl fmt::Display for LoggedPath<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for route in BEFORE_TOKEN {
            if let Some((version, token)) = self.0.split_once(route)
                && token != "self"
            {
                return write!(out, "{version}{route}{HIDDEN}");
            }
        }

        out.write_str(self.0)
    }
}
