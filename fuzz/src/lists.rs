//! Plain lists of instances.

use rutter_core::Listed;
use sources::file::list;

/// A list as it is in a file.
pub fn list(bytes: &[u8]) {
    let Ok(text) = algorithms::text::decode(bytes) else { return };
    let (listed, refused) = list::parse(&text);
    let lines = text.lines().count();
    assert!(listed.len() + refused.len() <= lines, "a line has more than one instance");
    assert!(refused.iter().all(|(line, why)| (1..=lines).contains(line) && !why.is_empty()));
    let written: String = listed.iter().map(line).collect();
    let (again, refused) = list::parse(&written);
    assert!(refused.is_empty(), "a written list is rejected: {refused:?}");
    assert_eq!(again, listed, "parsing a written list changes it");
}

/// The line of an instance.
fn line(Listed { host, registration }: &Listed) -> String {
    let instance = &registration.instance;
    let host = host.as_str();
    let port = instance.port;
    let endpoint = match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    };
    // The comma keeps a tag that begins with `#` from being parsed as a comment.
    let tags: String = instance.tags.iter().map(|tag| format!(" ,{}", tag.as_str())).collect();
    format!("{} {endpoint}{tags}\n", instance.service.as_str())
}
