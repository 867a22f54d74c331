//! Builds the program as it is released: optimised across crates, and by a profile of the benchmarks' load.
//!
//! Source: the rustc book, "Profile-guided Optimization". Decision 0035.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::shell::{self, cargo, run};

/// The flags for the last step of the released program: optimise it as one module, and put the code that the load has run
/// on pages of its own. They are not in cargo's profile, which must be the same for both builds because the names of
/// functions depend on it: the counting program is built sooner with thin LTO.
const LINKING: &[&str] = &["-Clto=fat", "-Clink-arg=-Wl,-z,keep-text-section-prefix"];

/// Builds the program with counters, runs the load, builds it again, and returns its path.
pub fn build() -> Result<PathBuf> {
    let (merger, target) = (profile_merger()?, shell::target_directory()?);
    let home = target.join("profiled");
    let (counts, profile) = (home.join("counts"), home.join("rutter.profdata"));
    run(&mut cargo(&["build", "--locked", "--release", "--package", "bench"]))?;
    let counting = compile(&home.join("counting"), "-Cprofile-generate", &[])?;
    shell::empty_directory(&counts)?;
    let mut train = Command::new(target.join("release/bench"));
    train.arg("--train").env("RUTTER_BIN", counting).stdout(Stdio::null());
    run(train.env("LLVM_PROFILE_FILE", counts.join("%m.profraw")))?;
    run(Command::new(merger).arg("merge").arg("--output").arg(&profile).arg(&counts))?;
    // So that nothing is kept that was compiled with an earlier profile.
    shell::empty_directory(&home.join("optimised"))?;
    let flag = format!("-Cprofile-use={}", profile.display());
    let built = compile(&home.join("optimised"), &flag, LINKING)?;
    let program = target.join("dist/rutter");
    shell::make_directory(&target.join("dist"))?;
    std::fs::copy(built, &program).with_context(|| format!("write {}", program.display()))?;
    println!("{}", program.display());
    Ok(program)
}

/// Builds the program in this directory with one flag for all crates, and others for the last step.
fn compile(directory: &Path, flag: &str, linking: &[&str]) -> Result<PathBuf> {
    let host = print("host-tuple")?;
    let mut build =
        cargo(&["rustc", "--locked", "--profile=dist", "--package=rutter", "--bin=rutter"]);
    // With a target, the flag does not apply to build scripts and macros.
    build.args(["--target", &host]).arg("--target-dir").arg(directory).arg("--").args(linking);
    // Unlike `RUSTFLAGS`, this is not split at the spaces of a path.
    run(build.env("CARGO_ENCODED_RUSTFLAGS", flag))?;
    Ok(directory.join(host).join("dist/rutter"))
}

/// `llvm-profdata` of the compiler's own version, which is installed if it is missing.
fn profile_merger() -> Result<PathBuf> {
    let merger = Path::new(&print("target-libdir")?).with_file_name("bin").join("llvm-profdata");
    if !merger.is_file() {
        let added = run(Command::new("rustup").args(["component", "add", "llvm-tools"]));
        added.context(
            "this build needs rustup's component llvm-tools; `cargo build --profile=dist` builds a \
             slower program without it",
        )?;
    }
    Ok(merger)
}

fn print(what: &str) -> Result<String> {
    Ok(shell::output(Command::new("rustc").args(["--print", what]))?.trim().to_owned())
}
