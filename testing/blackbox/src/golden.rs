//! Golden files, and the tables of the manual that tests make. With `UPDATE_GOLDEN=1` they are rewritten instead of compared.

use anyhow::{Context, Result, ensure};

use crate::binary::workspace;

const END: &str = "<!-- end -->\n";

/// Compares the text between the markers of a page in `docs/manual` with `made`.
pub fn table(page: &str, made: &str) -> Result<()> {
    table_of("blackbox", page, made)
}

/// Like [`table`], for a table that a test of another crate makes.
pub fn table_of(krate: &str, page: &str, made: &str) -> Result<()> {
    let begin =
        format!("<!-- made from the code: cargo xtask golden --update --full {krate} -->\n");
    let name = format!("docs/manual/{page}");
    let text = read(&name)?;
    let (before, rest) = text.split_once(&begin).context("a marker precedes the table")?;
    let (_, after) = rest.split_once(END).context("a marker follows the table")?;

    file(&name, &format!("{before}{begin}{made}{END}{after}"))
}

/// Compares a whole file with `made`. `name` is its path within the workspace.
pub fn file(name: &str, made: &str) -> Result<()> {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return Ok(std::fs::write(workspace().join(name), made)?);
    }

    ensure!(
        read(name)? == made,
        "{name} differs; `cargo xtask golden --update --full CRATE`:\n{made}"
    );
    Ok(())
}

fn read(name: &str) -> Result<String> {
    std::fs::read_to_string(workspace().join(name)).with_context(|| format!("cannot read {name}"))
}
