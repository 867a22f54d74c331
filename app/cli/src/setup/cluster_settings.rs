//! Gives a new or restored server the blocks that concern the whole cluster. Decision 0107.
//!
//! `cluster-settings.hcl` belongs to its user once it is written. A block that the machine has already is left alone.

use super::installation::Installation;
use crate::output;
use anyhow::Context;
use cluster::ClusterSettings;
use config::Loaded;
use config::cluster_blocks::ClusterBlocks;
use server::wiring::founding::check_ports;
use std::{fs, io};

pub const FILE: &str = "cluster-settings.hcl";

const HEADER: &str =
    "# The blocks that the cluster's servers had when `rutter join` or `rutter init -restore` set up this server.
# The file is yours. Make each change on all servers; `rutter status` notes where they differ.
";

/// Drafts the blocks that this machine lacks, and returns the configuration with them.
pub fn draft(
    installation: &mut Installation,
    mut loaded: Loaded,
    settings: &ClusterSettings,
) -> anyhow::Result<Loaded> {
    let file = installation.place.config().join(FILE);
    let mut text = match fs::read_to_string(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => HEADER.to_owned(),
        read => read.with_context(|| format!("cannot read {}", file.display()))?,
    };

    let present = ClusterBlocks::of(&loaded).headers;
    let mut added = Vec::new();
    for (header, lines) in settings.blocks.iter().filter(|(header, _)| !present.contains(*header)) {
        let block = block_text(header, lines);
        installation.files.insert(FILE, format!("{text}\n{block}"));

        // A server that does not start would serve none of the other blocks either.
        match installation.load().and_then(|with| check_ports(&with).map(|()| with)) {
            Ok(with_block) => {
                loaded = with_block;
                text += &format!("\n{block}");
                added.push(header.as_str());
            }
            Err(error) => {
                output::eprint(&format!(
                    "Warning: {header} does not work on this machine, so it is only a comment in {}: {error:#}",
                    file.display()
                ));
                text += &format!("\n{}", prefixed("# ", &block));
                installation.files.insert(FILE, text.clone());
            }
        }
    }

    if !added.is_empty() {
        output::print(&format!(
            "The cluster's settings go into {}: {}.",
            file.display(),
            added.join(", ")
        ));
    }
    report_gaps(&loaded, settings);
    Ok(loaded)
}

/// Names what the user must still bring to this machine.
fn report_gaps(loaded: &Loaded, settings: &ClusterSettings) {
    if !settings.left_behind.is_empty() {
        output::print(&format!(
            "These settings belong to their machines, and were not copied:\n{}",
            prefixed("  ", &settings.left_behind.join("\n")).trim_end()
        ));
    }

    for problem in ClusterBlocks::of(loaded).files.iter().filter_map(|file| file.problem()) {
        output::eprint(&format!("Warning: {problem}. Copy that file to this machine."));
    }
}

fn block_text(header: &str, lines: &str) -> String {
    if lines.is_empty() {
        return format!("{header} {{}}\n");
    }
    format!("{header} {{\n{}}}\n", prefixed("  ", lines))
}

fn prefixed(prefix: &str, text: &str) -> String {
    text.lines().flat_map(|line| [prefix, line, "\n"]).collect()
}
