//! The built-in templates for nginx.

use super::*;

#[test]
fn a_built_in_template_listens_on_loopback_unless_it_is_given_an_address() -> Result<()> {
    let server = Launch::dev().start()?;
    register(&server, "web", 8080)?;

    for (name, given, expected) in [
        ("services", None, "127.0.0.1:7000"),
        ("services", Some("8000"), "127.0.0.1:8000"),
        ("services", Some("8443 ssl"), "127.0.0.1:8443 ssl"),
        ("services", Some("0.0.0.0:8000"), "0.0.0.0:8000"),
        ("services", Some("[::]:80"), "[::]:80"),
        ("subdomains", None, "127.0.0.1:7000"),
        ("subdomains", Some("*:80"), "*:80"),
        ("paths", None, "127.0.0.1:80"),
        ("paths", Some("10.0.0.1"), "10.0.0.1"),
    ] {
        let mut arguments = vec!["template".to_owned()];
        arguments.extend(given.map(|listen| format!("-set=variables=listen={listen}")));
        arguments.push(format!("builtin:nginx-{name}"));

        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        let text = server.cli().output(&arguments)?;

        let listeners = text.lines().filter_map(|line| line.trim().strip_prefix("listen "));
        let mut addresses = Vec::from_iter(
            listeners.map(|rest| rest.trim_end_matches(';').trim_end_matches(" default_server")),
        );
        addresses.dedup();
        ensure!(addresses == [expected], "{arguments:?}: {text}");
    }
    Ok(())
}
