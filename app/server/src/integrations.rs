//! The list of integrations.

use integration::{Command, Program};
use std::sync::LazyLock;

pub use bundle::ALL;

/// Every kind of source.
pub static SOURCES: LazyLock<Vec<sources::Plug>> =
    LazyLock::new(|| ALL.iter().flat_map(|it| it.sources).copied().collect());

/// Every kind of sink.
pub static SINKS: LazyLock<Vec<sinks::Plug>> =
    LazyLock::new(|| ALL.iter().flat_map(|it| it.sinks).copied().collect());

pub fn commands() -> impl Iterator<Item = &'static Command> {
    ALL.iter().flat_map(|it| it.commands)
}

pub fn programs() -> impl Iterator<Item = &'static Program> {
    ALL.iter().flat_map(|it| it.programs)
}

/// The module in the log lines of a crate, if that is an integration.
pub fn module(krate: &str) -> Option<&'static str> {
    ALL.iter()
        .find(|it| it.name == krate)
        .map(|it| if it.sinks.is_empty() { "sources" } else { "sinks" })
}

#[cfg(test)]
mod tests {
    use super::SOURCES;

    #[test]
    fn the_manual_has_each_key_with_its_default() {
        for plug in &*SOURCES {
            let page = format!("../../docs/manual/source-{}.md", plug.kind);
            let page = std::fs::read_to_string(&page).expect(&page);
            for row in plug.keys.iter().map(|key| key.row()) {
                assert!(page.contains(&row), "source-{}.md lacks {row}", plug.kind);
            }
        }
    }
}
