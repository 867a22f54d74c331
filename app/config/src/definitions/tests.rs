//! Files and requests with the same contents register the same, and errors have their line.

use super::*;
use proptest::prelude::*;

fn read_text(key: &str, text: &str) -> (Vec<Definition>, Vec<String>) {
    let Value::Object(members) = gocompat::hcl::parse(text).expect(text).value else {
        panic!("{text} has members")
    };
    let mut diagnostics = Vec::new();
    let all = members.into_iter().flat_map(|is| read(key, is.tree, &mut diagnostics)).collect();
    let diagnostics = diagnostics.iter().map(|is| format!("{}: {}", is.place.line, is.what));
    (all, diagnostics.collect())
}

fn registration(text: &str) -> model::Registration {
    let (mut all, diagnostics) = read_text("service", text);
    assert_eq!(diagnostics, Vec::<String>::new(), "{text}");
    match all.pop().expect(text).defined {
        Defined::Service(service) => service.registration,
        Defined::Check(_) => panic!("{text} is a service"),
    }
}

fn by_api(body: &str) -> model::Registration {
    let json = gocompat::json::parse(body.as_bytes()).expect(body);
    definitions::service(&json).expect(body).registration
}

#[test]
fn a_file_and_an_equal_request_register_the_same() {
    let file = r#"service {
        name = "web" id = "w1" tags = ["a", "b"] port = 80 address = "10.0.0.1"
        enable_tag_override = true
        tagged_addresses { lan { address = "10.0.0.2" port = 81 } }
        meta { Some_Key = "v" } meta { other = "w" }
        weights { passing = 5 warning = 2 }
        check { id = "c1" http = "http://x" interval = "10s" header { Host = ["h"] }
                success_before_passing = 3 deregister_critical_service_after = "90m" }
        checks = [{ CheckID = "c2", TTL = "30s", status = "passing", service_id = "w1" }]
        check { args = ["true"] interval = "5s" token = "t" }
        proxy { local_service_port = 9 }
        connect { native = true } }"#;
    let request = r#"{"Name":"web","ID":"w1","Tags":["a","b"],"Port":80,"Address":"10.0.0.1",
        "EnableTagOverride":true,
        "TaggedAddresses":{"lan":{"Address":"10.0.0.2","Port":81}},
        "Meta":{"Some_Key":"v","other":"w"},"Weights":{"Passing":5,"Warning":2},
        "Checks":[
          {"CheckID":"c2","TTL":"30s","Status":"passing"},
          {"CheckID":"c1","HTTP":"http://x","Interval":"10s","Header":{"Host":["h"]},
           "SuccessBeforePassing":3,"DeregisterCriticalServiceAfter":"90m"},
          {"Args":["true"],"Interval":"5s"}],
        "Proxy":{"LocalServicePort":9},"Connect":{"Native":true}}"#;
    assert_eq!(registration(file), by_api(request));
}

#[test]
fn a_file_names_ports_as_a_list_or_one_by_one() {
    let request = r#"{"Name":"web","Ports":[{"Name":"http","Port":80,"Default":true},
        {"Name":"metrics","Port":9090}]}"#;
    for file in [
        r#"service { name = "web" ports = [
            { name = "http" port = 80 default = true }, { name = "metrics" port = 9090 }] }"#,
        r#"service { name = "web" ports { name = "http" port = 80 default = true }
            ports { name = "metrics" port = 9090 } }"#,
        r#"{"service": {"Name": "web", "Ports": [
            {"Name": "http", "Port": 80, "Default": true}, {"name": "metrics", "port": 9090}]}}"#,
    ] {
        let instance = registration(file).instance;
        assert_eq!((instance.port, instance.ports.len()), (80, 2), "{file}");
        assert_eq!(instance, by_api(request).instance, "{file}");
    }
    let (_, diagnostics) = read_text("service", "service { name = \"a\" ports { nmae = \"b\" } }");
    assert_eq!(diagnostics, ["1: invalid config key service.ports.nmae; did you mean name?"]);
}

proptest! {
    #[test]
    fn any_definition_by_file_equals_the_same_by_request(
        name in "[a-z]{1,8}", id in proptest::option::of("[a-z0-9-]{1,6}"), port in 0..70_000i64,
        tags in proptest::collection::vec("[a-zA-Z_.]{1,6}", 0..3), tagged: bool,
        meta in proptest::collection::btree_map("[a-zA-Z_]{1,6}", "[ -!#-Z]{0,5}", 0..3),
        ttls in proptest::collection::vec(1..90u32, 0..3), camel: bool,
    ) {
        let key = |snake: &'static str, other: &'static str| if camel { other } else { snake };
        let quoted = |text: &String| format!("{text:?}");
        let tags = tags.iter().map(quoted).collect::<Vec<_>>().join(",");
        let meta = meta.iter().map(|(k, v)| format!("{k:?}:{v:?}")).collect::<Vec<_>>().join(",");
        let body = |own: bool| {
            let pick = |snake, other| if own { key(snake, other) } else { other };
            let id = id.as_ref().map(|id| format!("{:?}:{id:?},", pick("id", "ID")));
            let checks = ttls.iter().map(|ttl| format!("{{{:?}:\"{ttl}s\",{:?}:2}}",
                pick("ttl", "TTL"), pick("failures_before_critical", "FailuresBeforeCritical")));
            format!("{{{}{:?}:{name:?},{:?}:{port},{:?}:[{tags}],{:?}:{{{meta}}},{:?}:{tagged},{:?}:[{}]}}",
                id.unwrap_or_default(), pick("name", "Name"), pick("port", "Port"),
                pick("tags", "Tags"), pick("meta", "Meta"),
                pick("enable_tag_override", "EnableTagOverride"), pick("checks", "Checks"),
                checks.collect::<Vec<_>>().join(","))
        };
        let file = format!("{{\"service\":{}}}", body(true));
        prop_assert_eq!(registration(&file), by_api(&body(false)));
    }
}

#[test]
fn an_invalid_definition_is_reported_with_its_line() {
    for (key, text, expected) in [
        (
            "service",
            "service {\n nmae = \"x\" }",
            "2: invalid config key service.nmae; did you mean name?",
        ),
        ("service", "service {\n port = 1 }", "1: service: Missing service name"),
        (
            "service",
            "service { name = \"web\"\n check {\n htpp = \"x\" } }",
            "3: invalid config key service.check.htpp; did you mean http?",
        ),
        (
            "service",
            "services = [{ name = \"a\" },\n { name = \"b\" port = \"80\" }]",
            "2: service \"b\": port must be a whole number, not \"80\"; write 80",
        ),
        (
            "check",
            "check { name = \"c\" }",
            "1: check \"c\": Invalid check: TTL must be > 0 for TTL checks",
        ),
        (
            "check",
            "check { id = \"c\" http = \"x\" }",
            "1: check \"c\": Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks",
        ),
        ("check", "check = 5", "1: check must be an object"),
        (
            "service",
            "service {\n name = \"w\"\n check { name = \"a\" ttl = \"1s\" }\n check {\n name = \"b\"\n\
             ttl = \"2 s\" } }",
            "6: service \"w\": check \"b\": ttl must be a duration with its unit, not \"2 s\"; write \
             \"2s\"",
        ),
        (
            "service",
            "service {\n name = \"w\"\n checks = [{ ttl = \"1s\" },\n { id = \"b\" tcp = \"a:1\" }] }",
            "4: service \"w\": check \"b\": Invalid check: Interval must be > 0 for Script, HTTP, \
             H2PING, TCP, UDP or OSService checks",
        ),
        (
            "service",
            "service { name = \"w\" meta {\n a = \"x\"\n b = 1 } }",
            "3: service \"w\": meta.b must be a string, not 1; write \"1\"",
        ),
        (
            "service",
            "service { name = \"w\"\n weights { passing = 0 } }",
            "2: service \"w\": Invalid Weights: Passing must be greater than 0",
        ),
        (
            "service",
            "service { name = \"w\" connect { sidecar_service {\n proxy { upstreams {\n\
             destination_name = \"db\"\n local_bind_port = \"1\" } } } } }",
            "4: service \"w\": upstream \"db\": local_bind_port must be a whole number, not \"1\"; \
             write 1",
        ),
    ] {
        let (_, diagnostics) = read_text(key, text);
        assert_eq!(diagnostics, [expected], "{text}");
    }
}

/// Every key that is a duration, in a service's check and in a lone one.
#[test]
fn a_number_without_a_unit_is_no_duration() {
    for key in ["interval", "timeout", "ttl", "DeregisterCriticalServiceAfter"] {
        let check = format!("check {{ name = \"c\" {key} = 10 }}");
        for text in [check.clone(), format!("service {{ name = \"w\" {check} }}")] {
            let (_, diagnostics) =
                read_text(if text == check { "check" } else { "service" }, &text);
            let fix = "must be a duration with its unit, not 10; write \"10s\" for seconds";
            assert!(
                diagnostics.len() == 1 && diagnostics[0].ends_with(fix),
                "{text}: {diagnostics:?}"
            );
        }
    }
}

#[test]
fn numbers_may_have_a_point_and_weights_left_out_are_1() {
    let text = r#"{"service": {"name": "w", "port": 8080.0, "weights": {"Passing": 1e1},
        "tagged_addresses": {"lan": {"address": "a", "port": 81.0}},
        "check": {"ttl": "1s", "success_before_passing": 2.0}}}"#;
    let web = registration(text);
    let lan = &web.instance.tagged_addresses.as_ref().expect("it has one")["lan"];
    assert_eq!((web.instance.port, lan.port), (8080, 81));
    assert_eq!((web.instance.weights.passing, web.instance.weights.warning), (10, 1));
    let run = web.checks[0].definition.as_ref().expect("it is run");
    assert_eq!(run.success_before_passing, 2);
    let other = registration("service { name = \"w\" weights { warning = 3 } }");
    assert_eq!((other.instance.weights.passing, other.instance.weights.warning), (1, 3));
}

#[test]
fn checks_are_numbered_before_check() {
    let kinds = |text: &str| {
        let checks = registration(text).checks;
        let checks = checks.iter().map(|check| format!("{} {}", check.id, check.details.kind));
        checks.collect::<Vec<_>>()
    };
    let one = r#""check": {"ttl": "1m"}"#;
    let list = r#""checks": [{"tcp": "a:1", "interval": "1s"}]"#;
    for both in [format!("{one}, {list}"), format!("{list}, {one}")] {
        let text = format!(r#"{{"service": {{"name": "web", {both}}}}}"#);
        assert_eq!(kinds(&text), ["service:web:1 tcp", "service:web:2 ttl"], "{text}");
    }
}

#[test]
fn upstreams_are_a_list_under_consuls_names() {
    let block = |name, port| {
        format!(
            "upstreams {{ destination_name = {name:?} LocalBindPort = {port} config {{ a_b = 1 }} }}"
        )
    };
    let two = [block("db", "1.0"), block("cache", "2")].concat();
    let text = format!(
        "service {{ name = \"p\" kind = \"connect-proxy\" port = 1 proxy {{ \
         destination_service_name = \"web\" {two} }} }}"
    );
    let shown = registration(&text).instance.proxy.clone().expect("it has one").0;
    let upstream = |name, port| {
        format!(
            r#"{{"Config":{{"a_b":1}},"DestinationName":"{name}","DestinationType":"service","LocalBindPort":{port}}}"#
        )
    };
    let all = format!("\"Upstreams\":[{},{}]", upstream("db", 1), upstream("cache", 2));
    assert!(shown.contains(&all), "{shown}");
}

#[test]
fn a_sidecar_is_a_service_inside_of_one() {
    let text = r#"service { name = "web" port = 80 connect { sidecar_service { port = 7
        check { name = "own" ttl = "1s" } proxy { upstreams = [{ destination_name = "db" }] } } } }"#;
    let (all, diagnostics) = read_text("service", text);
    assert_eq!(diagnostics, Vec::<String>::new());
    let Defined::Service(service) = &all[0].defined else { panic!("it is one") };
    let sidecar = service.sidecar(&[]).expect("it is taken").expect("it is defined");
    assert_eq!((sidecar.instance.port, sidecar.checks.len()), (7, 1));
    let (_, diagnostics) =
        read_text("service", "service { name = \"a\" connect { sidecar_service { prot = 1 } } }");
    assert_eq!(
        diagnostics,
        ["1: invalid config key service.connect.sidecar_service.prot; did you mean port?"]
    );
}
