//! `rutter manual-pages`: writes the help of each command as a page for `man`.

use super::failure::Outcome;
use clap::Args;
use std::path::{Path, PathBuf};

/// Writes a page for `man` about each command; used by `make package`.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter manual-pages ~/.local/share/man/man1")]
pub struct ManualPages {
    /// Directory for the pages, which must exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl ManualPages {
    /// Writes the pages of all commands in `tree`.
    pub fn run(self, mut tree: clap::Command) -> Outcome {
        tree.build();
        write(&tree, &self.directory)
            .map_err(|error| format!("cannot write {}: {error}", self.directory.display()).into())
    }
}

fn write(command: &clap::Command, directory: &Path) -> std::io::Result<()> {
    clap_mangen::Man::new(command.clone()).generate_to(directory)?;

    let below = command.get_subcommands().filter(|below| !below.is_hide_set());
    below.filter(|below| below.get_name() != "help").try_for_each(|below| write(below, directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page_with_its_flags() {
        let directory = tempfile::tempdir().expect("a directory");
        let pages = ManualPages { directory: directory.path().to_owned() };
        assert!(pages.run(super::super::tree("rutter")).is_ok());
        let page = |name| std::fs::read_to_string(directory.path().join(name)).expect("a page");
        assert!(page("rutter.1").contains("rutter\\-agent(1)"), "{}", page("rutter.1"));
        assert!(page("rutter-agent.1").contains(r"\fB\-\-data\-dir\fR"));
        assert!(page("rutter-catalog-services.1").contains("rutter catalog services"));
    }
}
