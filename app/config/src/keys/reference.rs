//! Generates the manual's reference from the table. With `UPDATE_GOLDEN=1`, the test rewrites it instead of comparing.

use super::{Entry, Key, Target, Type, all, consequence, is_reloadable, own};
use std::collections::BTreeMap;

const PAGE: &str = "../../docs/manual/configuration.md";
const BEGIN: &str = "<!-- made from the code: cargo xtask golden --update config -->\n";
const END: &str = "<!-- end -->\n";

/// The blocks that the reference leaves out, with the titles of the sections that describe them.
const SECTIONS: &[(&str, &str)] = &[
    ("dns_config.", "DNS"),
    ("tls.defaults.", "TLS"),
    ("tls.dns.", "TLS"),
    ("tls.https.", "TLS"),
    ("tls.internal_rpc.", "TLS"),
];

#[test]
fn the_reference_in_the_manual_is_current() {
    let page = std::fs::read_to_string(PAGE).expect(PAGE);

    let mut expected = String::new();
    let mut rest = page.as_str();
    for table in [own_keys(), applied_keys(), older_names(), keys_without_effect()] {
        let (before, marked) = rest.split_once(BEGIN).expect("a marker precedes each table");
        let (_, after) = marked.split_once(END).expect("a marker follows each table");
        expected += &format!("{before}{BEGIN}\n{table}\n{END}");
        rest = after;
    }
    expected += rest;

    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(PAGE, expected).expect(PAGE);
    } else {
        assert!(
            page == expected,
            "{PAGE} is out of date; run `cargo xtask golden --update config`"
        );
    }
}

#[test]
fn a_key_that_the_reference_leaves_out_is_in_its_own_section() {
    let page = std::fs::read_to_string(PAGE).expect(PAGE);

    for Entry { path, .. } in entries_with_effect() {
        let Some((title, name)) = own_section(path) else { continue };
        let heading = format!("{title}\n");
        let section = page.split("\n## ").find(|it| it.starts_with(&heading)).expect(title);

        assert!(section.contains(&format!("`{name}`")), "the section {title} lacks {path}");
    }
}

fn own_keys() -> String {
    let rows: String = own::KEYS.iter().map(|key| key.row() + "\n").collect();
    format!("| key | meaning | default |\n|---|---|---|\n{rows}")
}

/// The section of the page that describes a key by hand, with its default, and the key's name there.
fn own_section(path: &str) -> Option<(&'static str, &str)> {
    SECTIONS.iter().find_map(|(prefix, title)| Some((*title, path.strip_prefix(prefix)?)))
}

/// The keys that have an effect, sorted by path.
fn entries_with_effect() -> Vec<&'static Entry> {
    let mut entries: Vec<_> = all().iter().filter(|it| it.key.target != Target::Nowhere).collect();
    entries.sort_by_key(|entry| &entry.path);
    entries
}

fn applied_keys() -> String {
    let mut entries = entries_with_effect();
    entries.retain(|entry| entry.key.alias_of.is_none() && own_section(&entry.path).is_none());

    let rows: String = entries.into_iter().map(row).collect();
    format!("| key | type | reload | meaning |\n|---|---|---|---|\n{rows}")
}

fn row(Entry { path, key }: &Entry) -> String {
    let reload = if is_reloadable(path) { "yes" } else { "" };

    format!("| `{path}` | {} | {reload} | {} |\n", type_name(key.value), meaning(key))
}

fn meaning(key: &Key) -> String {
    match key.deprecated_for {
        Some(_) => format!("deprecated; {}", key.about),
        None => key.about.to_owned(),
    }
}

fn older_names() -> String {
    let mut table = "| key | present name |\n|---|---|\n".to_owned();
    for Entry { path, key } in entries_with_effect() {
        if let Some(present) = key.alias_of {
            table += &format!("| `{path}` | `{present}` |\n");
        }
    }
    table
}

fn type_name(value: Type) -> &'static str {
    match value {
        Type::Text => "string",
        Type::Boolean => "boolean",
        Type::Integer => "integer",
        Type::Number => "number",
        Type::Duration => "duration",
        Type::Texts => "list of strings",
        Type::TextMap => "map of strings",
        Type::DurationMap => "map of durations",
        Type::Block(_) | Type::Record(_) | Type::Custom => "block",
        Type::Blocks => "blocks",
        Type::Any => "any",
    }
}

fn keys_without_effect() -> String {
    let mut by_consequence = BTreeMap::<_, Vec<_>>::new();
    for Entry { path, key } in all().iter().filter(|it| it.key.target == Target::Nowhere) {
        let of_block = || consequence(path.rsplit_once('.')?.0);
        let text = key.consequence.or_else(of_block).unwrap_or("the value is ignored");
        by_consequence.entry(text).or_default().push(format!("`{path}`"));
    }

    let mut rows: Vec<_> = by_consequence
        .iter()
        .map(|(text, paths)| format!("| {} | {text} |\n", paths.join(", ")))
        .collect();
    rows.sort();
    format!("| keys | consequence |\n|---|---|\n{}", rows.concat())
}
