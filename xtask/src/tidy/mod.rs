//! tidy: the project's own rules, which neither the compiler nor clippy checks.
//!
//! A rule is a function of the [`Checkout`] (the files that git would commit, and cargo's metadata) that returns
//! diagnostics, so its tests need no files. `xtask/allow.txt` lists exceptions with their reasons; an exception that is
//! no longer needed is a diagnostic itself.

mod allow;
mod check_ids;
mod checkout;
mod edges;
mod lengths;
mod links;
mod modules;
mod portability;
mod protocols;
mod purity;
mod test_names;
mod tiers;
mod walk;
mod workflows;

use std::fmt;

use anyhow::{Result, bail};

use checkout::Checkout;
pub use checkout::committed_texts;
pub use modules::normal;

/// The crates that do no IO, read no clock and use no `async`.
const PURE_CRATES: &[&str] =
    &["model", "gocompat", "policy", "catalog", "findings", "reconcile", "dnswire"];

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Diagnostic {
    path: String,
    line: usize,
    rule: &'static str,
    message: String,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {} [{}]", self.path, self.line, self.message, self.rule)
    }
}

/// Prints all diagnostics about this checkout, and fails if there are any.
pub fn check_all() -> Result<()> {
    let (checkout, unreadable) = Checkout::load()?;
    let exceptions = std::fs::read_to_string(allow::LIST)?;
    let mut diagnostics = allow::remove_exceptions(all_rules(&checkout), &exceptions);
    diagnostics.extend(unreadable);
    diagnostics.sort();
    for diagnostic in &diagnostics {
        eprintln!("{diagnostic}");
    }
    match diagnostics.len() {
        0 => Ok(()),
        count => bail!("tidy: {count} complaints"),
    }
}

fn all_rules(checkout: &Checkout) -> Vec<Diagnostic> {
    let rules: &[fn(&Checkout) -> Vec<Diagnostic>] = &[
        edges::edges_match_the_table,
        edges::no_runtime_in_pure_crates,
        edges::no_simulation_in_the_program,
        edges::lints_are_the_workspaces,
        lengths::short_files,
        modules::no_dead_files,
        modules::files_begin_with_a_description,
        check_ids::integrations_parse_no_check_id,
        purity::no_side_effects,
        portability::no_paths_of_one_machine,
        portability::one_public_registry,
        links::links_are_valid,
        links::decisions_in_the_index,
        walk::walks_name_definitions,
        test_names::tests_begin_with_a_word,
        tiers::each_test_has_a_tier,
        workflows::workflows_skip_no_test,
        protocols::rows_have_a_test,
    ];
    rules.iter().flat_map(|rule| rule(checkout)).collect()
}
