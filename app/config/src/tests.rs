//! Tables: what configuration is taken, what it becomes, what is refused.

use super::keys::{Target, Type};
use super::raw::Merge;
use super::reader::{Contents, parse};
use super::*;
use std::time::Duration;

fn resolved(text: &str) -> anyhow::Result<(Config, Vec<String>)> {
    let mut read = parse(text, gocompat::hcl::parse, "file");
    read.diagnostics.extend(protection::refusals(&read.settings));
    read.diagnostics.extend(blocks::resolve(&read.own).1);
    anyhow::ensure!(read.diagnostics.is_empty(), "{}", read.diagnostics.join("\n"));
    let mut base = Raw::dev();
    base.merge(read.raw);
    Ok((resolve(base, Use::Dev)?, read.warnings))
}

#[track_caller]
fn check<T: PartialEq + std::fmt::Debug>(text: &str, pick: impl Fn(&Config) -> T, expected: T) {
    let (config, warnings) = resolved(text).expect(text);
    assert_eq!(pick(&config), expected, "{text}");
    assert_eq!(warnings, Vec::<String>::new(), "{text}");
}

#[track_caller]
fn refuse(text: &str, reason: &str) {
    let error = match resolved(text) {
        Ok(_) => panic!("{text} is taken"),
        Err(error) => format!("{error:#}"),
    };
    assert!(error.contains(reason), "{text}: {error}");
}

#[test]
fn settings_of_checks_are_applied() {
    use agent::Scripts;
    let scripts = |text, expected| check(text, |c| c.checks.scripts, expected);
    scripts("{}", Scripts::Off);
    scripts(r#"{"enable_script_checks": false}"#, Scripts::Off);
    scripts(r#"{"enable_script_checks": true}"#, Scripts::On);
    scripts(r#"{"enable_local_script_checks": true}"#, Scripts::Local);
    scripts(r#"{"enable_local_script_checks": false, "enable_script_checks": true}"#, Scripts::On);
    check("{}", |c| (c.checks.output_max_size, c.checks.update_interval.as_secs()), (4096, 300));
    check(r#"{"check_output_max_size": 7}"#, |c| c.checks.output_max_size, 7);
    check(r#"{"check_update_interval": "0s"}"#, |c| c.checks.update_interval.as_secs(), 0);
    check(r#"{"check_update_interval": "90s"}"#, |c| c.checks.update_interval.as_secs(), 90);
    check(r#"{"discard_check_output": true}"#, |c| c.checks.discard_output, true);
    refuse(
        r#"{"check_output_max_size": 0}"#,
        "check_output_max_size must be positive, to discard check output use the \
         discard_check_output flag",
    );
    refuse(r#"{"check_update_interval": "soon"}"#, "check_update_interval");
}

#[test]
fn settings_of_blocking_queries_are_applied() {
    let queries = |c: &Config| {
        let is = c.queries;
        [is.default_time, is.max_time, is.discovery_max_stale].map(|time| time.as_secs())
    };
    check("{}", queries, [300, 600, 0]);
    check(
        r#"{"default_query_time": "1m", "max_query_time": "2m", "discovery_max_stale": "3m"}"#,
        queries,
        [60, 120, 180],
    );
}

#[test]
fn settings_are_applied() {
    check(r#"{"datacenter": "DC-1"}"#, |c| c.datacenter.clone(), "dc-1".to_owned());
    check(r#"{"node_name": "n1"}"#, |c| c.node.name.as_str().to_owned(), "n1".to_owned());
    check(r#"{"client_addr": "127.0.0.1 ::1"}"#, |c| c.http.len(), 2);
    check(
        r#"{"client_addr": "0.0.0.0", "addresses": {"http": "127.0.0.1"}}"#,
        |c| (c.http[0].is_loopback(), c.dns_addresses[0].is_unspecified()),
        (true, true),
    );
    check(r#"{"ports": {"http": 0, "dns": -1}}"#, |c| (c.ports.http, c.ports.dns), (Some(0), None));
    check(r#"{"ports": [{"http": 7}]}"#, |c| c.ports.http, Some(7));
    check(r#"{"ports": {"grpc": -1, "grpc_tls": -1}}"#, |c| c.ports.xds, false);
    check(r#"{"ports": {"grpc": -1}}"#, |c| c.ports.xds, true);
    check("{}", |c| c.ports.xds, true);
    check(r#"{"session_ttl_min": "1s"}"#, |c| c.session_ttl_min.0, 1_000_000_000);
    check(r#"{"limits": {"kv_max_value_size": 100}}"#, |c| c.kv_max_value_size, 100);
    check(r#"{"limits": {"txn_max_req_len": 200}}"#, |c| c.txn_max_req_len, 200);
    check(r#"{"log_level": "ERR"}"#, |c| c.log_level, tracing::Level::ERROR);
    check(r#"{"dns_config": {"only_passing": true}}"#, |c| c.dns.only_passing, true);
    check(r#"{"dns_config": {"soa": {"retry": 7}}}"#, |c| c.dns.soa.retry, 7);
    check(r#"{"node_id": null, "data_dir": "/x"}"#, |c| c.data.clone(), None);
    check(r#"{"performance": {"raft_multiplier": 1}}"#, |c| c.dev, true);
    check(r#"{"disable_coordinates": true}"#, |c| c.coordinates, false);
}

#[test]
fn settings_of_http_are_applied() {
    check(
        r#"{"disable_http_unprintable_char_filter": true}"#,
        |c| c.http_api.printable_paths,
        false,
    );
    check(r#"{"http_config": {"use_cache": false}}"#, |c| c.http_api.use_cache, false);
    check(
        r#"{"http_config": {"max_header_bytes": 9000}}"#,
        |c| c.http_api.max_header_bytes,
        Some(9000),
    );
    check(
        r#"{"http_config": {"block_endpoints": ["/v1/kv"]}}"#,
        |c| c.http_api.block_endpoints.clone(),
        vec!["/v1/kv".to_owned()],
    );
    check(
        r#"{"http_config": {"allow_write_http_from": ["127.0.0.1/8"]}}"#,
        |c| c.http_api.allow_write_from[0].contains([127, 1, 2, 3].into()),
        true,
    );
    check(
        r#"{"http_config": {"response_headers": {"Access-Control-Allow-Origin": "*"}}}"#,
        |c| c.http_api.response_headers[0].1.clone(),
        "*".parse().unwrap(),
    );
}

#[test]
fn settings_of_the_dns_zone_are_applied() {
    check(r#"{"dns_config": {"disable_compression": true}}"#, |c| c.dns.disable_compression, true);
    check(r#"{"dns_config": {"udp_answer_limit": 0}}"#, |c| c.dns.udp_answer_limit, 0);
    check(
        r#"{"dns_config": {"node_ttl": "10s", "service_ttl": {"*": "5s", "web": "1m"}}}"#,
        |c| (c.dns.node_ttl.as_secs(), c.dns.service_ttl["web"].as_secs(), c.dns.service_ttl.len()),
        (10, 60, 2),
    );
    check(
        r#"{"domain": "corp.example.", "alt_domain": "alt.test"}"#,
        |c| (c.dns.domain.clone(), c.dns.alt_domain.clone()),
        ("corp.example.".to_owned(), Some("alt.test".to_owned())),
    );
    check(r#"{"domain": "", "alt_domain": ""}"#, |c| c.dns.domain.clone(), "consul.".to_owned());
}

#[test]
fn dns_prefers_the_zone_of_the_node_if_configured() {
    use dns::Prefer::{AvailabilityZone, None as Nothing};
    let read = |c: &Config| {
        let zone = c.dns.availability_zone.as_deref().unwrap_or_default().to_owned();
        (c.dns.prefer, c.dns.prefer_min_instances.get(), zone)
    };
    let zone = r#"node_meta { availability_zone = "a" }"#;
    let prefer = r#"prefer = "availability_zone""#;
    check(zone, read, (Nothing, 1, "a".to_owned()));
    check(r#"dns_config { prefer = "none" }"#, read, (Nothing, 1, String::new()));
    let both = format!("{zone} dns_config {{ {prefer} prefer_min_instances = 3 }}");
    check(&both, read, (AvailabilityZone, 3, "a".to_owned()));
    let warns = |text: &str| {
        let warnings = resolved(text).expect(text).0.warnings;
        warnings.iter().any(|warning| warning.contains("set node_meta.availability_zone"))
    };
    assert!(warns(&format!("dns_config {{ {prefer} }}")) && !warns(&both) && !warns("{}"));
    refuse(
        r#"dns_config { prefer = "zone" }"#,
        r#""zone" is neither "availability_zone" nor "none""#,
    );
    for count in ["0", "-1", "4294967296"] {
        let reason = format!("dns_config.prefer_min_instances cannot be {count}. Must be from 1");
        refuse(&format!("dns_config {{ prefer_min_instances = {count} }}"), &reason);
    }
}

#[test]
fn every_key_of_dns_config_is_accepted() {
    let stale = r#"{"dns_config": {"allow_stale": false, "max_stale": "87600h", "use_cache": true,
                                   "cache_max_age": "10s"}}"#;
    let max_stale = |c: &Config| c.dns.max_stale.map(|limit| limit.as_secs());
    check(stale, max_stale, Some(0));
    check(r#"{"dns_config": {"max_stale": "5s"}}"#, max_stale, Some(5));
    check(r#"{"dns_config": {"allow_stale": true}}"#, max_stale, None);
    let all = r#"{"dns_config": {"a_record_limit": 2, "enable_truncate": false, "only_passing": true,
        "udp_answer_limit": 5, "enable_additional_node_meta_txt": false, "node_ttl": "1s",
        "soa": {"refresh": 1, "retry": 2, "expire": 3, "min_ttl": 4}}}"#;
    check(
        all,
        |c| {
            let dns = &c.dns;
            let soa = [dns.soa.refresh, dns.soa.retry, dns.soa.expire, dns.soa.min_ttl];
            let limits = (dns.a_record_limit, dns.udp_answer_limit);
            (limits, dns.enable_truncate, dns.enable_additional_node_meta_txt, soa)
        },
        ((2, 5), false, false, [1, 2, 3, 4]),
    );
    for (text, reason) in [
        (r#"{"dns_config": {"a_record_limit": -1}}"#, "a_record_limit cannot be -1. Must be"),
        (r#"{"dns_config": {"udp_answer_limit": -1}}"#, "udp_answer_limit cannot be -1. Must be"),
        (r#"{"dns_config": {"max_stale": "soon"}}"#, "dns_config.max_stale"),
        (r#"{"dns_config": {"node_ttl": "x"}}"#, "dns_config.node_ttl"),
        (r#"{"alt_domain": "service.consul"}"#, "{service,connect,node,query,addr,dc1}"),
        (r#"{"alt_domain": "DC1.test"}"#, "alt_domain cannot start with"),
    ] {
        refuse(text, reason);
    }
}

#[test]
fn the_web_page_is_enabled_by_old_and_new_keys() {
    for (text, path, warnings) in [
        ("", Some("/ui/"), 0),
        ("ui_config { enabled = false }", None, 0),
        ("ui_config { enabled = true }", Some("/ui/"), 0),
        ("UI_Config { Enabled = true, content_path = \"a//b\" }", Some("/a/b/"), 0),
        ("ui_config { enabled = true, content_path = \"/\" }", Some("/"), 0),
        ("ui_config { enabled = true, content_path = \"/v1/ui\" }", Some("/ui/"), 1),
        ("ui = true\nui_content_path = \"/consul/\"", Some("/consul/"), 2),
    ] {
        let (config, found) = resolved(text).expect(text);
        let found =
            found.iter().chain(&config.warnings).filter(|warning| warning.contains("ui_config"));
        assert_eq!(found.collect::<std::collections::BTreeSet<_>>().len(), warnings, "{text}");
        assert_eq!(config.http_api.ui_path.as_deref(), path, "{text}");
    }
}

#[test]
fn a_wrong_value_is_refused_also_while_its_feature_is_unused() {
    integration::install(bundle::ALL);

    for (text, expected) in [
        (r#"ui_config { enabled = "no" }"#, "ui_config.enabled must be"),
        (r#"enable_syslog = true syslog_facility = "x""#, "must be a facility"),
        (r#"telemetry { prefix_filter = [{}] prefix_filter = ["+a"] }"#, "a list of strings"),
        (r#"serf_wan = "nowhere""#, "serf_wan"),
    ] {
        let inputs = Inputs { fragments: vec![text.to_owned()], dev: true, ..Inputs::default() };

        let error = format!("{:#}", inputs.load().err().expect(text));
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_key_of_a_missing_feature_is_accepted_with_a_warning() {
    for (text, key) in [
        (r#"{"primary_gateways": ["a"]}"#, "primary_gateways"),
        (r#"{"ui_config": {"enabled": true, "dir": "/srv/ui"}}"#, "ui_config.dir"),
        (r#"{"ports": {"grpc": 8502}}"#, "ports.grpc"),
        (r#"{"dns_config": {"prefer_namespace": true}}"#, "dns_config.prefer_namespace"),
    ] {
        let (_, warnings) = resolved(text).expect(text);
        assert_eq!(warnings.len(), 1, "{text}: {warnings:?}");
        assert!(warnings[0].starts_with(&format!("{key} ")), "{text}: {warnings:?}");
    }
}

#[test]
fn values_that_consul_reads_as_off_or_default_are_read_so() {
    let text = r#"{"limits": {"http_max_conns_per_client": 0}, "reconnect_timeout": "0s", "log_level": "", "client_addr": "",
        "addresses": {"http": "unix:///a 127.0.0.2", "dns": ""}, "ports": {"dns": -2}}"#;
    let (config, _) = resolved(text).expect("it is taken");
    assert_eq!(config.http_max_conns_per_client, Some(usize::MAX));
    assert_eq!(config.members.timing.remember, gossip::Timing::default().remember);
    assert_eq!(
        (
            config.http.len(),
            config.http_api.sockets.len(),
            config.dns_addresses.len(),
            config.ports.dns
        ),
        (1, 1, 0, None)
    );
}

#[test]
fn of_a_list_that_json_has_twice_the_last_counts() {
    let read =
        parse(r#"{"retry_join": ["a"], "retry_join": ["b"]}"#, Format::Json.parser(), "file");
    assert_eq!(read.raw.retry_join, Some(vec!["b".to_owned()]));
}

#[test]
fn missing_protection_is_rejected() {
    for text in
        [r#"{"auto_config": {"enabled": true}}"#, r#"{"serf_lan_allowed_cidrs": ["10.0.0.0/8"]}"#]
    {
        refuse(text, "refuses to start");
    }
}

#[test]
fn a_protection_is_checked_after_all_files_were_read() {
    for (text, asking) in [
        (
            "serf_lan_allowed_cidrs = [\"10.0.0.0/8\"] serf_lan_allowed_cidrs = []",
            &["serf_lan_allowed_cidrs"][..],
        ),
        ("auto_config { enabled = true intro_token = \"x\" }", &["auto_config.enabled"]),
        ("auto_config { enabled = false authorization { enabled = true } }", &[]),
        ("auto_config { intro_token = \"x\" server_addresses = [\"a\"] }", &[]),
    ] {
        let read = parse(text, gocompat::hcl::parse, "file");
        assert_eq!(read.diagnostics, Vec::<String>::new(), "{text}");
        let message = protection::refusals(&read.settings);
        let named: Vec<&str> = message
            .iter()
            .map(|is| {
                let is = is.strip_prefix("file:1: ").expect(text);
                is.split_once(" enables protection").expect(text).0
            })
            .collect();
        assert_eq!(named, asking, "{text}");
        assert_eq!(read.warnings.len(), 0, "{text}: {:?}", read.warnings);
    }
}

#[test]
fn two_listeners_on_one_port_are_rejected_with_both_keys() {
    for (text, keys) in [
        ("ports { http = 9000 dns = 9000 }", Some(("ports.http=9000", "ports.dns"))),
        ("ports { dns = 8500 }", Some(("ports.http=8500", "ports.dns"))),
        ("ports { http = 8300 }", Some(("ports.http=8300", "ports.server"))),
        (
            "ports { server = 8600 } addresses { dns = \"0.0.0.0\" }",
            Some(("ports.dns=8600", "ports.server")),
        ),
        ("ports { http = 0 dns = 0 server = 0 }", None),
        ("ports { http = 9000 dns = 9000 } addresses { dns = \"127.0.0.2\" }", None),
        ("ports { http = 9000 dns = 9000 } addresses { dns = \"::\" }", None),
        ("ports { http = -1 dns = 8500 }", None),
    ] {
        match keys {
            Some((key, other)) => refuse(
                text,
                &format!("{key}: the address and port are already configured for {other}"),
            ),
            None => drop(resolved(text).expect(text)),
        }
    }
}

#[test]
fn every_key_of_consul_is_known() {
    for text in [
        "auto_encrypt {}",
        "auto_config { authorization { static { bound_issuer = \"x\" } } }",
        "acl_agent_master_token = \"\"",
        "acl_replication_token = \"\"",
        "enable_acl_replication = true",
        "server_name = \"x\"",
        "rpc { enable_streaming = true }",
        "default_intention_policy = \"allow\"",
        "snapshot_agent {}",
        "ports { proxy_min_port = 1 proxy_max_port = 2 }",
        "connect { enable_serverless_plugin = true }",
        "disable_kv_key_validation = true",
        "performance { enable_xds_load_balancing = true }",
        "check_reap_interval = \"30s\"",
    ] {
        resolved(text).expect(text);
    }
}

#[test]
fn keys_of_the_mesh_name_their_consequence() {
    let text = "connect { enable_mesh_gateway_wan_federation = true }";
    let mut read = parse(text, gocompat::hcl::parse, "file");
    connect::Connect::default().read(&read.settings, &mut read.warnings);
    let warnings = read.warnings;
    assert!(warnings[0].ends_with("must reach each other directly"), "{warnings:?}");
}

#[test]
fn an_unknown_key_is_rejected_with_the_most_similar_one() {
    refuse(r#"{"datacentre": "x"}"#, "did you mean datacenter?");
    refuse(r#"{"ports": {"htpp": 1}}"#, "did you mean http?");
    refuse(r#"{"qqqqqqqqqqqq": 1}"#, "invalid config key qqqqqqqqqqqq");
}

#[test]
fn invalid_values_are_rejected_with_their_key() {
    refuse("[]", "file:1:1: expected a key, found `[`");
    refuse("{", "file:1:2: expected a key in double quotes");
    refuse(r#"{"ports": {"http": 65536}}"#, "ports.http=65536");
    refuse(r#"{"bind_addr": "x"}"#, "bind_addr");
    refuse(r#"{"client_addr": "x"}"#, "client_addr");
    refuse(r#"{"addresses": {"dns": "unix:///run/x"}}"#, "addresses.dns");
    refuse(r#"{"limits": {"kv_max_value_size": 99999999}}"#, "limits.kv_max_value_size");
    refuse(r#"{"limits": {"txn_max_req_len": -1}}"#, "limits.txn_max_req_len");
    refuse(r#"{"limits": {"txn_max_req_len": 99999999}}"#, "limits.txn_max_req_len");
    refuse(r#"{"log_level": "loud"}"#, "log_level");
    refuse(
        r#"{"http_config": {"allow_write_http_from": ["127.0.0.1"]}}"#,
        "http_config.allow_write_http_from",
    );
    refuse(
        r#"{"http_config": {"response_headers": {"a b": "c"}}}"#,
        "http_config.response_headers.a b",
    );
    refuse(r#"{"node_id": "x"}"#, "node_id");
    refuse(r#"{"datacenter": "a b"}"#, "datacenter");
    refuse(r#"{"max_query_time": "soon"}"#, "max_query_time");
    refuse(r#"{"session_ttl_min": "soon"}"#, "session_ttl_min");
    refuse(r#"{"bootstrap_expect": 3}"#, "'bootstrap_expect > 0' not allowed in dev mode");
}

#[test]
fn a_value_of_the_wrong_type_is_rejected_with_a_correction() {
    let duration = |key: &str| {
        format!("file:1: {key} must be a duration with its unit, not 10; write \"10s\" for seconds")
    };
    for entry in keys::all().iter().filter(|it| matches!(it.key.value, Type::Duration)) {
        let key = &entry.path;
        let text = match key.split_once('.') {
            Some((block, key)) => format!("{block} {{ {key} = 10 }}"),
            None => format!("{key} = 10"),
        };
        refuse(&text, &duration(key));
    }
    refuse("dns_config { service_ttl { web = 10 } }", &duration("dns_config.service_ttl.web"));
    for (text, message) in [
        (
            "max_query_time = \"5 M\"",
            "max_query_time must be a duration with its unit, not \"5 M\"; write \"5m\"",
        ),
        ("server = \"true\"", "server must be true or false, not \"true\"; write true"),
        ("node_name = 7", "node_name must be a string, not 7; write \"7\""),
        ("node_meta {\n rack = 7 }", "file:2: node_meta.rack must be a string, not 7; write \"7\""),
        ("node_meta = 7", "node_meta must be a block"),
        ("ports { dns = 53.5 }", "ports.dns must be a whole number, not 53.5"),
        ("disk_reserve_bytes = -1", "disk_reserve_bytes is out of range"),
        (
            "dns_config { soa {\n retry = \"7\" } }",
            "file:2: dns_config.soa.retry must be a whole number, not \"7\"; write 7",
        ),
        ("dns_config { soa { rety = 7 } }", "invalid config key dns_config.soa.rety"),
        (
            "http_config { block_endpoints = \"/v1/kv\" }",
            "http_config.block_endpoints must be a list of strings, not a string; put it in square brackets",
        ),
    ] {
        refuse(text, message);
    }
    check(r#"{"ports": {"http": 8501.0}}"#, |c| c.ports.http, Some(8501));
    check(r#"{"dns_config": {"soa": {"retry": 7e0}}}"#, |c| c.dns.soa.retry, 7);
    check(r#"{"datacenter": ["a"]}"#, |c| c.datacenter.clone(), "a".to_owned());
}

/// A misspelt key and a wrong value of any length cost what short ones do, and their diagnostics are as short.
#[test]
fn long_keys_are_shortened_in_messages() {
    let long = "x".repeat(1 << 20);
    let error = resolved(&format!("{long} = 1")).map(drop).expect_err("it is refused").to_string();
    assert!(!error.contains("did you mean"), "a long key is compared with none");
    let directory = tempfile::tempdir().expect("the temporary directory can be written");
    let file = directory.path().join("a.hcl");
    std::fs::write(&file, format!("log_level = \"{long}\"")).expect("it can be written");
    let inputs = Inputs { paths: vec![file], dev: true, ..Inputs::default() };
    let error = inputs.load().map(drop).expect_err("it is refused").to_string();
    assert!(
        error.len() < 2000 && error.ends_with("is none of trace, debug, info, warn, err"),
        "{error}"
    );
}

#[test]
fn an_unsupported_role_is_rejected() {
    for (raw, reason) in [
        (
            Raw { server: Some(true), bootstrap: Some(true), ..Raw::default() },
            "data_dir cannot be empty",
        ),
        (
            Raw { bootstrap: Some(true), ..Raw::default() },
            "'bootstrap = true' requires 'server = true'",
        ),
        (
            Raw { bootstrap_expect: Some(1), ..Raw::default() },
            "'bootstrap_expect > 0' requires 'server = true'",
        ),
        (
            Raw {
                server: Some(true),
                bootstrap: Some(true),
                bootstrap_expect: Some(1),
                ..Raw::default()
            },
            "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
        ),
        (
            Raw { server: Some(true), bootstrap_expect: Some(-1), ..Raw::default() },
            "bootstrap_expect cannot be -1. Must be greater than or equal to zero",
        ),
    ] {
        let error = resolve(raw, Use::Serve).expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }
}

fn server(text: &str) -> anyhow::Result<Config> {
    let base = "server = true data_dir = \"/x\" node_name = \"n1\" bind_addr = \"10.0.0.1\"\n";
    let read = parse(&format!("{base}{text}"), gocompat::hcl::parse, "file");
    anyhow::ensure!(read.diagnostics.is_empty(), "{}", read.diagnostics.join("\n"));
    Ok(resolve(read.raw, Use::Serve)?)
}

#[test]
fn a_server_knows_for_how_many_others_it_waits() {
    use rutter_core::Expect;
    for (text, expected, expects_others) in [
        ("bootstrap = true", Expect::Alone, false),
        ("bootstrap_expect = 1", Expect::Alone, false),
        ("bootstrap_expect = 1 retry_join = [\"10.0.0.2\"]", Expect::Alone, true),
        ("bootstrap_expect = 3", Expect::Servers(3), true),
        ("", Expect::Unknown, true),
    ] {
        let members = server(text).expect(text).members;
        assert_eq!(
            (members.expect, members.expects_others()),
            (expected, expects_others),
            "{text}"
        );
    }
    let warnings = |text| server(text).expect(text).warnings.join("\n");
    assert_eq!(warnings("retry_join = [\"10.0.0.2\"]"), "");
    let cloud = warnings("retry_join = [\"provider=gce tag_value=x\"]");
    assert!(cloud.starts_with("retry_join: provider=gce has no effect"), "{cloud}");
}

#[test]
fn settings_for_other_members_are_applied() {
    let members = |text| server(text).expect(text).members;
    let join = members("start_join = [\"a\"] retry_join = [\"b:7\", \"\"] retry_interval = \"5s\"");
    assert_eq!(join.join.addresses, ["a", "b:7"]);
    assert_eq!(
        (join.join.interval.as_secs(), join.join.max_attempts, join.join.port),
        (5, 0, 8301)
    );
    let other = members("retry_max = 3 ports { serf_lan = 7301 } serf_lan = \"10.0.0.9\"");
    assert_eq!((other.join.max_attempts, other.join.port), (3, 7301));
    assert_eq!((other.gossip_bind.to_string(), other.gossip_port_given), ("10.0.0.9".into(), true));
    let timing = members(
        "gossip_lan { gossip_interval = \"1s\" gossip_nodes = 4 probe_interval = \"2s\" probe_timeout = \"3s\"
         suspicion_mult = 5 retransmit_mult = 6 }
         reconnect_timeout = \"10h\"",
    );
    let timing = timing.timing;
    let periods =
        [timing.gossip_period, timing.probe_period, timing.probe_timeout, timing.remember];
    assert_eq!(periods.map(|period| period.as_secs()), [1, 2, 3, 36_000]);
    let multipliers = (timing.suspicion_multiplier, timing.retransmit_multiplier);
    assert_eq!((timing.gossip_members, multipliers), (4, (5, 6)));
    let left = |text| {
        let members = members(text);
        [members.leaves_on("INT"), members.leaves_on("TERM")]
    };
    assert_eq!(left(""), [false, false], "Consul's defaults for servers");
    assert_eq!(left("leave_on_terminate = true skip_leave_on_interrupt = false"), [true, true]);
    assert_eq!(members("performance { raft_multiplier = 5 }").multiplier, Some(5));
    assert_eq!(server("ports { server = 0 }").expect("free ports").ports.serf_lan, 0);
    assert_eq!(server("").expect("usual ports").ports.serf_lan, 8301);
}

#[test]
fn a_key_for_gossip_has_16_24_or_32_bytes() {
    let length = |text: &str| {
        let members = server(&format!("encrypt = \"{text}\"")).expect(text).members;
        members.key.map_or(0, |key| key.bytes().len())
    };
    assert_eq!(length(""), 0);
    assert_eq!(length("i0P+gFTkLPg0h53eNYjydg=="), 16);
    assert_eq!(length("pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="), 32);
    for (text, why) in [
        ("this is not a valid key", "illegal base64 data at input byte 4"),
        ("eA==", "key size must be 16, 24 or 32 bytes"),
    ] {
        let error = server(&format!("encrypt = \"{text}\"")).expect_err(text).to_string();
        assert_eq!(error, format!("encrypt has invalid key: {why}"));
    }
}

#[test]
fn hcl_and_json_give_the_same_settings() {
    check("datacenter = \"DC-1\"", |c| c.datacenter.clone(), "dc-1".to_owned());
    check("ports { http = 0 dns = -1 }", |c| (c.ports.http, c.ports.dns), (Some(0), None));
    check(
        "ports { http = 0 }\nports { dns = 9 }",
        |c| (c.ports.http, c.ports.dns),
        (Some(0), Some(9)),
    );
    check("Server = true SERVER = true", |c| c.dev, true);
    check("datacenter = \"a\" datacenter = \"b\"", |c| c.datacenter.clone(), "b".to_owned());
    let ttl = "dns_config { service_ttl { \"*\" = \"5s\" web = \"1m\" } soa { retry = 7 } }";
    check(ttl, |c| (c.dns.service_ttl.len(), c.dns.soa.retry), (2, 7));
    check("dns_config = [{ soa = [{ retry = 7 }] }]", |c| c.dns.soa.retry, 7);
    check(
        "node_meta { a = \"b\" }\nnode_meta { c = \"d\" }",
        |c| c.node.meta.iter().flatten().filter(|(key, _)| key.len() == 1).count(),
        2,
    );
}

#[test]
fn all_errors_are_reported_with_their_lines() {
    let text = "server = true\ndatacentre = 1\nports {\n  http = \"x\"\n  htpp = 1\n}\nserf_lan_allowed_cidrs = [\"10.0.0.0/8\"]\n";
    let error = resolved(text).expect_err("it is wrong").to_string();
    let lines: Vec<&str> = error.lines().collect();
    assert_eq!(lines.len(), 4, "{error}");
    assert!(lines[0].starts_with("file:2: invalid config key datacentre"), "{error}");
    assert_eq!(lines[1], "file:4: ports.http must be a whole number, not \"x\"");
    assert!(
        lines[2].starts_with("file:5: invalid config key ports.htpp; did you mean http?"),
        "{error}"
    );
    assert!(lines[3].starts_with("file:7: serf_lan_allowed_cidrs enables protection"), "{error}");
}

/// What `sdk/testutil`, which many programs in Go start their Consul with, writes; it gives `ports.https` without
/// a certificate, and the version that the binary reports.
#[test]
fn the_file_of_consuls_go_test_server_is_accepted() {
    let text = r#"{"node_name": "node-1", "node_id": "11111111-1111-1111-1111-111111111111",
        "performance": {"raft_multiplier": 1}, "bootstrap": true, "server": true, "data_dir": "/tmp/data",
        "segments": null, "disable_update_check": true, "log_level": "debug", "bind_addr": "127.0.0.1",
        "addresses": {}, "ports": {"dns": 1, "http": 2, "https": 3, "serf_lan": 4, "serf_wan": 5, "server": 6,
        "grpc": 7, "grpc_tls": 8}, "acl": {"tokens": {}}, "connect": {"enabled": true, "ca_config":
        {"cluster_id": "11111111-2222-3333-4444-555555555555"}}, "skip_leave_on_interrupt": true,
        "peering": {"enabled": true}, "autopilot": {"server_stabilization_time": "1ms"},
        "locality": {"region": "r", "zone": "z"}, "experiments": ["x"], "version": "1.22.0"}"#;
    let read = parse(text, gocompat::hcl::parse_json, "file");
    assert_eq!(read.diagnostics, Vec::<String>::new());
    let config = resolve(read.raw, Use::Serve).unwrap();
    assert_eq!((config.ports.http, config.ports.serf_lan), (Some(2), 4));
}

#[test]
fn consequences_of_an_unreadable_file_are_not_reported() {
    let directory = tempfile::tempdir().expect("the temporary directory can be written");
    let file = directory.path().join("a.json");
    let shown = format!("{}:", file.display());
    for (bytes, message) in [
        (&b"{\"data_dir\": \"/x\",\n}"[..], "1:18: trailing comma before `}`; remove it"),
        (b"{\"data_dir\": 5}", "1: data_dir must be a string, not 5; write \"5\""),
        (b"{\"data_dri\": \"/x\"}", "1: invalid config key data_dri; did you mean data_dir?"),
        (
            b"{\"data_dir\": \"/x\",\n \"node_name\": \"K\xe4se\"}",
            "2:17: this character is not valid UTF-8; save the file as UTF-8",
        ),
    ] {
        std::fs::write(&file, bytes).expect("it can be written");
        let paths = vec![file.clone()];
        let inputs = Inputs { paths, only_checked: true, insecure: true, ..Inputs::default() };
        let error = inputs.load().map(drop).expect_err(message).to_string();
        assert_eq!(error.replace(&shown, ""), message);
    }
}

#[test]
fn an_empty_file_has_no_settings() {
    let Contents { raw, warnings, diagnostics, .. } = parse("", gocompat::hcl::parse_json, "file");
    assert_eq!(serde_json::to_value(raw).unwrap(), serde_json::to_value(Raw::default()).unwrap());
    assert_eq!((warnings, diagnostics), (vec![], vec![]));
}

#[test]
fn advertised_addresses_are_applied() {
    let tagged = |c: &Config| {
        let all = c.node.tagged_addresses.iter().flatten();
        all.map(|(tag, ip)| format!("{tag}={ip}")).collect::<Vec<_>>().join(" ")
    };
    check(
        "advertise_addr = \"10.0.0.9\"",
        tagged,
        "lan=10.0.0.9 lan_ipv4=10.0.0.9 wan=10.0.0.9 wan_ipv4=10.0.0.9".to_owned(),
    );
    check(
        "advertise_addr_ipv4 = \"10.0.0.9\" advertise_addr_ipv6 = \"fd00::1\"
         advertise_addr_wan = \"203.0.113.1\" tagged_addresses { rack = \"10.9.9.9\" }",
        tagged,
        "lan=10.0.0.9 lan_ipv4=10.0.0.9 lan_ipv6=fd00::1 rack=10.9.9.9 wan=203.0.113.1 \
         wan_ipv4=203.0.113.1"
            .to_owned(),
    );
    check("advertise_addr = \"10.0.0.9\"", |c| c.advertise.to_string(), "10.0.0.9".to_owned());
    let template = "client_addr = \"{{ GetInterfaceIP \\\"lo\\\" }}\"";
    check(template, |c| c.http[0].is_loopback(), true);
    refuse("advertise_addr = \"0.0.0.0\"", "Advertise address cannot be 0.0.0.0, :: or [::]");
    refuse("advertise_addr_wan = \"::\"", "Advertise WAN address cannot be 0.0.0.0, :: or [::]");
    refuse("bind_addr = \"{{ GetNothing }}\"", "bind_addr: template {{ GetNothing }}");
}

#[test]
fn settings_of_the_process_are_applied() {
    check("pid_file = \"/run/x\"", |c| c.pid_file.clone(), Some("/run/x".into()));
    check("pid_file = \"\"", |c| c.pid_file.clone(), None);
    check("log_json = true", |c| c.log.json, true);
    check("auto_reload_config = true", |c| c.auto_reload, true);
    check("node_meta { rack = \"7\" }", |c| c.node.meta.as_ref().map_or(0, |meta| meta.len()), 3);
    refuse("node_meta { \"a b\" = \"7\" }", "Key contains invalid characters");
    refuse("node_meta { consul-x = \"7\" }", "Key prefix 'consul-' is reserved for internal use");
}

#[test]
fn recursors_are_read_with_their_settings() {
    let port = |port| std::net::SocketAddr::from(([127, 0, 0, 1], port));
    let text = r#"recursors = ["127.0.0.1", "127.0.0.1:54"]
        dns_config { recursor_timeout = "300ms" recursor_strategy = "random" }"#;
    let expected = dns::Recursors {
        servers: vec![port(53), port(54)],
        timeout: Duration::from_millis(300),
        strategy: dns::Strategy::Random,
        ..dns::Recursors::default()
    };
    check(text, |c| c.dns.recursors.clone(), expected);
    let usual = dns::Recursors::default();
    check("dns_config { recursor_timeout = \"0s\" }", |c| c.dns.recursors.clone(), usual);
    let (config, warnings) = resolved("recursor = \"127.0.0.1\"").expect("an older key");
    assert_eq!(config.dns.recursors.servers, [port(53)]);
    let message = "The 'recursor' field is deprecated. Use the 'recursors' field instead.";
    assert_eq!(warnings, [message]);
    refuse("recursors = [\"dns.example\"]", "recursors: \"dns.example\" is not an IP address");
    refuse("dns_config { recursor_strategy = \"last\" }", "neither \"sequential\" nor \"random\"");
}

#[test]
fn a_deprecated_key_is_accepted_with_its_replacement() {
    for (text, message) in [
        (
            "start_join = [\"a\"]",
            "The 'start_join' field is deprecated. Use the 'retry_join' field instead.",
        ),
        ("ui = true", "The 'ui' field is deprecated. Use the 'ui_config.enabled' field instead."),
        (
            "enable_ui = true",
            "The 'enable_ui' field is deprecated. Use the 'ui_config.enabled' field instead.",
        ),
        (
            "ports { rpc = 8400 }",
            "ports.rpc is accepted but has no effect in this version: no such port is opened",
        ),
    ] {
        let (_, warnings) = resolved(text).expect(text);
        assert_eq!(warnings, [message], "{text}");
    }
}

#[test]
fn unusual_forms_of_real_files_are_accepted() {
    for text in [
        r#"{"acl": [{"enabled": false, "tokens": [{"agent": null}]}]}"#,
        r#"{"segments": null, "watches": [], "telemetry": {}, "ports": [{"http": 0}]}"#,
        r#"{"service": [{"name": "a"}, {"Name": "b", "Check": {"TTL": "1s"}}], "Services": []}"#,
        "service { name = \"a\" }\nservice { name = \"b\" }\nservices = [{ name = \"c\" }]",
        "services { name = \"a\" }\nservices { name = \"b\" }\ncheck { id = \"c\" ttl = \"1s\" }",
    ] {
        resolved(text).expect(text);
    }
    let read =
        parse("service { name = \"a\" } service { name = \"b\" }", gocompat::hcl::parse, "f");
    assert_eq!(read.definitions.len(), 2);
}

#[test]
fn a_misspelt_key_is_found_in_nested_blocks() {
    for (text, message) in [
        (
            "telemetry {\n prefix_filer = [] }",
            "file:2: invalid config key telemetry.prefix_filer; did you mean prefix_filter?",
        ),
        (
            "acl { tokens {\n inital_management = \"x\" } }",
            "file:2: invalid config key acl.tokens.inital_management; did you mean initial_management?",
        ),
        (
            "tls { defaults { ca_fil = \"x\" } }",
            "file:1: invalid config key tls.defaults.ca_fil; did you mean ca_file?",
        ),
        (
            "ui_config { metrics_proxy { base = \"x\" } }",
            "file:1: invalid config key ui_config.metrics_proxy.base",
        ),
    ] {
        let error = resolved(text).map(|_| ()).expect_err(text).to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn a_client_agent_and_any_number_of_servers_are_accepted() {
    let client = || Raw {
        data_dir: Some("/x".into()),
        bind_addr: Some("10.0.0.1".into()),
        ..Raw::default()
    };
    assert!(resolve(client(), Use::Serve).is_ok());
    for (expected, warning) in [(2, "no failure tolerance"), (4, "even number"), (3, "")] {
        let raw = Raw { server: Some(true), bootstrap_expect: Some(expected), ..client() };
        let warnings = resolve(raw, Use::Serve).expect("it is taken").warnings.join("");
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
    }
    let error = resolve(Raw::default(), Use::Serve).expect_err("it is refused").to_string();
    assert_eq!(error, "data_dir cannot be empty");
}

#[test]
fn every_key_without_effect_is_warned_about_or_rejected_as_protection() {
    let top_level = |target| keys::TOP_LEVEL.iter().filter(move |key| key.target == target);
    for key in top_level(Target::Nowhere).map(|key| key.name) {
        let (_, warnings) =
            resolved(&format!("{key} = {}", !key.starts_with("disable_"))).expect(key);
        let message = warnings.first().expect(key);
        let named = format!("{key} is accepted but has no effect in this version: ");
        assert!(warnings.len() == 1 && message.contains(&named), "{warnings:?}");
    }
    for parent in top_level(Target::Field) {
        let block = parent.name;
        let unused = parent.children().iter().filter(|key| key.target == Target::Nowhere);
        for key in unused.map(|key| key.name) {
            let (_, warnings) = resolved(&format!("{block} {{ {key} = \"x\" }}")).expect(key);
            assert!(warnings[0].starts_with(&format!("{block}.{key} ")), "{warnings:?}");
        }
    }
    for key in top_level(Target::Protection).map(|key| key.name) {
        refuse(&format!("{key} = \"x\""), &format!("file:1: {key} enables protection"));
    }
}
