//! Tests of which texts replace a template, and which are refused.

use super::*;

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

#[test]
fn all_built_in_templates_can_be_parsed_and_satisfy_the_rules_for_replacements() {
    for template in TEMPLATES {
        assert!(
            parse(template, template.text).is_ok(),
            "{}: {:?}",
            template.name,
            parse(template, template.text)
        );
        assert_eq!(TEMPLATES.iter().filter(|other| other.name == template.name).count(), 1);
    }
    // 53 of Marathon-LB, and the variable HAPROXY_GLOBAL_DEFAULT_OPTIONS.
    assert_eq!(TEMPLATES.len(), 54);
}

#[test]
fn the_environment_replaces_files() {
    let environment = map(&[
        ("HAPROXY_BACKEND_HSTS_OPTIONS", "  a\\n  b\\n"),
        ("HAPROXY_MWORKER", "1"),
        ("PATH", "/bin"),
    ]);
    let files = map(&[
        ("HAPROXY_BACKEND_HSTS_OPTIONS", "  c\n"),
        ("HAPROXY_HEAD", "global\r\n"),
        ("HAPROXY_HEAP", "x\n"),
        ("README", ""),
    ]);
    let expected =
        map(&[("BACKEND_HSTS_OPTIONS", "  a\n  b\n"), ("HEAD", "global\n"), ("HEAP", "x\n")]);
    assert_eq!(replacements(&environment, &files), expected);
}

#[test]
fn a_global_template_that_cannot_be_used_is_reported_and_the_built_in_one_stays() {
    let (templates, diagnostics) = Templates::new(&map(&[
        ("HEAP", "global\n"),
        ("HTTPS_FRONTEND_HEAD", "frontend x\n  bind *:443 ssl {certs}\n"),
        ("FRONTEND_BACKEND_GLUE", "  default_backend {backend}\n"),
    ]));
    let details: Vec<&str> =
        diagnostics.iter().map(|diagnostic| diagnostic.detail.as_str()).collect();
    assert_eq!(
        details,
        [
            "template HAPROXY_HEAP: there is no such template; did you mean HAPROXY_HEAD?",
            "template HAPROXY_HTTPS_FRONTEND_HEAD: {certs} is unknown here; use {sslCerts}, or {{ for a brace",
        ]
    );
    let (defaults, _) = Templates::new(&BTreeMap::new());
    assert_eq!(templates.get("HTTPS_FRONTEND_HEAD"), defaults.get("HTTPS_FRONTEND_HEAD"));
    assert_ne!(templates.get("FRONTEND_BACKEND_GLUE"), defaults.get("FRONTEND_BACKEND_GLUE"));
}

#[test]
fn labels_replace_the_templates_of_apps_only() {
    assert_eq!(of_label("BACKEND_HEAD"), Some("BACKEND_HEAD"));
    assert_eq!(of_label("HEAD"), None);
    assert_eq!(of_label("HTTP_BACKEND_REDIR"), None);
    assert_eq!(of_label("VHOST"), None);
}

#[track_caller]
fn check(name: &str, text: &str, expected: Result<(), &str>) {
    let parsed = parse(find(name).unwrap(), text);
    match expected {
        Ok(()) => assert!(parsed.is_ok(), "{parsed:?}"),
        Err(part) => assert!(parsed.as_ref().is_err_and(|e| e.contains(part)), "{parsed:?}"),
    }
}

#[test]
fn a_template_begins_no_section_that_affects_other_apps() {
    check("BACKEND_HTTP_OPTIONS", "  option forwardfor\n", Ok(()));
    check("BACKEND_HTTP_OPTIONS", "", Ok(()));
    check("BACKEND_HTTP_OPTIONS", "  option forwardfor", Ok(()));
    check("HTTP_FRONTEND_ACL", "  a\nfrontend x\n", Err("would begin another section"));
    check("BACKEND_HTTP_OPTIONS", "  a\n 'glo'bal\n", Err("would begin another section"));
    check("HTTP_FRONTEND_ACL", "front{hostname} x\n", Err("would begin another section"));
    check("BACKEND_HEAD", "\nbackend {backend}\n  balance first\n", Ok(()));
    check("BACKEND_HEAD", "", Err("its first line must be `backend {backend}`"));
    check("BACKEND_HEAD", "  balance first\n", Err("its first line must be `backend {backend}`"));
    check("BACKEND_HEAD", "backend {backend}\ndefaults x\n", Err("would begin another section"));
    check("BACKEND_SERVER_OPTIONS", "  server {serverName}\nlisten x\n", Ok(()));
    check("BACKEND_SERVER_TCP_HEALTHCHECK_OPTIONS", "check", Ok(()));
    check("HEAD", "global\n  daemon\n", Err("remove `daemon`"));
    check("HEAD", "  maxconn 5\n", Err("must begin a section"));
    check("HTTP_BACKEND_ACL_ALLOW_DENY", "frontend x\n", Err("must not begin a section"));
}
