//! `soak system`: builds the packages that the scripts in `testing/system` test on booted releases of Debian.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::components::Components;
use crate::package::{self, Recipe};
use crate::shell::{self, run};

/// The programs that it needs, each with its Debian package.
const PROGRAMS: &str = "qemu-system-x86_64=qemu-system-x86 debootstrap=debootstrap mkfs.ext4=e2fsprogs \
                        ssh=openssh-client python3=python3 dh=debhelper patchelf=patchelf";

/// The releases of Debian that `testing/system/guest` boots.
pub const RELEASES: [&str; 3] = ["11", "12", "13"];

/// One run on a new guest for each release.
pub struct SystemTest<'a> {
    pub program: &'a Path,
    pub released_program: &'a Path,
    /// The commit whose unit and maintainer scripts the released package gets.
    pub released_commit: &'a str,
    pub releases: &'a [&'a str],
    pub keeps_guest: bool,
}

impl SystemTest<'_> {
    pub fn run(&self) -> Result<()> {
        run(Command::new(".ci/need").args(PROGRAMS.split_whitespace()).env("REQUIRE_ALL", "1"))?;

        let packages = shell::target_directory()?.join("system/packages");
        shell::empty_directory(&packages)?;
        self.build_packages(&packages)?;

        for release in self.releases {
            println!("Debian {release}");
            let mut test = Command::new("testing/system/run");
            test.env("DEBIAN", release).arg(&packages);
            run(test.args(self.keeps_guest.then_some("--keep")))?;
        }
        Ok(())
    }

    fn build_packages(&self, directory: &Path) -> Result<()> {
        let mut export = Command::new("git");
        export.args(["archive", self.released_commit, package::SOURCES, "--output"]);
        run(export.arg(directory.join("released.tar")))?;
        run(Command::new("tar").args(["-xf", "released.tar"]).current_dir(directory))?;

        let components = Components::find()?;
        for (name, program, sources) in [
            ("new.deb", self.program, Path::new(package::SOURCES)),
            ("released.deb", self.released_program, &directory.join(package::SOURCES)),
        ] {
            // An emulated processor would need minutes to decompress a debug build.
            let recipe = Recipe { sources, compresses: false };
            let built = package::build_with(&recipe, program, &components)?;
            shell::copy(&built, &directory.join(name))?;
        }
        Ok(())
    }
}
