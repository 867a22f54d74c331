//! Reads the password file or the page that a flag or a file of routes names.

use api::{ANY, RouteContent};
use model::route::{MAX_PAGE, Users};
use std::io::Read;
use std::path::Path;

/// How a reference to what the servers have begins.
const STORED: &str = "stored:";

/// The largest file that is read. Both kinds have far lower limits.
const MAX_BYTES: u64 = 1 << 20;

/// Only the hashes leave this machine, so a password in plain text or in a comment does not.
pub fn password_file(given: &str, directory: &Path) -> Result<RouteContent, String> {
    let content = read(given, directory)?;
    let RouteContent::Text(text) = content else { return Ok(content) };

    let users: Users = text.parse().map_err(|mistake| format!("{given}: {mistake}"))?;
    Ok(RouteContent::Text(users.file().0.to_string()))
}

pub fn page(given: &str, directory: &Path) -> Result<RouteContent, String> {
    match read(given, directory)? {
        RouteContent::Text(text) if text.len() > MAX_PAGE => Err(format!(
            "{given} has {} bytes, and a page can have {MAX_PAGE}; load its images from another host",
            text.len()
        )),
        // The line ends of a checkout must not make two machines apply different pages.
        RouteContent::Text(text) => Ok(RouteContent::Text(text.replace("\r\n", "\n"))),
        other => Ok(other),
    }
}

/// The inverse of reading a reference.
pub fn reference(stored: &str) -> String {
    format!("{STORED}{stored}")
}

/// A relative path begins at `directory`.
fn read(given: &str, directory: &Path) -> Result<RouteContent, String> {
    if given == ANY {
        return Ok(RouteContent::None);
    }
    if given.is_empty() {
        return Err(format!("the name of the file is empty; to remove the file, write '{ANY}'"));
    }
    if let Some(stored) = given.strip_prefix(STORED) {
        return Ok(RouteContent::Stored(stored.to_owned()));
    }

    let path = directory.join(given);
    let text =
        std::fs::File::open(&path).and_then(|file| algorithms::text::read(file.take(MAX_BYTES)));
    match text {
        Ok(text) if text.len() as u64 >= MAX_BYTES => {
            Err(format!("{} is larger than {MAX_BYTES} bytes", path.display()))
        }
        Ok(text) => Ok(RouteContent::Text(text)),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}
