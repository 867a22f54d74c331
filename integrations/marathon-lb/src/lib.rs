//! Marathon-LB's interface: its labels, its templates and its commands. The crate `haproxy` renders and loads the result.
//!
//! | step | module | pure |
//! |---|---|---|
//! | view → apps with their tasks | [`apps`] | yes |
//! | apps and their `labels` → routes | [`routes`] | yes |
//! | the texts from which a configuration is made | [`templates`] | yes |
//! | the commands that replace Marathon-LB, servicerouter and the bridge | [`commands`] | no |

pub mod app;
pub mod apps;
pub mod commands;
mod diagnostic;
pub mod labels;
mod manual;
mod options;
pub mod route;
pub mod routes;
mod served;
pub mod templates;

pub use diagnostic::{EdgeDiagnostic, Shortage};
pub use options::{Dialect, Options, Trusted, environment, has_group};
#[doc(hidden)] // For the tests of sources.
pub use served::{ready_servers, ready_servers_of};
