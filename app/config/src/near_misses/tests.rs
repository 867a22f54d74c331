//! Generates near misses from the table of keys. Each must be understood, or be named by a warning or an error.

use super::is_protective;
use crate::keys::{self, Entry, Target, Type};
use crate::{Inputs, Loaded};
use serde_json::{Value, json};

const BASE: &str = r#"data_dir = "/x" bind_addr = "127.0.0.1" node_name = "n" server = true"#;

/// A secret, which no message may quote.
const MARK: &str = "s3cr3t-MARK";

fn load(files: &[&str]) -> anyhow::Result<Loaded> {
    integration::install(bundle::ALL);
    let fragments = [BASE].iter().chain(files).map(|text| (*text).to_owned()).collect();
    Inputs { fragments, ..Inputs::default() }.load()
}

/// All that the user reads. Deprecations are left out, because they name a key whatever its value is.
fn messages(files: &[&str]) -> String {
    match load(files) {
        Ok(mut loaded) => {
            loaded.warnings.retain(|warning| !warning.ends_with("field instead."));
            loaded.warnings.join("\n")
        }
        Err(error) => format!("{error:#}"),
    }
}

fn hcl(value: &Value) -> String {
    match value {
        Value::Object(members) => {
            let members = members.iter().map(|(key, value)| format!("{key} = {}\n", hcl(value)));
            format!("{{{}}}", members.collect::<String>())
        }
        other => other.to_string(),
    }
}

/// A file that sets one key, in JSON and in HCL.
fn files(path: &str, value: &Value) -> [String; 2] {
    let file = path.rsplit('.').fold(value.clone(), |inner, block| json!({ block: inner }));
    let block = hcl(&file);
    [file.to_string(), block[1..block.len() - 1].to_owned()]
}

#[track_caller]
fn expect_named(path: &str, value: &Value, name: &str) {
    for file in files(path, value) {
        let messages = messages(&[&file]);
        assert!(messages.contains(name), "{name} is not named for {file}: {messages}");
        assert!(!messages.contains(MARK), "{file}: {messages}");
    }
}

fn protective_keys() -> impl Iterator<Item = &'static Entry> {
    let applied = keys::all().iter().filter(|it| it.key.target != Target::Nowhere);
    applied.filter(|it| is_protective(&it.path) || it.path.starts_with("connect"))
}

fn sample(value: Type) -> Value {
    match value {
        Type::Text => json!(MARK),
        Type::Texts => json!([MARK]),
        Type::Boolean | Type::Any => json!(true),
        Type::Integer | Type::Number => json!(5),
        Type::Duration => json!("5s"),
        _ => json!({ "enabled": true }),
    }
}

#[test]
fn each_misspelt_key_is_named() {
    for Entry { path, key } in protective_keys() {
        let block = path.strip_suffix(key.name).unwrap();
        let name = key.name;
        for typo in [name[..name.len() - 1].to_owned(), format!("{name}s"), name.replace('_', "-")]
        {
            let path = format!("{block}{typo}");
            if keys::at(&path).is_none() {
                expect_named(&path, &sample(key.value), &typo);
            }
        }
    }
}

#[test]
fn each_value_of_a_wrong_type_is_named() {
    for Entry { path, key } in protective_keys() {
        let mut wrong = match key.value {
            Type::Text | Type::Texts => vec![json!({ "value": MARK })],
            Type::Boolean => vec![json!("yes"), json!("true "), json!(""), json!(2)],
            Type::Integer | Type::Number | Type::Duration => vec![json!("5 k"), json!(true)],
            _ => vec![json!(true), json!(1), json!(json!({ "secret": MARK }).to_string())],
        };
        wrong.push(json!([[MARK, MARK], [MARK]]));

        for value in wrong {
            expect_named(path, &value, key.name);
        }
    }
}

#[test]
fn each_key_in_a_wrong_block_is_named() {
    for Entry { path, key } in protective_keys() {
        let mut blocks = vec!["", "audit.", "tls.https.", "limits.request_limits."];
        if !path.contains('.') && is_protective(path) {
            blocks.extend(["node_meta.", "reporting.", "connect.ca_config."]);
        }

        for block in blocks {
            let moved = format!("{block}{}", key.name);
            let applies = keys::at(&moved).is_some_and(|key| key.target != Target::Nowhere);
            if !applies && moved != "audit.enabled" {
                expect_named(&moved, &sample(key.value), key.name);
            }
        }
    }
}

#[test]
fn protection_that_cannot_work_is_refused() {
    for (file, expected) in [
        ("acl = true", "acl has no effect"),
        (r#"tls { dialects = ["cloud_map"] } tls { dialects = [] }"#, "cert_file"),
        (r#"acl { down_policy = "Deny" }"#, "acl.down_policy must be"),
        (r#"acl { enabled = true default_policy = "" }"#, "acl.default_policy is empty"),
        (r#"acl_datacenter = "dc1" acl_default_policy = """#, "acl_default_policy is empty"),
        (r#"verify_incoming = """#, "verify_incoming is empty"),
        ("acl { enable_key_list_policy = true }", "without acl.enabled"),
        (
            r#"acl { initial_token "a" { secret = "s" rules = "acl = \"read\"" } }"#,
            "without acl.enabled",
        ),
        (
            r#"acl { enabled = true initial_token "a" { secret = "s" rules = "acls = \"deny\"" } }"#,
            "\"acls\"",
        ),
        (r#"node_meta { encrypt = "k" }"#, "is a closing brace misplaced?"),
        ("audit { enable = true }", "did you mean enabled?"),
        ("audit { enabled = true }", "audit has no sink"),
        (r#"audit { enabled = "yes" }"#, "audit.enabled must be"),
        (r#"audit { sink "a" { path = "a" } }"#, "without audit.enabled"),
        (r#"audit { enabled = true sink { path = "a" } }"#, "audit.sink.path has no effect"),
        (r#"audit { enabled = true sink "a" { path = "a" } sink "b" {} }"#, "sink.b has no path"),
        (r#"audit { sink "a" { rotate_byte = 1 } }"#, "did you mean rotate_bytes?"),
        (r#"audit { sink "a" { rotate_duration = 24 } }"#, "rotate_duration must be"),
        (r#"http_config { block_endpoints = ["/v1/kv", "v1/acl"] }"#, "entry 2 of"),
        (r#"http_config { block_endpoints = ["/v1/kv/*"] }"#, "entry 1 of"),
        ("limits { request_limits { write_rate = 5 } }", "write_rate limits nothing"),
        (r#"limits { request_limits { mode = "enforce" } }"#, "mode must be"),
        (r#"unix_sockets { mode = "rw" }"#, "mode must be"),
    ] {
        let error = load(&[file]).err().expect(file).to_string();
        assert!(error.contains(expected), "{file}: {error}");
    }
}

#[test]
fn a_near_miss_that_leaves_nothing_unprotected_is_a_warning() {
    for (file, expected) in [
        (r#"xds = "tls = true""#, "xds is accepted but has no effect"),
        (r#"acl { enabled = false default_policy = "" }"#, "acl.default_policy is empty"),
        (r#"acl { enabled = true default_policy = "" default_policy = "deny" }"#, "is empty"),
        (r#"audit { enabled = false sink "a" { rotate_byte = 1 } }"#, "rotate_bytes?"),
        (r#"audit { enabled = true sink "a" { path = "a" mode = "0644" } }"#, "always 0600"),
        (r#"auto_config { intro_token = "t" }"#, "auto_config.intro_token has no effect"),
        (r#"connect { ca_config { private_key = ["k"] } }"#, "ca_config.private_key"),
        ("\n# ACLs\racl { enabled = true }\n", ":2: this comment hides"),
        ("unix_sockets { mode = 432 }", "is read as \"0660\""),
        (r#"unix_sockets { mode = "432" }"#, "gives other users"),
    ] {
        let warnings = load(&[file]).expect(file).warnings.join("\n");
        assert!(warnings.contains(expected), "{file}: {warnings}");
    }
}

#[test]
fn correct_protection_causes_no_warning() {
    let file = r#"
        acl { enabled = true default_policy = "deny" tokens { agent = "" } }
        audit { enabled = true sink "a" { type = "file" format = "json" delivery_guarantee = "best-effort" path = "a" } }
        limits { request_limits { mode = "enforcing" write_rate = 5 } }
        node_meta { tls = "yes" }
        unix_sockets { mode = 0660 }"#;
    assert_eq!(messages(&[file]), "");
}

#[test]
fn a_mode_means_the_same_in_each_notation() {
    for mode in [0o400, 0o440, 0o600, 0o640, 0o660, 0o666, 0o700, 0o750, 0o770] {
        for written in
            [format!("0{mode:o}"), format!("\"0{mode:o}\""), format!("{mode:o}"), mode.to_string()]
        {
            let loaded = load(&[&format!("unix_sockets {{ mode = {written} }}")]).unwrap();
            assert_eq!(loaded.config.http_api.socket_access.mode, Some(mode), "{written}");
        }
    }
}

#[test]
fn each_list_is_appended_across_files() {
    const CERTIFICATE: &str = r#"cert_file = "c" key_file = "k""#;

    for Entry { path, key } in keys::all().iter().filter(|it| matches!(it.key.value, Type::Texts)) {
        let [first, second] = match key.name {
            // It is one string in Consul, and appending would allow suites that the later file forbids.
            "tls_cipher_suites" => continue,
            "dialects" => ["cloud_map", "mesos_dns"],
            "block_endpoints" => ["/v1/a", "/v1/b"],
            "prefix_filter" => ["-a", "-b"],
            "allow_write_http_from" => ["10.0.0.0/8", "127.0.0.0/8"],
            _ => ["127.0.0.2", "127.0.0.3"],
        };
        let [[first, _], [_, second], [both, _]] =
            [json!([first]), json!([second]), json!([first, second])].map(|it| files(path, &it));

        let [apart, together, last] = [[&*first, &*second], [&*both, ""], [&*second, ""]]
            .map(|[one, other]| load(&[CERTIFICATE, one, other]).expect(path).typed);
        assert_eq!(apart, together, "{path}");
        assert_ne!(apart, last, "{path}");
    }
}

#[test]
fn audit_is_merged_across_files() {
    let mut files = vec![
        "audit { enabled = true }",
        r#"audit { sink "a" { path = "a" } }"#,
        r#"audit { sink "a" { rotate_bytes = 7 } sink "b" { path = "b" } sink "b" { path = "c" } }"#,
    ];
    let audit = load(&files).unwrap().config.access.audit;
    let found: Vec<_> =
        audit.iter().map(|it| (it.path.to_str().unwrap(), it.rotation.bytes)).collect();
    assert_eq!(found, [("a", Some(7)), ("b", None), ("c", None)]);

    files.push("audit { enabled = false }");
    assert!(load(&files).unwrap().config.access.audit.is_empty());
}

#[test]
fn no_slip_of_one_character_makes_a_message_quote_a_secret() {
    for template in [
        r#"encrypt = "@" server = true"#,
        r#"acl { tokens { agent = "@" default = "@" } enabled = true }"#,
        r#"acl { initial_token "a" { secret = "@" rules = "" } }"#,
        r#"{"acl": {"tokens": {"agent": "@", "dns": "@"}}}"#,
        r#"service { token = "@" name = "a" }"#,
        r#"acl { tokens "@" {} }"#,
        r#"retry_join = "provider=aws secret_access_key=@""#,
        r#"check { name = "a" header { Authorization = "@" } args = "login @" }"#,
        "encrypt = @",
    ] {
        for secret in [MARK, "7c9e6679-7425-40de", "80417733"] {
            for (at, _) in template.match_indices([' ', '"', '=', ':', ',', '{', '}']) {
                let file =
                    format!("{}{}", &template[..at], &template[at + 1..]).replace('@', secret);
                let messages = messages(&[&file]);
                assert!(!messages.contains(secret), "{file}: {messages}");
            }
        }
    }
}

#[test]
fn a_key_of_a_sink_that_a_later_line_overrides_is_named_with_both_lines() {
    let sink = |keys: &str| {
        messages(&[&format!("sink \"haproxy\" \"edge\" {{\n{keys}\ngroups = [\"a\"] }}")])
    };

    let warning = sink(r#"Groups = ["b"]"#);
    assert!(
        warning.contains(":2: Groups has no effect here, because line 3 sets it again"),
        "{warning}"
    );

    for harmless in [r#"groups = ["a"]"#, "strict = true"] {
        assert!(!sink(harmless).contains("sets it again"), "{harmless}");
    }
}

#[test]
fn a_key_that_a_generated_file_overrides_is_named() {
    integration::install(bundle::ALL);

    for (own_file, is_named) in [("custom.hcl", true), ("site.hcl", false)] {
        let directory = tempfile::tempdir().unwrap();
        for (name, group) in [("load-balancer.hcl", "external"), (own_file, "mine")] {
            let block = format!(r#"sink "haproxy" "edge" {{ groups = [{group:?}] }}"#);
            std::fs::write(directory.path().join(name), block).unwrap();
        }

        let paths = vec![directory.path().to_owned()];
        let warnings = Inputs { paths, dev: true, ..Inputs::default() }.load().unwrap().warnings;
        assert_eq!(
            warnings.concat().contains("groups has no effect here"),
            is_named,
            "{warnings:?}"
        );
    }
}
