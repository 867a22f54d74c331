//! The parts of a request that may be credentials, in types that do not print them.
//!
//! Decision 0062.

mod echoes;
mod urls;

pub use echoes::Echoes;
pub use urls::{SecretUrl, UrlText};

use http::header::{HeaderValue, InvalidHeaderValue};

/// What is printed in place of a secret. Go's HTTP client does the same for a password.
pub const HIDDEN: &str = "***";

/// Creates a header value that has no `Display`, and whose `Debug` hides it. The error does not quote it either.
pub fn header_value(text: &str) -> Result<HeaderValue, InvalidHeaderValue> {
    let mut value = HeaderValue::from_str(text)?;
    value.set_sensitive(true);
    Ok(value)
}
