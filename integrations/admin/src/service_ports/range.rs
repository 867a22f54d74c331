//! The block `service_ports`, with which an operator limits the ports that servers reserve and proxies open.

use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::{Block, Extension, Parts, Setup, block};
use rutter_core::BoxFuture;
use sinks::ports::AllowedPorts;

const NAME: &str = "service_ports";

const MIN_PORT: Key = Key::whole("min_port", "the lowest service port", 1024, 1, 65_535);
const MAX_PORT: Key = Key::whole("max_port", "the highest service port", 65_535, 1, 65_535);

const KEYS: &[Key] = &[MIN_PORT, MAX_PORT];

pub const BLOCK: Block =
    Block { name: NAME, read, domain: |_| None, cluster_keys: KEYS, fixed: KEYS, holds: &[] };

fn read(tree: Tree, blocks: &mut http::Extensions) -> Result<(), Vec<Diagnostic>> {
    let (_, range) = block::read(NAME, block::members(NAME, tree)?, KEYS, |settings, errors| {
        let first = errors.check(MIN_PORT, u16::try_from(settings.whole(&MIN_PORT)));
        let last = errors.check(MAX_PORT, u16::try_from(settings.whole(&MAX_PORT)));
        if last < first {
            errors.check::<()>(
                MAX_PORT,
                Err(format!("it is below min_port ({first}), so no port would be allowed")),
            );
        }

        first..=last
    })?;

    blocks.insert(AllowedPorts(range));
    Ok(())
}

/// Passes the range to the sinks, if the configuration has the block.
pub fn extension(setup: &Setup) -> Option<Box<dyn Extension>> {
    Some(Box::new(Limit(setup.blocks.get::<AllowedPorts>()?.clone())))
}

struct Limit(AllowedPorts);

impl Extension for Limit {
    fn start(&self, _setup: &Setup, parts: Parts) -> Option<BoxFuture<'static, ()>> {
        parts.for_sinks.insert(self.0.clone());
        None
    }
}
