//! Golden files, and the tables of the manual that tests make. With `UPDATE_GOLDEN=1` they are rewritten instead of compared.

use anyhow::{Context, Result, ensure};

use crate::binary::workspace;

const BEGIN: &str = "<!-- made from the code: cargo xtask golden --update --full blackbox -->\n";
const END: &str = "<!-- end -->\n";

/// Compares the text between the markers of a page in `docs/manual` with `made`.
pub fn table(page: &str, made: &str) -> Result<()> {
    let path = workspace().join("docs/manual").join(page);
    let text = std::fs::read_to_string(&path)?;
    let (before, rest) = text.split_once(BEGIN).context("a marker precedes the table")?;
    let (is, after) = rest.split_once(END).context("a marker follows the table")?;
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return Ok(std::fs::write(&path, format!("{before}{BEGIN}{made}{END}{after}"))?);
    }
    ensure!(
        is == made,
        "docs/manual/{page} differs; `cargo xtask golden --update --full blackbox`:\n{made}"
    );
    Ok(())
}

/// Compares a whole file with `made`. `name` is its path within the workspace.
pub fn file(name: &str, made: &str) -> Result<()> {
    let path = workspace().join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return Ok(std::fs::write(&path, made)?);
    }

    let expected = std::fs::read_to_string(&path).with_context(|| format!("cannot read {name}"))?;
    ensure!(
        expected == made,
        "{name} differs; `cargo xtask golden --update --full blackbox`:\n{made}"
    );
    Ok(())
}
