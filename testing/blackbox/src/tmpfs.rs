//! A small disk: a tmpfs in a private mount namespace, which ends with its keeper.
//!
//! The keeper is a shell that mounts the tmpfs and then waits for the end of its stdin; programs enter its namespace
//! with `nsenter`, and the test reaches the files through `/proc/PID/root`.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

/// A tmpfs that is unmounted when this value is dropped.
#[derive(Debug)]
pub struct Tmpfs {
    keeper: Child,
    dir: TempDir,
    as_root: bool,
}

impl Tmpfs {
    /// Mounts a tmpfs of this size. Fails if namespaces are not allowed.
    pub fn mount(bytes: u64) -> Result<Tmpfs> {
        let dir = TempDir::with_prefix("rutter-small-")?;
        let as_root = nix::unistd::geteuid().is_root();
        let script = "mount -t tmpfs -o size=$2 tmpfs \"$1\" && echo mounted && read line";
        let mut command = Command::new("unshare");
        command
            .arg(if as_root { "-m" } else { "-mr" })
            .args(["sh", "-c", script, "sh"])
            .arg(dir.path());
        command.arg(bytes.to_string()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut keeper = command.spawn().context("unshare")?;
        let mut line = String::new();
        let output = keeper.stdout.take().context("stdout is piped")?;
        BufReader::new(output).read_line(&mut line)?;
        let small = Tmpfs { keeper, dir, as_root };
        ensure!(line == "mounted\n", "the tmpfs was not mounted");
        Ok(small)
    }

    /// The mount point, for programs in the namespace.
    pub fn inside(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    /// The mount point, for the test.
    pub fn outside(&self) -> PathBuf {
        let path =
            self.dir.path().strip_prefix("/").expect("temporary directories have absolute paths");
        PathBuf::from(format!("/proc/{}/root", self.keeper.id())).join(path)
    }

    /// Arguments that run a program in the namespace when they precede its command line.
    pub fn enter(&self) -> Vec<String> {
        let pid = self.keeper.id().to_string();
        let how: &[&str] =
            if self.as_root { &["-m"] } else { &["-U", "-m", "--preserve-credentials"] };
        let mut words = vec!["nsenter".to_owned(), "-t".to_owned(), pid];
        words.extend(how.iter().map(|&w| w.to_owned()));
        words.push("--".to_owned());
        words
    }

    /// Free bytes.
    pub fn free(&self) -> Result<u64> {
        let stat = nix::sys::statvfs::statvfs(&self.outside())?;
        Ok(stat.blocks_available() as u64 * stat.fragment_size() as u64)
    }

    /// Fills the disk with one file named `ballast` until at most `left` bytes are free.
    pub fn fill(&self, left: u64) -> Result<()> {
        let path = self.outside().join("ballast");
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(path)?;
        while self.free()? > left {
            let more = (self.free()? - left).min(1 << 20) as usize;
            file.write_all(&vec![0; more]).context("filling the small disk")?;
        }
        Ok(())
    }

    /// Changes an option of the mount, for example to `ro` or `rw`.
    pub fn remount(&self, option: &str) -> Result<()> {
        let words = self.enter();
        let mut command = Command::new(&words[0]);
        command
            .args(&words[1..])
            .args(["mount", "-o", &format!("remount,{option}")])
            .arg(self.inside());

        crate::tools::printed(command).map(drop)
    }

    /// Removes `ballast`.
    pub fn empty(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.outside().join("ballast"))?)
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = self.keeper.kill();
        let _ = self.keeper.wait();
    }
}
