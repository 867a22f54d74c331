//! The table agrees with the code that applies its keys.

use super::*;
use crate::{Inputs, Raw};
use serde_json::{Value, json};

/// A file that sets one key.
fn file(Entry { path, key }: &Entry, value: Value) -> Value {
    // The name itself may contain a dot.
    let blocks = path.strip_suffix(key.name).unwrap().split_terminator('.');
    blocks.rev().fold(json!({ key.name: value }), |inner, block| json!({ block: inner }))
}

#[test]
fn paths_are_unique_and_older_names_lead_to_keys() {
    let mut seen = std::collections::BTreeSet::new();
    for Entry { path, key } in all() {
        assert!(seen.insert(path), "{path}");
        for present in key.alias_of.into_iter().chain(key.deprecated_for) {
            assert!(at(present).is_some(), "{path}: {present}");
        }
        if let Some(present) = key.alias_of {
            assert_eq!(is_reloadable(path), is_reloadable(present), "{path}");
        }
    }
}

#[test]
fn each_field_of_the_table_is_in_raw_with_its_type() {
    for entry in
        all().iter().filter(|it| it.key.target == Target::Field && it.key.alias_of.is_none())
    {
        let sample = match entry.key.value {
            Type::Text | Type::Duration => json!("1s"),
            Type::Boolean => json!(true),
            Type::Integer => json!(1),
            Type::Texts => json!(["a"]),
            Type::TextMap | Type::DurationMap => json!({ "a": "1s" }),
            _ => json!({}),
        };
        serde_json::from_value::<Raw>(file(entry, sample)).expect(&entry.path);
    }
}

#[test]
fn each_field_of_raw_and_each_own_key_is_in_the_table() {
    for (name, value) in json!(Raw::default()).as_object().unwrap() {
        let key = at(name).expect(name);
        for (inner, _) in value.as_object().into_iter().flatten() {
            assert!(named(key.children(), inner).is_some(), "{name}.{inner}");
        }
    }
    for key in own::KEYS {
        assert_eq!(at(key.name).expect(key.name).target, Target::Own);
    }
}

#[test]
fn a_value_of_the_wrong_type_is_treated_as_the_table_says() {
    const FEATURES_OFF: &str = "acl { enabled = false }";
    const FEATURES_ON: &str = r#"acl { enabled = true } auto_encrypt { tls = true } ca_file = "a""#;
    integration::install(bundle::ALL);

    for entry in all() {
        let is_accepted = |features: &str| {
            let base = format!(r#"data_dir = "/x" bind_addr = "127.0.0.1" {features}"#);
            let wrong = file(entry, json!([[1, 2], [3, 4]])).to_string();
            let inputs =
                Inputs { fragments: vec![base, wrong], only_checked: true, ..Inputs::default() };
            inputs.load().is_ok()
        };

        let agrees = match entry.key.leniency {
            Leniency::Strict => !is_accepted(FEATURES_OFF),
            Leniency::StrictIfUsed => is_accepted(FEATURES_OFF) && !is_accepted(FEATURES_ON),
            Leniency::Lenient => is_accepted(FEATURES_ON),
        };
        assert!(agrees, "{} is not {:?}", entry.path, entry.key.leniency);
    }
}

#[test]
fn each_key_of_a_block_has_a_consequence() {
    for block in TOP_LEVEL.iter().filter(|it| it.target == Target::Field) {
        for key in block.children().iter().filter(|it| it.target == Target::Nowhere) {
            assert!(key.consequence.is_some(), "{}.{}", block.name, key.name);
        }
    }
}

#[test]
fn a_reload_applies_everything_within_a_reloadable_key() {
    for path in ["log_level", "node_meta.rack", "dns_config.soa.retry", "source.file.a", "watches"]
    {
        assert!(is_reloadable(path), "{path}");
    }
    for path in ["acl", "tls.dialects", "ports.http", "snapshot.keep", "check_output_max_size"] {
        assert!(!is_reloadable(path), "{path}");
    }
}
