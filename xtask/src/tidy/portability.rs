//! Forbids text that is valid on one machine only: its paths, and other package registries.

use super::Diagnostic;
use super::checkout::Checkout;

/// Each is written in two parts, so that this file passes too.
const MACHINE_PATHS: &[&str] =
    &[concat!("/wo", "rk/"), concat!("/ho", "me/"), concat!("/root", "/.cargo")];

/// The only source of foreign crates.
const REGISTRY: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// Reports such a path in any file.
pub(super) fn no_paths_of_one_machine(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();
    for (path, text) in &checkout.texts {
        for (index, line) in text.lines().enumerate() {
            for found in MACHINE_PATHS.iter().filter(|start| line.contains(*start)) {
                diagnostics.push(diagnostic_at(
                    path,
                    index + 1,
                    format!("`{found}`: a path of one machine"),
                ));
            }
        }
    }
    diagnostics
}

/// Cargo.lock must name only the public registry, and no configuration may redirect it.
pub(super) fn one_public_registry(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();
    for (path, text) in &checkout.texts {
        for (index, line) in text.lines().enumerate() {
            let elsewhere = match path.rsplit('/').next() {
                Some("Cargo.lock") => line.starts_with("source = ") && !line.contains(REGISTRY),
                Some("config.toml" | "config") if path.contains(".cargo/") => {
                    line.contains("replace-with") || line.contains("registry =")
                }
                Some(".npmrc" | "pip.conf") => true,
                _ => false,
            };
            if elsewhere {
                let message =
                    "crates must come from the public registry, which needs no configuration";
                diagnostics.push(diagnostic_at(path, index + 1, message.into()));
            }
        }
    }
    diagnostics
}

fn diagnostic_at(path: &str, line: usize, message: String) -> Diagnostic {
    Diagnostic { path: path.into(), line, rule: "portability", message }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    #[track_caller]
    fn check(path: &str, text: &str, expected: &[&str]) {
        let checkout = checkout_of("m", &[(path, text)]);
        let mut diagnostics = no_paths_of_one_machine(&checkout);
        diagnostics.extend(one_public_registry(&checkout));
        assert_eq!(messages(&diagnostics), expected);
    }

    #[test]
    fn a_path_of_one_machine_is_refused() {
        let path = concat!("/wo", "rk/main");
        let message = format!("README.md:2: `{}`: a path of one machine [portability]", &path[..6]);
        check("README.md", &format!("run\n`cd {path}`\n"), &[&message]);
        check("README.md", "a framework/work of art\n", &[]);
    }

    #[test]
    fn crates_come_from_the_public_registry() {
        check("Cargo.lock", &format!("source = \"{REGISTRY}\"\n"), &[]);
        let message = ":1: crates must come from the public registry, which needs no configuration [portability]";
        let lock = format!("Cargo.lock{message}");
        check("Cargo.lock", "source = \"registry+https://mirror.example/index\"\n", &[&lock]);
        let config = format!(".cargo/config.toml{message}");
        check(".cargo/config.toml", "replace-with = \"mirror\"\n", &[&config]);
        check(".cargo/config.toml", "[alias]\nxtask = \"run\"\n", &[]);
    }
}
