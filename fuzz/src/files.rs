//! Configuration files in HCL and JSON, up to the validation of their keys.

use gocompat::tree::{Place, SyntaxError, Tree, Value};
use gocompat::{hcl, json as requests};

/// The longest text that is written and parsed again: longer ones take time and find nothing new.
const WRITTEN: usize = 4096;

/// A file in HCL, or the rules of a policy; one that begins with `{` is JSON.
pub fn hcl(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    file(text, hcl::parse(text));
    drop(catalog::acl::Rules::parse(text));
}

/// A file in JSON. The same bytes are also parsed as the body of a request, which need not be UTF-8.
pub fn json(bytes: &[u8]) {
    if let Ok(value) = requests::parse(bytes)
        && bytes.len() <= WRITTEN
    {
        let canonical = value.canonical();
        let again = requests::parse(canonical.as_bytes()).expect("written JSON can be parsed");
        assert_eq!(again.canonical(), canonical, "parsing written JSON changes it");
    }
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    file(text, hcl::parse_json(text));
}

fn file(text: &str, read: Result<Tree, SyntaxError>) {
    match read {
        Err(error) => {
            assert!(!error.why.is_empty());
            within(error.place, text);
        }
        Ok(tree) => {
            places(&tree, text);
            if text.len() <= WRITTEN {
                survives(&tree);
            }
            for diagnostic in config::diagnostics_about(tree) {
                assert!(!diagnostic.is_empty());
            }
        }
    }
}

/// A position must be within the text or directly after it.
fn within(place: Place, text: &str) {
    let lines = text.split('\n').count();
    assert!((1..=lines).contains(&(place.line as usize)), "{place} of {lines} lines");
    assert!(place.column >= 1 && place.column as usize <= text.len() + 1, "{place}");
}

fn places(tree: &Tree, text: &str) {
    within(tree.place, text);
    match &tree.value {
        Value::List(items) => items.iter().for_each(|item| places(item, text)),
        Value::Object(members) => {
            for member in members {
                within(member.place, text);
                places(&member.tree, text);
            }
        }
        _ => {}
    }
}

/// The tree, written as JSON, must be the same for both JSON parsers.
fn survives(tree: &Tree) {
    let canonical = tree.clone().json().canonical();
    let as_request = requests::parse(canonical.as_bytes()).expect("written JSON can be parsed");
    assert_eq!(as_request.canonical(), canonical, "parsing written JSON changes it");
    let as_file = hcl::parse_json(&canonical).expect("written JSON can be parsed");
    assert_eq!(as_file.json().canonical(), canonical, "the two parsers disagree");
}
