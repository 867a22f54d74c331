//! Builds the fastest program: optimised across crates, and by a profile of the benchmarks' load.
//!
//! Source: the rustc book, "Profile-guided Optimization". Decision 0035.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::architecture::Architecture;
use crate::shell::{self, cargo, run};
use crate::{bench, tools};

/// Cargo's profile for a program that is released.
const DIST: &str = "dist";

/// The flags of the program with counters, which runs only once and is not worth optimising across crates.
///
/// We cannot turn that off in cargo's profile. The names of functions depend on the profile, and the counts are only
/// found again under the same names. They do not depend on these flags, which come after cargo's own.
const COUNTING: &[&str] =
    &["-Cprofile-generate", "-Clto=off", "-Clinker-plugin-lto=no", "-Cembed-bitcode=no"];

/// Makes the linker put the code that the load has run on pages of its own, so that less of the file is resident.
const HOT_PAGES: &[&str] = &["-Clink-arg=-z", "-Clink-arg=keep-text-section-prefix"];

/// Links with the compiler's own linker and musl. Zig would link its own C library, whose `memset` writes single bytes.
const STATIC: &[&str] = &["-Clinker=rust-lld", "-Clink-self-contained=yes"];

/// Where a program runs.
#[derive(Clone, Copy)]
enum Platform {
    /// With the C library of this machine.
    Native,
    /// On any Linux with this processor. Zig compiles the libraries that are written in C.
    Static(Architecture),
}

/// Builds the program for this machine as `target/dist/rutter`, and returns that path.
pub fn build() -> Result<PathBuf> {
    let directory = shell::target_directory()?.join("dist");
    let built = trained(Platform::Native)?;
    shell::make_directory(&directory)?;
    Ok(directory.join(shell::copy_into(&built, &directory)?))
}

/// Builds a static program without symbols, and returns its path. Only one that this machine can run is optimised by
/// the load. With a `profile` of cargo it is built once, with that.
pub fn build_static(architecture: Architecture, profile: Option<&str>) -> Result<PathBuf> {
    let platform = Platform::Static(architecture);
    let built = match profile {
        None if architecture == Architecture::host()? => trained(platform)?,
        _ => Build { profile: profile.unwrap_or(DIST), ..Build::new(platform) }.run()?,
    };

    // Unlike `strip`, the compiler's own tool reads all architectures. Without rustup's component
    // llvm-tools, it does not find LLVM's library by itself.
    let libraries = Path::new(&print("sysroot")?).join("lib");
    let stripped = built.with_extension("stripped");

    run(Command::new(compilers_tool("rust-objcopy")?)
        .env("LD_LIBRARY_PATH", libraries)
        .arg("--strip-all")
        .arg(&built)
        .arg(&stripped))?;
    Ok(stripped)
}

/// Builds the program with counters, runs the load, builds it again, and returns its path.
fn trained(platform: Platform) -> Result<PathBuf> {
    let merger = profile_merger()?;
    let home = shell::target_directory()?.join("profiled");
    let counts = home.join("counts");
    let profile = home.join("rutter.profdata");

    let mut load = Command::new(bench::build_generator(bench::Fleet::Without)?);
    let counting = Build { all_crates: COUNTING, ..Build::new(platform) }.run()?;

    shell::empty_directory(&counts)?;
    load.arg("--train").env("RUTTER_BIN", counting).stdout(Stdio::null());
    run(load.env("LLVM_PROFILE_FILE", counts.join("%m.profraw")))?;
    run(Command::new(merger).arg("merge").arg("--output").arg(&profile).arg(&counts))?;

    // The compiler lists the profile among a crate's sources, so cargo keeps nothing that was built with an earlier one.
    let use_profile = format!("-Cprofile-use={}", profile.display());
    Build { all_crates: &[&use_profile], last_step: HOT_PAGES, ..Build::new(platform) }.run()
}

/// One build of the program.
struct Build<'a> {
    platform: Platform,
    /// The name of cargo's profile.
    profile: &'a str,
    /// The compiler's flags for each crate in the program.
    all_crates: &'a [&'a str],
    /// The compiler's flags for `main`, where the program is linked.
    last_step: &'a [&'a str],
}

impl Build<'_> {
    fn new(platform: Platform) -> Self {
        Build { platform, profile: DIST, all_crates: &[], last_step: &[] }
    }

    /// Builds the program, and returns its path.
    fn run(&self) -> Result<PathBuf> {
        let (mut build, target, linker) = match self.platform {
            Platform::Native => (cargo(&[]), print("host-tuple")?, &[][..]),
            Platform::Static(architecture) => (tools::zigbuild()?, architecture.target(), STATIC),
        };
        add_target(&target)?;

        build.args(["rustc", "--locked", "--package=rutter", "--bin=rutter"]);
        // With a target, the flags do not apply to build scripts and macros, so all builds share those.
        build.args(["--profile", self.profile, "--target", &target]);
        build.arg("--").args(linker).args(self.last_step);
        // Unlike `RUSTFLAGS`, this is not split at the spaces of a path.
        run(build.env("CARGO_ENCODED_RUSTFLAGS", self.all_crates.join("\x1f")))?;

        let directory = if self.profile == "dev" { "debug" } else { self.profile };
        Ok(shell::target_directory()?.join(target).join(directory).join("rutter"))
    }
}

/// Installs the standard library for a target, if it is missing.
fn add_target(target: &str) -> Result<()> {
    if Path::new(&print("sysroot")?).join("lib/rustlib").join(target).is_dir() {
        return Ok(());
    }
    let added = run(Command::new("rustup").args(["target", "add", target]));
    added.with_context(|| format!("this build needs Rust's standard library for {target}"))
}

fn compilers_tool(name: &str) -> Result<PathBuf> {
    Ok(Path::new(&print("target-libdir")?).with_file_name("bin").join(name))
}

/// `llvm-profdata` of the compiler's own version, which is installed if it is missing.
fn profile_merger() -> Result<PathBuf> {
    let merger = compilers_tool("llvm-profdata")?;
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
