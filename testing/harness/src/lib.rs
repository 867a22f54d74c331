//! HTTP and DNS servers on a catalog in memory, for the tests of the integrations.

#[doc(hidden)]
pub mod dns;
#[doc(hidden)]
pub mod http;
