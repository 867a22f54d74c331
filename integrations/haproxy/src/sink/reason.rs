//! Why a configuration needs a reload, for people.

use crate::configuration::{Configuration, Section};
use std::collections::BTreeMap;

/// What differs between two configurations apart from servers; `before` is unknown after a start.
pub fn difference(before: Option<&Configuration>, now: &Configuration) -> String {
    let Some(before) = before else { return "HAProxy has loaded another configuration".to_owned() };
    let old = by_name(before);
    let new = by_name(now);
    let mut changes = Vec::new();
    for (name, section) in &new {
        match old.get(name) {
            None => changes.push(format!("new {name}")),
            Some(old) if !section.has_structure_of(old) => changes.push(format!("changed {name}")),
            Some(_) => {}
        }
    }
    changes.extend(
        old.keys().filter(|name| !new.contains_key(*name)).map(|name| format!("no {name}")),
    );
    match changes.len() {
        0 => "other order of sections".to_owned(),
        1 => changes.remove(0),
        // The shared frontends of an app change with it, and say less.
        count => {
            let first = changes.iter().position(|change| change.contains(" backend ")).unwrap_or(0);
            format!("{} and {} more", changes.swap_remove(first), count - 1)
        }
    }
}

/// The sections by the line that begins them.
fn by_name(configuration: &Configuration) -> BTreeMap<&str, &Section> {
    let begins = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let sections = configuration.sections.iter();
    sections
        .filter_map(|section| Some((section.text.lines().map(str::trim).find(begins)?, &**section)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::Backend;
    use std::sync::Arc;

    fn configuration(sections: &[(&str, &str)]) -> Configuration {
        let section = |(text, words): &(&str, &str)| {
            let backend = Backend { server_words: (*words).to_owned(), ..Backend::default() };
            Arc::new(Section { text: (*text).to_owned(), backend: Some(backend) })
        };
        let sections = sections.iter().map(section).collect();
        Configuration { sections, ..Configuration::default() }
    }

    #[test]
    fn the_reason_names_what_has_changed() {
        let before = configuration(&[("# Comment\nglobal\n", ""), ("backend a\n", "check")]);
        let check = |now: &[(&str, &str)], expected: &str| {
            assert_eq!(difference(Some(&before), &configuration(now)), expected);
        };
        let global = ("# Comment\nglobal\n", "");
        check(&[global, ("backend a\n  mode tcp\n", "check")], "changed backend a");
        check(&[global, ("backend a\n", "check port 80")], "changed backend a");
        check(&[global], "no backend a");
        check(&[("backend a\n", "check"), global], "other order of sections");
        check(
            &[global, ("frontend b\n", ""), ("backend a\n", "check"), ("backend b\n", "")],
            "new backend b and 1 more",
        );
        assert_eq!(difference(None, &before), "HAProxy has loaded another configuration");
    }
}
