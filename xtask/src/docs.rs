//! Builds the manual as a book with mdBook, and checks its links and their anchors with lychee.
//!
//! Pages link to the README, to examples and to measurements, and mdBook needs all of them below one directory. So the
//! book is built from a copy of these files, with the paths that they have in the checkout. The reference of
//! the HTTP API is generated into that copy.

mod reference;

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::shell::{self, run};
use crate::tidy::normal;
use crate::tools::{LYCHEE, MDBOOK};

/// The directories that are copied, besides the files of the root.
const DIRECTORIES: &[&str] = &["docs/", "examples/", "bench/"];

/// The directory of `SUMMARY.md`, which has the order of the chapters.
const MANUAL: &str = "docs/manual";

/// The directory whose index lists the subchapters of that index.
const DECISIONS: &str = "docs/decisions";

/// The page of the manual that gets the reference of the HTTP API as its subchapters.
const HTTP_GUIDE: &str = "http-api.md";

/// The line of that page that is replaced with links to them.
const REFERENCE_MARKER: &str = "<!-- chapters of the reference -->";

/// Writes the book to `target/docs/book`. Fails at a broken link; links to other sites are not followed.
pub fn build() -> Result<()> {
    let mdbook = MDBOOK.install()?.context("mdBook is not installed")?;
    let lychee = LYCHEE.install()?.context("lychee is not installed")?;
    let root = shell::target_directory()?.join("docs");
    shell::empty_directory(&root)?;
    copy_the_sources(&root)?;
    add_http_reference(&root.join("src"))?;

    std::fs::copy("docs/book.toml", root.join("book.toml")).context("copy book.toml")?;
    run(Command::new(mdbook).arg("build").arg(&root))?;

    let book = root.join("book");
    let mut check = Command::new(lychee);
    check.args(["--offline", "--include-fragments", "--no-progress", "--root-dir"]).arg(&book);
    // A link to a directory leads to no page.
    run(check.args(["--index-files", "index.html"]).arg(book.join("**/*.html")))?;

    println!("The book is at {}", book.join("index.html").display());
    Ok(())
}

fn read(path: &str) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("read {path}"))
}

fn copy_the_sources(root: &Path) -> Result<()> {
    let mut list = Command::new("git");
    list.args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]);
    let names = shell::output(&mut list)?;
    let is_source = |name: &&str| {
        let is_near = !name.contains('/') || DIRECTORIES.iter().any(|it| name.starts_with(it));
        is_near && Path::new(name).is_file()
    };
    for name in names.split('\0').filter(is_source) {
        let copy = root.join("src").join(name);
        shell::make_directory(copy.parent().unwrap_or(root))?;
        std::fs::copy(name, copy).with_context(|| format!("copy {name}"))?;
    }

    let chapters = read(&format!("{MANUAL}/SUMMARY.md"))?;
    let summary = summary(&chapters, &read(&format!("{DECISIONS}/README.md"))?);
    std::fs::write(root.join("src/SUMMARY.md"), summary).context("write the summary")
}

/// Writes the OpenAPI document and its chapters among the copied sources, and lists them in the guide and the summary.
fn add_http_reference(sources: &Path) -> Result<()> {
    let manual = sources.join(MANUAL);
    let json = openapi_document()?;
    let document = serde_json::from_str(&json).context("parse the OpenAPI document")?;
    std::fs::write(manual.join("openapi.json"), json).context("write openapi.json")?;

    let guide_entry = format!("]({MANUAL}/{HTTP_GUIDE})\n");
    let mut entries = guide_entry.clone();
    let mut links = String::new();
    for reference::Chapter { title, file, text } in reference::chapters(&document) {
        std::fs::write(manual.join(&file), text).with_context(|| format!("write {file}"))?;
        entries += &format!("  - [{title}]({MANUAL}/{file})\n");
        links += &format!("- [{title}]({file})\n");
    }
    links += "- [The OpenAPI document](openapi.json)";

    replace_in_file(&sources.join("SUMMARY.md"), &guide_entry, &entries)?;
    replace_in_file(&manual.join(HTTP_GUIDE), REFERENCE_MARKER, &links)
}

/// The OpenAPI document as JSON, without building the agent.
pub fn openapi_document() -> Result<String> {
    // With the whole workspace selected, the libraries are those that `make dev` has built.
    let mut build = shell::cargo(&["build", "--quiet", "--workspace", "--no-default-features"]);
    run(build.arg("--bin=print-openapi"))?;

    shell::output(&mut Command::new(shell::target_directory()?.join("debug/print-openapi")))
}

fn replace_in_file(path: &Path, old: &str, new: &str) -> Result<()> {
    let name = path.display();
    let text = std::fs::read_to_string(path).with_context(|| format!("read {name}"))?;
    ensure!(text.contains(old), "{name} lacks {old:?}, so the HTTP reference has no place in it");
    std::fs::write(path, text.replacen(old, new, 1)).with_context(|| format!("write {name}"))
}

/// The chapters with paths from the root, and each decision below the index of decisions.
fn summary(chapters: &str, decisions: &str) -> String {
    let mut lines = Vec::new();
    for chapter in chapters.lines().map(|line| from_the_root(MANUAL, line)) {
        let is_index = chapter.ends_with(&format!("]({DECISIONS}/README.md)"));
        lines.push(chapter);
        if is_index {
            let listed = decisions.lines().filter(|line| line.starts_with("- ["));
            lines.extend(listed.map(|line| format!("  {}", from_the_root(DECISIONS, line))));
        }
    }
    lines.join("\n") + "\n"
}

/// A line of a page in this directory, whose link begins at the root instead.
fn from_the_root(directory: &str, line: &str) -> String {
    match line.strip_suffix(')').and_then(|line| line.rsplit_once("](")) {
        // A chapter without a path is only a heading.
        Some((_, "")) | None => line.to_owned(),
        Some((title, path)) => format!("{title}]({})", normal(&format!("{directory}/{path}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_has_paths_from_the_root_and_all_decisions() {
        let chapters = "# Part\n- [C]()\n[A](../../README.md)\n- [Why](../decisions/README.md)\n- [B (c)](b.md)\n";
        let expected = "# Part\n- [C]()\n[A](README.md)\n- [Why](docs/decisions/README.md)\n  \
                        - [One](docs/decisions/0001.md)\n- [B (c)](docs/manual/b.md)\n";
        assert_eq!(summary(chapters, "# Decisions\n\nText.\n\n- [One](0001.md)\n"), expected);
    }
}
