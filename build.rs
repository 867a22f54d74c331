//! Finds the commit for `rutter version`. It is compiled into `main` alone, so a new commit builds no other crate again.
//!
//! `RUTTER_COMMIT` overrides it, for a build without `.git`. Without either it is empty.
//!
//! It also links the debug program so that it is ready and starts sooner.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=RUTTER_COMMIT");
    let commit = std::env::var("RUTTER_COMMIT").ok().or_else(of_the_checkout).unwrap_or_default();
    println!("cargo::rustc-env=COMMIT={}", commit.trim());

    if variable("PROFILE") == "debug" && variable("TARGET").ends_with("-linux-gnu") {
        // The tests start the debug program thousands of times, and relocating it takes a tenth of their CPU time.
        // Optimised programs stay position-independent, because that makes them harder to exploit.
        println!("cargo::rustc-link-arg-bins=-no-pie");

        // Each edit links the program again, and the search for unused functions takes a fifth of that time.
        println!("cargo::rustc-link-arg-bins=-Wl,--no-gc-sections");
    }
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

fn of_the_checkout() -> Option<String> {
    // Sources that were unpacked within another repository do not have its commit.
    if !Path::new(".git").exists() {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "reftable"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        // A missing file would count as changed in each build. A packed branch gets its file with the next commit.
        let depth = if name.starts_with("refs/") { usize::MAX } else { 1 };
        if let Some(path) = Path::new(&path).ancestors().take(depth).find(|it| it.exists()) {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let done =
        Command::new("git").args(arguments).output().ok().filter(|it| it.status.success())?;
    Some(String::from_utf8(done.stdout).ok()?.trim().to_owned())
}
