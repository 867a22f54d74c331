//! What many tests expect of a value, a server or a file. For a server or a file, the functions wait as long as a
//! cluster may need.

use std::fmt::Debug;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::eventually;
use crate::server::Server;

/// The text has all these parts.
pub fn contains(text: &str, parts: &[&str]) -> Result<()> {
    let missing = parts.iter().find(|part| !text.contains(**part));
    ensure!(missing.is_none(), "{missing:?} is not in:\n{text}");
    Ok(())
}

/// The text does not have this part.
pub fn lacks(text: &str, part: &str) -> Result<()> {
    ensure!(!text.contains(part), "{part:?} is in:\n{text}");
    Ok(())
}

/// Like `assert_eq!`, but returns an error, so that a wait can retry.
pub fn equals<E: Debug>(found: impl PartialEq<E> + Debug, expected: E) -> Result<()> {
    ensure!(found == expected, "{found:?} instead of {expected:?}");
    Ok(())
}

/// The document has this value at a JSON pointer. A missing field is `null`.
pub fn has_field<E: Debug>(document: &Value, pointer: &str, expected: E) -> Result<()>
where
    Value: PartialEq<E>,
{
    let found = document.pointer(pointer).unwrap_or(&Value::Null);
    ensure!(*found == expected, "{pointer} is not {expected:?}: {document}");
    Ok(())
}

/// The value is a list with this number of items.
pub fn has_length(list: &Value, length: usize) -> Result<()> {
    ensure!(list.as_array().map(Vec::len) == Some(length), "expected {length} items: {list}");
    Ok(())
}

/// The result is an error, and its text or one of its causes has this part.
pub fn fails_with<T>(result: Result<T>, cause: &str) -> Result<()> {
    let error = result.err().with_context(|| format!("no failure with {cause:?}"))?;
    contains(&format!("{error:#}"), &[cause])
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
