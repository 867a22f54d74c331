//! A joined agent with a cold cache gives the same result as a server with the same token, also after changes.
//!
//! The server is the judge. Each module also has a quick test, which fails if the program has a read route, a template
//! function or a kind of sink that the module does not compare.

mod routes;
mod sinks;
mod stage;
mod templates;
