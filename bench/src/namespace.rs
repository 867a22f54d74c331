//! Network namespaces that only this process refers to, so that they end with it.

use std::fs::File;

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns, unshare};

/// A network namespace.
pub struct Namespace(File);

impl Namespace {
    /// A new, empty one. This thread stays where it is.
    pub fn new() -> Result<Self> {
        Self::current()?.within(|| {
            unshare(CloneFlags::CLONE_NEWNET).context("make a network namespace")?;
            Self::current()
        })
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
