//! The parts of a check's output that an agent writes and the doctor recognizes.
//!
//! The catalog stores only the text of a result, so both sides use these constants. They are the texts of Consul and of
//! Go, on which clients rely, and must not be reworded.

/// The whole output of an expired TTL check that never had a report, or whose last report had no output.
///
/// After any other report, the agent appends the output of that report.
pub const TTL_EXPIRED: &str = "TTL expired";

/// Begins the output of an HTTP probe that has received a response.
pub const RESPONSE_PREFIX: &str = "HTTP ";

/// Begins the output of an HTTP probe whose URL cannot be parsed.
pub const PARSE_ERROR_PREFIX: &str = "parse ";

/// Part of the output of an HTTP probe whose URL has no scheme, or neither `http` nor `https`.
pub const UNSUPPORTED_SCHEME: &str = "unsupported protocol scheme";

/// Part of the output of an HTTP probe whose URL has no host.
pub const NO_HOST: &str = "no Host in request URL";
