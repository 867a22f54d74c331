//! The processors for which rutter is released.

use std::io::Read;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::shell;

/// A kind of processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Architecture {
    /// Debian's name, which the archives have too.
    pub name: &'static str,
    /// Rust's name.
    processor: &'static str,
    /// `e_machine` in the header of an ELF file.
    machine: u16,
}

/// All of a release.
pub const ALL: [Architecture; 2] = [
    Architecture { name: "amd64", processor: "x86_64", machine: 62 },
    Architecture { name: "arm64", processor: "aarch64", machine: 183 },
];

impl Architecture {
    /// That of this machine.
    pub fn host() -> Result<Architecture> {
        let found = ALL.into_iter().find(|it| it.processor == std::env::consts::ARCH);
        found.context("a release is built on x86-64 or arm64; `cargo install` works elsewhere")
    }

    /// The architecture with this name of Debian.
    pub fn named(name: &str) -> Result<Architecture> {
        let found = ALL.into_iter().find(|architecture| architecture.name == name);
        found.context("the architectures are amd64 and arm64")
    }

    /// That of a built program.
    pub fn of(program: &Path) -> Result<Architecture> {
        let mut header = Vec::new();
        let read = std::fs::File::open(program).and_then(|it| it.take(20).read_to_end(&mut header));
        read.with_context(|| format!("read {}", program.display()))?;
        Architecture::in_header(&header).with_context(|| {
            format!("{} is no Linux program for x86-64 or arm64", program.display())
        })
    }

    fn in_header(header: &[u8]) -> Option<Architecture> {
        if !header.starts_with(b"\x7fELF") {
            return None;
        }

        let machine = header.get(18..20)?;
        ALL.into_iter().find(|it| it.machine.to_le_bytes() == machine)
    }

    /// The compiler's target. With musl the program is static, and needs no library of the machine.
    pub fn target(self) -> String {
        format!("{}-unknown-linux-musl", self.processor)
    }

    /// The emulator in which this machine runs such a program, unless it needs none. A missing one is installed.
    pub fn emulator(self) -> Result<Option<String>> {
        if self == Architecture::host()? {
            return Ok(None);
        }

        let emulator = format!("qemu-{}-static", self.processor);
        shell::run(Command::new(".ci/need").arg(format!("{emulator}=qemu-user-static")))?;
        Ok(Some(emulator))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_architecture_is_read_from_the_header_of_a_program() {
        let check = |begin: &[u8], machine: &[u8], expected| {
            let header = [begin, &[0; 14], machine].concat();
            assert_eq!(Architecture::in_header(&header).map(|it| it.name), expected);
        };
        check(b"\x7fELF", &[0x3e, 0], Some("amd64"));
        check(b"\x7fELF", &[0xb7, 0], Some("arm64"));
        check(b"\x7fELF", &[0xf3, 0], None);
        check(b"\x7fELF", &[0x3e], None);
        check(b"#!/b", &[0x3e, 0], None);
    }
}
