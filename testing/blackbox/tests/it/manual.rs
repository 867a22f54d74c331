//! Runs the examples of the manual and the README as they are printed.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::manual::Page;
use blackbox::tools::{installed, present};

/// The README and the pages of the manual, in order.
fn pages() -> Result<Vec<PathBuf>> {
    let root = workspace();
    let mut pages = vec![root.join("README.md")];
    for entry in std::fs::read_dir(root.join("docs/manual"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "md") && !path.ends_with("README.md") {
            pages.push(path);
        }
    }
    pages[1..].sort();
    Ok(pages)
}

#[test]
fn every_example_works_as_printed() -> Result<()> {
    let tools = ["curl", "dig", "ip", "openssl", "sh", "timeout", "unshare"];
    let test = "every_example_works_as_printed";
    if !present(test, &tools) || installed(test, "aws").is_none() {
        return Ok(());
    }
    let (mut wrong, mut run) = (Vec::new(), 0);
    for path in pages()? {
        let shown = path.strip_prefix(workspace())?.display();
        let page = Page::read(&std::fs::read_to_string(&path)?);
        wrong.extend(page.unrun.iter().map(|line| format!("{shown}: not run, no `$`: {line}")));
        if page.examples.is_empty() {
            continue;
        }
        match page.run() {
            Err(error) => wrong.push(format!("{shown}: {error:#}")),
            Ok(output) => {
                for (example, output) in page.examples.iter().zip(output) {
                    run += 1;
                    if !example.fits(&output) {
                        let (command, prints) = (&example.command, example.prints.join("\n"));
                        wrong.push(format!(
                            "{shown}: {command}\n--- the page\n{prints}\n--- the output\n{output}"
                        ));
                    }
                }
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    ensure!(run > 10, "only {run} examples were found");
    Ok(())
}

#[test]
fn the_index_names_every_page() -> Result<()> {
    let index = std::fs::read_to_string(workspace().join("docs/manual/README.md"))?;
    for path in pages()?.iter().skip(1) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        ensure!(index.contains(&format!("]({name})")), "docs/manual/README.md lacks {name}");
    }
    Ok(())
}

#[test]
fn a_page_that_needs_another_agent_shows_its_command() -> Result<()> {
    for path in pages()? {
        let text = std::fs::read_to_string(&path)?;
        let Some(server) = Page::read(&text).server else { continue };
        let is_shown = text.lines().any(|line| line == server);
        ensure!(server == "rutter dev" || is_shown, "{}: {server}", path.display());
    }
    Ok(())
}
