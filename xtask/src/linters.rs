//! Checks the project's files in Python, JavaScript and shell, and its workflows.
//!
//! The linters are installed into `target/linters`, in the versions of `xtask/linters`; shellcheck is a Debian package.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::packages::{self, Set, npm, pip};
use crate::shell::{self, run};
use crate::tools::ACTIONLINT;
use crate::{docs, tidy};

/// The programs that are not installed into `target`, each with its Debian package.
const TOOLS: &[&str] = &["shellcheck=shellcheck"];

/// The directory with the pinned versions and the settings of the linters.
const PINNED_IN: &str = "xtask/linters";

/// The JavaScript below this directory is that of the web UI, and is formatted with Prettier.
const WEB_PAGE: &str = "integrations/admin/";

/// The types of the responses that the web UI reads, and the script that generates them.
const UI_TYPES: &str = "integrations/admin/ui-types/responses.d.ts";
const UI_TYPES_GENERATOR: &str = "integrations/admin/ui-types/generate.js";

const PYTHON: Set = Set { name: "python", pins: &["requirements.txt"], install: pip };
const NODE: Set = Set {
    name: "node",
    pins: &["package.json", "package-lock.json", "tsconfig.json"],
    install: npm,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Language {
    Python,
    JavaScript,
    Shell,
}

/// Installs the linters and runs them; with `fix` they also correct what they can. A linter that cannot be installed is
/// a warning, or an error if all downloads are required.
pub fn check(fix: bool) -> Result<()> {
    run(Command::new(".ci/need").args(TOOLS))?;
    let texts = tidy::committed_texts()?;
    let files = |language| -> Vec<&str> {
        let files = texts.iter().filter(|(path, text)| language_of(path, text) == Some(language));
        files.map(|(path, _)| path.as_str()).collect()
    };
    let root = shell::target_directory()?.join("linters");
    let required = shell::requires_what_is_fetched();
    let can_check = |set: &Set| {
        let there = packages::install(set, Path::new(PINNED_IN), &root, required);
        there.inspect(|there| warn_unless(*there, set.name))
    };

    if can_check(&PYTHON)? {
        check_python(&files(Language::Python), &root.join(PYTHON.name), fix)?;
    }
    if can_check(&NODE)? {
        check_ui_types(&root.join(NODE.name), fix)?;
        check_java_script(&files(Language::JavaScript), &root.join(NODE.name), fix)?;
    }
    let shellcheck = shell::find("shellcheck").is_some();
    ensure!(shellcheck || !required, "shellcheck is not installed");
    warn_unless(shellcheck, "shell");
    if shellcheck {
        // A script finds the files that it reads relative to itself.
        let options = ["--external-sources", "--source-path=SCRIPTDIR"];
        run(Command::new("shellcheck").args(options).args(files(Language::Shell)))?;
    }
    let actionlint = ACTIONLINT.install()?;
    warn_unless(actionlint.is_some(), "workflow");
    let workflows = texts.keys().filter(|path| path.starts_with(".github/workflows/"));
    actionlint.map_or(Ok(()), |program| run(Command::new(program).args(workflows)))
}

fn warn_unless(can_check: bool, scripts: &str) {
    if !can_check {
        eprintln!("warning: the {scripts} scripts are not checked");
    }
}

fn check_python(files: &[&str], installed: &Path, fix: bool) -> Result<()> {
    let mut ruff = Command::new(installed.join("bin/ruff"));
    ruff.args(["check", "--quiet", "--isolated", "--no-cache", "--line-length=120"]);
    run(ruff.args(fix.then_some("--fix")).args(files))?;
    // Scripts of different directories may have the same name, so mypy checks one directory at a time.
    let directories: BTreeSet<_> = files.iter().map(|file| Path::new(file).parent()).collect();
    for directory in directories {
        let mut mypy = Command::new("python3");
        mypy.args(["-m", "mypy", "--no-error-summary", "--scripts-are-modules", "--config-file"]);
        mypy.arg(Path::new(PINNED_IN).join("python/mypy.ini"));
        mypy.arg("--cache-dir").arg(installed.join("cache")).env("PYTHONPATH", installed);
        run(mypy.args(files.iter().filter(|file| Path::new(file).parent() == directory)))?;
    }
    Ok(())
}

/// Fails if the web UI's types differ from the OpenAPI document. With `fix`, it rewrites them instead.
fn check_ui_types(installed: &Path, fix: bool) -> Result<()> {
    let document = installed.join("openapi.json");
    std::fs::write(&document, docs::openapi_document()?)
        .with_context(|| format!("write {}", document.display()))?;

    let mut node = Command::new("node");
    node.arg(UI_TYPES_GENERATOR).arg(document).arg(installed.join("node_modules"));
    let expected = format!("{}\n", shell::output(&mut node)?.trim_end());

    if fix {
        return std::fs::write(UI_TYPES, expected).with_context(|| format!("write {UI_TYPES}"));
    }

    let committed =
        std::fs::read_to_string(UI_TYPES).with_context(|| format!("read {UI_TYPES}"))?;
    ensure!(committed == expected, "{UI_TYPES} is out of date; run `cargo xtask fix`");
    Ok(())
}

fn check_java_script(files: &[&str], installed: &Path, fix: bool) -> Result<()> {
    let programs = installed.join("node_modules/.bin");
    let mut oxlint = Command::new(programs.join("oxlint"));
    run(oxlint.args(["--deny-warnings"]).args(fix.then_some("--fix")).args(files))?;

    let mut prettier = Command::new(programs.join("prettier"));
    prettier.args([if fix { "--write" } else { "--check" }, "--log-level=warn"]);
    prettier.arg("--config").arg(Path::new(PINNED_IN).join("node/prettier.json"));
    run(prettier.args(files.iter().filter(|file| file.starts_with(WEB_PAGE))))?;

    // With files as arguments, the compiler would ignore its settings.
    let root = std::env::current_dir().context("find the current directory")?;
    let files: Vec<_> = files.iter().map(|file| root.join(file)).collect();
    let project = installed.join("files.json");
    std::fs::write(&project, json!({ "extends": "./tsconfig.json", "files": files }).to_string())
        .with_context(|| format!("write {}", project.display()))?;
    run(Command::new(programs.join("tsc")).arg("--project").arg(project))
}

/// The language of a file by the ending of its name, or by its first line if there is no ending.
fn language_of(path: &str, text: &str) -> Option<Language> {
    let name = path.rsplit('/').next().unwrap_or(path);
    match name.rsplit_once('.') {
        Some((_, "py")) => Some(Language::Python),
        Some((_, "js" | "cjs" | "mjs" | "ts")) => Some(Language::JavaScript),
        Some((_, "sh")) => Some(Language::Shell),
        Some(_) => None,
        None => {
            let program = text.lines().next()?.strip_prefix("#!")?;
            let words = program.split_whitespace().map(|word| word.rsplit('/').next());
            match words.flatten().find(|word| *word != "env" && !word.starts_with('-'))? {
                "python" | "python3" => Some(Language::Python),
                "node" => Some(Language::JavaScript),
                "sh" | "bash" => Some(Language::Shell),
                _ => None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_a_language_by_its_name_or_its_first_line() {
        let check = |path, text, expected| {
            assert_eq!(language_of(path, text), expected, "{path} {text}");
        };
        check("a.b/walk.py", "", Some(Language::Python));
        check("walk.js", "", Some(Language::JavaScript));
        check("responses.d.ts", "", Some(Language::JavaScript));
        check("own.sh", "", Some(Language::Shell));
        check("a.b/play", "#!/usr/bin/env python3\n", Some(Language::Python));
        check("a.b/play", "#!/usr/bin/env -S node\n", Some(Language::JavaScript));
        check("a.b/play", "#!/bin/sh -e\n", Some(Language::Shell));
        check("rules", "#!/usr/bin/make -f\n", None);
        check("play", "#! no program", None);
        check("LICENSE", "Copyright", None);
        check("README.md", "#!/bin/sh\n", None);
    }
}
