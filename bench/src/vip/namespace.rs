//! Network namespaces that only this process refers to, so that they end with it.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns, unshare};

/// A network namespace.
pub struct Namespace(File);

/// Moves this thread to a new, empty namespace.
pub fn leave() -> io::Result<()> {
    Ok(unshare(CloneFlags::CLONE_NEWNET)?)
}

impl Namespace {
    /// A new, empty one. This thread stays where it is.
    pub fn new() -> Result<Self> {
        Self::current()?.within(|| {
            leave().context("make a network namespace")?;
            Self::current()
        })
    }

    /// The name by which `ip` finds it.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Runs `work` in it. Sockets and processes that are made there stay there.
    pub fn within<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = Self::current()?;
        self.enter()?;
        let result = work();
        before.enter()?;
        result
    }

    fn current() -> Result<Self> {
        Ok(Self(File::open("/proc/thread-self/ns/net").context("open the network namespace")?))
    }

    fn enter(&self) -> Result<()> {
        setns(&self.0, CloneFlags::CLONE_NEWNET).context("enter a network namespace")
    }
}
