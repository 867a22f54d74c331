//! Builds the Debian package with debhelper in `target/package`, from `packaging/debian` and one program.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use crate::{dist, shell};

/// The files for debhelper, and the configuration that is installed.
const SOURCES: &str = "packaging/debian";

/// The file with the version; its modification time is the date of the Debian changelog.
const MANIFEST: &str = "Cargo.toml";

/// The shells, each with the path of its completions in the build.
const COMPLETIONS: &[(&str, &str)] =
    &[("bash", "bash/rutter"), ("zsh", "zsh/_rutter"), ("fish", "fish/rutter.fish")];

/// Builds the package from this program, or from one that is built first.
pub fn package(program: Option<&Path>) -> Result<()> {
    let target = shell::target_directory()?;
    let program = match program {
        Some(program) => program.to_owned(),
        None => dist::build()?,
    };
    let home = target.join("package");
    shell::empty_directory(&home)?;
    let source = home.join("source");
    lay(&program, &source)?;
    let mut build = Command::new("dpkg-buildpackage");
    build.args(["--build=binary", "--no-sign", "--no-check-builddeps"]).current_dir(&source);
    shell::run(build.stdin(Stdio::null()).stdout(Stdio::null()))?;
    println!("{}", built(&home)?.display());
    Ok(())
}

/// Creates the source directory for debhelper: its own files in `debian`, all others in `built`.
fn lay(program: &Path, source: &Path) -> Result<()> {
    let (debian, built) = (source.join("debian"), source.join("built"));
    shell::make_directory(&debian)?;
    shell::make_directory(&built.join("man"))?;
    for entry in std::fs::read_dir(SOURCES).with_context(|| format!("read {SOURCES}"))? {
        copy(&entry?.path(), &debian)?;
    }
    write(&debian.join("changelog"), changelog()?.as_bytes())?;
    copy(&Path::new(SOURCES).join("rutter.hcl"), &built)?;
    let installed = built.join("rutter");
    std::fs::copy(program, &installed).with_context(|| format!("copy {}", program.display()))?;
    for (shell, path) in COMPLETIONS {
        let path = built.join("completions").join(path);
        shell::make_directory(path.parent().context("a completion has a parent directory")?)?;
        let script = shell::output(Command::new(&installed).args(["completion", shell]))?;
        write(&path, script.as_bytes())?;
    }
    shell::output(Command::new(&installed).arg("manual-pages").arg(built.join("man"))).map(drop)
}

fn copy(file: &Path, directory: &Path) -> Result<()> {
    let name = file.file_name().context("a file has a name")?;
    std::fs::copy(file, directory.join(name))
        .with_context(|| format!("copy {}", file.display()))
        .map(drop)
}

fn write(path: &Path, text: &[u8]) -> Result<()> {
    std::fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

/// The Debian changelog, from which `dpkg-buildpackage` takes the version: a single entry for this version.
fn changelog() -> Result<String> {
    let version = env!("CARGO_PKG_VERSION");
    let date = shell::output(Command::new("date").args(["--rfc-email", "--reference", MANIFEST]))?;
    let control = std::fs::read_to_string(Path::new(SOURCES).join("control"))?;
    let maintainer = control.lines().find_map(|line| line.strip_prefix("Maintainer: "));
    let maintainer = maintainer.context("debian/control names a maintainer")?;
    Ok(format!(
        "rutter ({version}-1) unstable; urgency=medium\n\n  * Version {version}.\n\n -- {maintainer}  {}\n",
        date.trim()
    ))
}

/// The only package in the directory.
fn built(home: &Path) -> Result<PathBuf> {
    for entry in std::fs::read_dir(home)? {
        let path = entry?.path();
        if path.extension() == Some(OsStr::new("deb")) {
            return Ok(path);
        }
    }
    bail!("dpkg-buildpackage left no package in {}", home.display())
}
