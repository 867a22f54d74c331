//! What many tests expect of a server or a file. All but [`contains`] wait for it, as long as a cluster may need.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::cluster::eventually;
use crate::server::Server;

/// The text has all these parts.
pub fn contains(text: &str, parts: &[&str]) -> Result<()> {
    let missing = parts.iter().find(|part| !text.contains(**part));
    ensure!(missing.is_none(), "{missing:?} is not in:\n{text}");
    Ok(())
}

/// The name of a service has exactly these addresses, which are sorted.
pub fn resolves(at: &Server, service: &str, addresses: &[&str]) -> Result<()> {
    eventually(&format!("{service} at {addresses:?}"), || {
        let dug = at.dig(&format!("{service}.service.consul"))?;
        ensure!(dug.status != "SERVFAIL" && dug.data() == addresses, "{dug:?}");
        Ok(())
    })
}

/// A value that is written at one node is read at the other.
pub fn replicates(one: &Server, other: &Server, value: &str) -> Result<()> {
    let result = eventually("a write and its read", || {
        one.client().put_ok("/v1/kv/key", value)?;
        ensure!(other.client().get("/v1/kv/key?raw")?.text() == value, "another value");
        Ok(())
    });
    result.with_context(|| one.process.output() + &other.process.output())
}

/// A file has exactly this text.
pub fn comes_to(file: &Path, expected: &str) -> Result<()> {
    eventually(&format!("{} to be {expected:?}", file.display()), || {
        let text = std::fs::read_to_string(file)?;
        ensure!(text == expected, "it is {text:?}");
        Ok(())
    })
}
