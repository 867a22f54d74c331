//! Golden files, and the tables of the manual that tests make. With `UPDATE_GOLDEN=1` they are rewritten instead of compared.

use anyhow::{Context, Result, ensure};

use crate::binary::workspace;

const BEGIN: &str = "<!-- made from the code: cargo xtask golden --update --full blackbox -->\n";
const END: &str = "<!-- end -->\n";

/// Compares the text between the markers of a page in `docs/manual` with `made`.
pub fn table(page: &str, made: &str) -> Result<()> {
    let name = format!("docs/manual/{page}");
    let text = read(&name)?;
    let (before, rest) = text.split_once(BEGIN).context("a marker precedes the table")?;
    let (_, after) = rest.split_once(END).context("a marker follows the table")?;

    file(&name, &format!("{before}{BEGIN}{made}{END}{after}"))
}

/// Compares a whole file with `made`. `name` is its path within the workspace.
pub fn file(name: &str, made: &str) -> Result<()> {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return Ok(std::fs::write(workspace().join(name), made)?);
    }

    ensure!(
        read(name)? == made,
        "{name} differs; `cargo xtask golden --update --full blackbox`:\n{made}"
    );
    Ok(())
}

fn read(name: &str) -> Result<String> {
    std::fs::read_to_string(workspace().join(name)).with_context(|| format!("cannot read {name}"))
}
