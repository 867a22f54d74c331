//! Builds the Debian package with debhelper in `target/package`, from `packaging/debian` and one program.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::architecture::Architecture;
use crate::components::{self, Components};
use crate::{dist, shell};

/// The files for debhelper, and the configuration that is installed.
pub const SOURCES: &str = "packaging/debian";

/// The unit that runs an application under `rutter run`.
pub const APPLICATION_UNIT: &str = "packaging/systemd/rutter-run@.service";

/// The file with the version; its modification time is the date of the Debian changelog.
const MANIFEST: &str = "Cargo.toml";

/// The shells, each with the path of its completions in the build.
const COMPLETIONS: &[(&str, &str)] =
    &[("bash", "bash/rutter"), ("zsh", "zsh/_rutter"), ("fish", "fish/rutter.fish")];

/// How a package for a test differs from that of a release.
pub struct Recipe<'a> {
    /// The directory that is used in place of [`SOURCES`].
    pub sources: &'a Path,
    pub compresses: bool,
}

/// Builds the package from this program, or from one that is built first, and prints its path.
pub fn package(program: Option<&Path>) -> Result<()> {
    let program = match program {
        Some(program) => program.to_owned(),
        None => dist::build()?,
    };
    println!("{}", build(&program, &Components::find()?)?.display());
    Ok(())
}

/// Builds the package of `program`, and returns its path.
pub fn build(program: &Path, components: &Components) -> Result<PathBuf> {
    build_with(&Recipe { sources: Path::new(SOURCES), compresses: true }, program, components)
}

/// Builds the package of `program` by a recipe, and returns its path.
pub fn build_with(recipe: &Recipe, program: &Path, components: &Components) -> Result<PathBuf> {
    let architecture = Architecture::of(program)?;
    let home = shell::target_directory()?.join("package");
    shell::empty_directory(&home)?;

    let source = home.join("source");
    lay(recipe, program, components, &source)?;
    document(architecture, &source.join("built"))?;

    let mut build = Command::new("dpkg-buildpackage");
    build.args(["--build=binary", "--no-sign", "--no-check-builddeps"]).current_dir(&source);
    if architecture != Architecture::host()? {
        // It is stripped already, so no tools for its architecture are needed.
        build.args(["--host-arch", architecture.name]);
        build.env("DEB_BUILD_OPTIONS", "nostrip");
    }
    if !recipe.compresses {
        build.env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    }
    shell::run(build.stdin(Stdio::null()).stdout(Stdio::null()))?;

    let package = home.join(file_name(architecture));
    ensure!(package.is_file(), "dpkg-buildpackage has not written {}", package.display());
    Ok(package)
}

/// Creates the source directory for debhelper: its own files in `debian`, all others in `built`.
fn lay(recipe: &Recipe, program: &Path, components: &Components, source: &Path) -> Result<()> {
    let debian = source.join("debian");
    let built = source.join("built");
    shell::make_directory(&debian)?;
    shell::make_directory(&built.join("man"))?;
    for entry in std::fs::read_dir(recipe.sources).context("read the files for debhelper")? {
        shell::copy_into(&entry?.path(), &debian)?;
    }
    shell::write(&debian.join("changelog"), changelog()?)?;
    shell::copy_into(&debian.join("rutter.hcl"), &built)?;
    shell::copy_into(Path::new(APPLICATION_UNIT), &built)?;
    shell::write(&built.join(components::LICENCES), components.licences()?)?;
    copy_examples_and_docs(&built)?;
    shell::copy(program, &built.join("rutter"))
}

/// The examples, the manual, and the files with which its guides install rutter in Kubernetes.
const DOCUMENT_DIRECTORIES: [&str; 4] =
    ["examples", "docs", "packaging/helm", "packaging/kubernetes"];

/// The pages outside these directories to which the manual links.
const LINKED_PAGES: [&str; 5] =
    ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md", "bench/RESULTS.md"];

/// Copies the examples and the manual into `destination`, with the files to which they refer.
pub fn copy_examples_and_docs(destination: &Path) -> Result<()> {
    for directory in DOCUMENT_DIRECTORIES {
        copy_tree(Path::new(directory), &destination.join(directory))?;
    }

    shell::make_directory(&destination.join("bench"))?;
    for page in LINKED_PAGES {
        shell::copy(Path::new(page), &destination.join(page))?;
    }
    Ok(())
}

/// Copies a directory without Python's caches. A link becomes a file, since its target may be elsewhere in the checkout.
fn copy_tree(source: &Path, destination: &Path) -> Result<()> {
    shell::make_directory(destination)?;

    for entry in std::fs::read_dir(source).with_context(|| format!("read {}", source.display()))? {
        let name = entry?.file_name();
        let path = source.join(&name);
        if !path.is_dir() {
            shell::copy(&path, &destination.join(name))?;
        } else if name != "__pycache__" {
            copy_tree(&path, &destination.join(name))?;
        }
    }

    Ok(())
}

/// Has the program in `built` write its completions and manual pages.
fn document(architecture: Architecture, built: &Path) -> Result<()> {
    // They get the name of the program's file, which is why we run this copy.
    let program = built.join("rutter");
    let emulator = architecture.emulator()?;
    let rutter = |command: &str| {
        let mut rutter = match &emulator {
            Some(emulator) => {
                let mut emulated = Command::new(emulator);
                emulated.arg(&program);
                emulated
            }
            None => Command::new(&program),
        };
        rutter.arg(command);
        rutter
    };

    for (shell, path) in COMPLETIONS {
        let path = built.join("completions").join(path);
        shell::make_directory(path.parent().context("a completion has a parent directory")?)?;
        shell::write(&path, shell::output(rutter("completion").arg(shell))?)?;
    }
    shell::output(rutter("manual-pages").arg(built.join("man"))).map(drop)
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

/// The name that Debian's tools give to the package.
pub fn file_name(architecture: Architecture) -> String {
    format!("rutter_{}-1_{}.deb", env!("CARGO_PKG_VERSION"), architecture.name)
}
