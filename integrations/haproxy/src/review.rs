//! Judges a block without running its sink: whether this machine's HAProxy is supported, and which better settings it lacks.

use crate::process::program::find_program;
use crate::settings::traffic::{
    AUTH_ON_APPID, DUAL_STACK, EVERYONE, LOG_REQUESTS, REUSE_CONNECTIONS, STREAM_RESPONSES,
    TIMEOUT_CLIENT, TIMEOUT_SERVER, TRUSTED_PROXIES, TRUSTED_SERVICES,
};
use crate::settings::{ADMIN_BIND, APPID_BIND, AUTH_ON_ALL, KEYS, PROGRAM};
use crate::version::{Support, Version};
use gocompat::settings::Settings;
use integration::sink_review::{Advice, Fitness, Topic};
use std::net::IpAddr;
use std::path::Path;

/// Runs the block's HAProxy to read its version. Blocks.
pub fn check_machine(settings: &Settings) -> Fitness {
    let program = settings.text(&PROGRAM);
    let is_installed = if program.contains('/') {
        Path::new(program).exists()
    } else {
        find_program(program).is_some()
    };
    if !is_installed {
        return Fitness::Doubtful(
            "HAProxy is not installed. The load balancer starts once you install it".to_owned(),
        );
    }

    match Version::of_program(program).map(Version::support) {
        Some(Support::Supported) => Fitness::Fit,
        Some(Support::Untested(text)) => Fitness::Doubtful(text),
        Some(Support::TooOld(text)) => Fitness::Unfit(text),
        None => Fitness::Doubtful(format!(
            "`{program} -v` prints no version of HAProxy; check that it is one from {} to {}",
            Version::OLDEST,
            Version::NEWEST
        )),
    }
}

/// The settings of `invite -load-balancer` and of `-hardened` that the block lacks.
pub fn advise(settings: &Settings) -> Vec<Advice> {
    let mut advice = vec![
        Advice { topic: Topic::NewDefaults, lines: missing_defaults(settings) },
        Advice { topic: Topic::Hardening, lines: missing_hardening(settings) },
    ];

    advice.retain(|advice| !advice.lines.is_empty());
    advice
}

fn missing_defaults(settings: &Settings) -> Vec<String> {
    let mut lines = Vec::new();

    for key in [DUAL_STACK, REUSE_CONNECTIONS, STREAM_RESPONSES] {
        if !settings.truth(&key) {
            lines.push(format!("{} = true", key.name));
        }
    }

    // Any other timeout is a choice of the user.
    let defaults = Settings::defaults(KEYS);
    for key in [TIMEOUT_CLIENT, TIMEOUT_SERVER] {
        if settings.duration(&key) == defaults.duration(&key) {
            lines.push(format!("{} = \"10m\"", key.name));
        }
    }

    if !settings.truth(&AUTH_ON_APPID) && !settings.truth(&AUTH_ON_ALL) {
        lines.push(format!("{} = true", AUTH_ON_APPID.name));
    }

    // Many want a log of all requests, so that alone gets no advice.
    if !lines.is_empty() && settings.truth(&LOG_REQUESTS) {
        lines.push(format!("{} = false", LOG_REQUESTS.name));
    }
    lines
}

fn missing_hardening(settings: &Settings) -> Vec<String> {
    let mut lines = Vec::new();

    for key in [TRUSTED_PROXIES, TRUSTED_SERVICES] {
        if settings.texts(&key).iter().any(|entry| entry == EVERYONE) {
            lines.push(format!("{} = []", key.name));
        }
    }

    if !settings.truth(&AUTH_ON_ALL) {
        lines.push(format!("{} = true", AUTH_ON_ALL.name));
    }

    for key in [ADMIN_BIND, APPID_BIND] {
        if let Some(port) = settings.text(&key).split(',').find_map(port_on_all_addresses) {
            lines.push(format!("{} = \"127.0.0.1:{port}\"", key.name));
        }
    }
    lines
}

/// The port of a bind such as `*:9090`. A single address, even of another interface than loopback, is a choice of the user.
fn port_on_all_addresses(bind: &str) -> Option<&str> {
    let (address, port) = bind.rsplit_once(':')?;

    match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if !ip.is_unspecified() => None,
        // Besides addresses, the keys accept only `*` and nothing, which both mean all addresses.
        _ => Some(port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::os::unix::fs::PermissionsExt;

    fn settings(keys: &str) -> Settings {
        let block = gocompat::hcl::parse(&format!("groups = [\"a\"]\n{keys}")).unwrap();
        Settings::read("sink", block, KEYS).unwrap()
    }

    fn lines(keys: &str, topic: Topic) -> Vec<String> {
        let advice = advise(&settings(keys)).into_iter().filter(|it| it.topic == topic);
        advice.flat_map(|it| it.lines).collect()
    }

    #[test]
    fn following_an_advice_ends_it() {
        for topic in [Topic::NewDefaults, Topic::Hardening] {
            let advised = lines("", topic);
            assert!(advised.len() >= 5, "{advised:?}");

            assert_eq!(lines(&advised.join("\n"), topic), [""; 0]);
        }
    }

    #[test]
    fn the_choices_of_a_user_get_no_advice() {
        let traffic = r#"dual_stack = true reuse_connections = true stream_responses = true auth_on_all = true
                         timeout_client = "1m" timeout_server = "5s" log_requests = true"#;
        assert_eq!(lines(traffic, Topic::NewDefaults), [""; 0]);

        let access = r#"trusted_proxies = ["10.0.0.0/8"] trusted_services = ["web"] auth_on_all = true
                        admin_bind = "10.0.0.5:9090" appid_bind = "[::1]:9091,:::8091""#;
        assert_eq!(lines(access, Topic::Hardening), [r#"appid_bind = "127.0.0.1:8091""#]);
    }

    #[test]
    fn only_a_version_that_is_too_old_makes_a_machine_unfit() {
        let directory = tempfile::tempdir().unwrap();
        let fitness_with = |banner: &str| {
            let program = directory.path().join(banner.replace(' ', "-"));
            std::fs::write(&program, format!("#!/bin/sh\necho '{banner}'\n")).unwrap();
            std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();

            check_machine(&settings(&format!("program = {program:?}")))
        };

        assert_matches!(fitness_with("HAProxy version 2.4.22"), Fitness::Unfit(_));
        assert_eq!(fitness_with("HAProxy version 2.6.12"), Fitness::Fit);
        assert_matches!(fitness_with("HAProxy version 9.0.1"), Fitness::Doubtful(_));
        assert_matches!(fitness_with("nginx"), Fitness::Doubtful(_));

        let missing = check_machine(&settings(r#"program = "/no/haproxy""#));
        assert_matches!(missing, Fitness::Doubtful(text) if text.contains("not installed"));
    }
}
