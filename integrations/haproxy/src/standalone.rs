//! HAProxy's configuration without an agent, for the commands that replace Marathon-LB, servicerouter and the bridge.
//!
//! Every change is a new file and a reload by a command. All functions block.
//!
//! | part | module |
//! |---|---|
//! | apps → a configuration that HAProxy accepts | `router`, with the options of `dialects` |
//! | the bridge's sections → the same | `bridge` |
//! | the files on disk | `installation` |
//! | the reload | `reload` |
//! | the new servers for the worker that a reload replaces | `handover` |

mod bridge;
mod dialects;
mod handover;
mod installation;
mod reload;
mod router;

use marathon_lb::commands::{Destination, Driver, Outcome, Router, Setup, UpdateError};
use rutter_core::Finding;
use std::collections::BTreeSet;
use std::path::Path;

/// The HAProxy of those commands.
#[derive(Default)]
pub struct Standalone;

impl Driver for Standalone {
    fn router(&self, setup: Setup, destination: Destination) -> Box<dyn Router> {
        Box::new(router::Router::new(setup, destination))
    }

    fn install(
        &self,
        sections: &str,
        destination: Destination,
    ) -> Result<(Outcome, Vec<Finding>), UpdateError> {
        bridge::install(sections, destination)
    }

    fn processes(&self, config: &Path) -> BTreeSet<i32> {
        reload::processes(config)
    }

    fn stop(&self, config: &Path) {
        reload::stop(config);
    }
}
