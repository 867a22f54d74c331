//! Containers become instances, and a stand-in for a daemon has faults.

use super::container::{Container, ImageVariables};
use super::follow::Containers;
use super::known::Known;
use super::*;
use rutter_core::{Listed, Published, Set, publishing};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use testkit::stand_in::{Exchange, StandIn};
use tokio::sync::watch;
use tokio::time::timeout;

fn rules() -> Rules {
    Rules {
        node: "n1".into(),
        address: [10, 0, 0, 1].into(),
        networks: Vec::new(),
        is_explicit: false,
        tags: Vec::new(),
        runs_host_scripts: false,
        is_daemon_of_checks: true,
    }
}

/// The inspection of a running container at 172.17.0.2. The words are ports (`80/tcp`, `80/tcp>0.0.0.0:8080`),
/// variables (`A=b`) and labels (`@A=b`).
fn inspection(name: &str, words: &str) -> Value {
    let mut container = json!({
        "Id": format!("id-{name}"), "Name": format!("/{name}"), "State": {"Running": true},
        "Config": {"Image": "example.net:5000/team/app:1.2", "Env": [], "Labels": null},
        "NetworkSettings": {"Networks": {"bridge": {"IPAddress": "172.17.0.2", "IPPrefixLen": 16}}},
    });
    for word in words.split_whitespace() {
        if let Some((name, value)) = word.strip_prefix('@').and_then(|label| label.split_once('='))
        {
            container["Config"]["Labels"][name] = value.into();
        } else if word.contains('=') {
            container["Config"]["Env"].as_array_mut().unwrap().push(word.into());
        } else {
            let mut parts = word.split('>');
            let port = parts.next().unwrap();
            let bindings = parts.filter_map(|at| at.rsplit_once(':'));
            let bindings = bindings.map(|(ip, port)| json!({"HostIp": ip, "HostPort": port}));
            container["Config"]["ExposedPorts"][port] = json!({});
            container["NetworkSettings"]["Ports"][port] = bindings.collect();
        }
    }
    container
}

/// Translates for a container at 172.17.0.2 that publishes port 80 as 8080, and has the host name `abc`.
fn with_inside<T>(work: impl FnOnce(&self_registration::Inside<'_>) -> T) -> T {
    let mut inspection = inspection("c", "80/tcp>0.0.0.0:8080 53/udp>0.0.0.0:5353 81/tcp");
    inspection["Config"]["Hostname"] = "abc".into();
    let container = Container::parse(inspection.to_string().as_bytes()).unwrap();

    let address = [172, 17, 0, 2].into();
    work(&self_registration::Inside { container: &container, address, rules: &rules() })
}

#[test]
fn a_container_that_registers_itself_gets_the_endpoint_that_clients_reach() {
    for (address, port, expected) in [
        ("", 80, Some(":8080")),
        ("localhost", 80, Some(":8080")),
        ("ABC", 80, Some(":8080")),
        ("172.17.0.2", 80, Some(":8080")),
        ("", 53, Some(":5353")),
        ("", 8080, Some(":8080")),
        ("abc", 0, Some(":0")),
        ("db.example.com", 80, Some("db.example.com:80")),
        ("172.17.0.2", 81, Some("172.17.0.2:81")),
        ("", 81, None),
    ] {
        let mut instance = model::Instance { address: address.into(), port, ..Default::default() };
        let copy = model::ServiceAddress { address: address.into(), port };
        instance.tagged_addresses = Some([("lan_ipv4".into(), copy)].into());

        let result = with_inside(|inside| inside.translate_instance(&mut instance));

        let found = result.ok().map(|()| format!("{}:{}", instance.address, instance.port));
        assert_eq!(found.as_deref(), expected, "{address}:{port}");
        for copy in instance.tagged_addresses.iter().flat_map(|tagged| tagged.values()) {
            assert_eq!((&copy.address, copy.port), (&instance.address, instance.port));
        }
    }
}

#[test]
fn the_checks_of_such_a_container_lead_to_it() {
    for (given, expected) in [
        ("http://localhost/a?b=c:1", "http://10.0.0.1:8080/a?b=c:1"),
        ("http://u:p@[::1]:80", "http://u:p@10.0.0.1:8080"),
        ("https://abc?a", "https://172.17.0.2:443?a"),
        ("http://example.com/", "http://example.com/"),
        ("127.0.0.1:81", "172.17.0.2:81"),
        (":80/grpc.Service", "10.0.0.1:8080/grpc.Service"),
        ("10.0.0.9:80", "10.0.0.9:80"),
    ] {
        let mut definition = model::CheckDefinition::default();
        if given.contains("://") {
            definition.http = given.into();
        } else {
            definition.grpc = given.into();
        }
        let mut check = model::Check { definition: Some(definition.into()), ..Default::default() };

        with_inside(|inside| inside.translate_check(&mut check));

        let model::CheckDefinition { http, grpc, tcp, .. } = *check.definition.unwrap();
        assert_eq!(format!("{http}{grpc}{tcp}"), expected);
    }
}

fn set_of(rules: &Rules, inspections: &[Value]) -> Set {
    let mut known = Known::default();
    for inspection in inspections {
        let container = Container::parse(inspection.to_string().as_bytes()).unwrap();
        known.update(&container.id.clone(), Some(container));
    }
    known.set(rules, Duration::ZERO)
}

/// `SERVICE ID ADDRESS:PORT`, then its tags, metadata and checks.
fn shown(listed: &Listed) -> String {
    let instance = &listed.registration.instance;
    let mut words = vec![format!(
        "{} {} {}:{}",
        instance.service, instance.id, instance.address, instance.port
    )];
    words.extend(instance.tags.iter().map(|tag| format!("#{tag}")));
    words.extend(
        instance
            .meta
            .iter()
            .flat_map(|meta| meta.iter())
            .map(|(key, value)| format!("{key}={value}")),
    );
    words.extend(listed.registration.checks.iter().map(|check| {
        let run = check.definition.as_deref().cloned().unwrap_or_default();
        let texts = [&run.method, &run.http, &run.tcp, &run.grpc, &run.docker_container_id];
        let texts =
            texts.into_iter().chain(&run.script_args).chain([&check.interval, &check.output]);
        let texts: Vec<&str> =
            texts.map(|text| text.as_str()).filter(|text| !text.is_empty()).collect();
        format!("[{} {}]", check.status, texts.join(" "))
    }));
    words.join(" ")
}

/// Compares the instances, and then the diagnostics, which begin with `!`. Each line must begin as expected.
#[track_caller]
fn check_all(rules: &Rules, inspections: &[Value], expected: &[&str]) {
    let set = set_of(rules, inspections);
    let diagnostics =
        set.diagnostics().into_iter().map(|diagnostic| format!("!{}", diagnostic.detail));
    let found: Vec<String> = set.instances().map(shown).chain(diagnostics).collect();
    let fits = |(found, expected): (&String, &&str)| match expected.strip_suffix('…') {
        Some(start) => found.starts_with(start),
        None => found == expected,
    };
    assert!(found.len() == expected.len() && found.iter().zip(expected).all(fits), "{found:#?}");
}

#[track_caller]
fn check(words: &str, expected: &[&str]) {
    check_all(&rules(), &[inspection("c", words)], expected);
}

#[test]
fn names_and_ids_are_those_of_registrator() {
    check("80/tcp>:8080", &["app n1:c:80 :8080"]);
    check("80/tcp>:8080 443/tcp SERVICE_NAME=web", &["web n1:c:80 :8080"]);
    check("53/udp>:53 SERVICE_ID=dns", &["app dns :53 #udp"]);
    let two = "80/tcp>:1 443/tcp>:2";
    check(two, &["app-80 n1:c:80 :1", "app-443 n1:c:443 :2"]);
    check(
        &format!("{two} SERVICE_NAME=a SERVICE_443_NAME=b"),
        &["a-80 n1:c:80 :1", "b n1:c:443 :2"],
    );
    check(&format!("{two} SERVICE_ID=a SERVICE_443_ID=b"), &["app-80 a:80 :1", "app-443 b :2"]);
    check(&format!("{two} SERVICE_443_IGNORE=yes"), &["app-80 n1:c:80 :1"]);
    check(
        "53/tcp>:1 53/udp>:1 SERVICE_53_NAME=dns",
        &["dns n1:c:53 :1", "dns n1:c:53:udp :1 #udp"],
    );
    for (image, expected) in
        [("redis@sha256:ab", "redis …"), ("sha256:ab", "c …"), ("0123456789ab", "c …")]
    {
        let mut container = inspection("c", "80/tcp>:1");
        container["Config"]["Image"] = image.into();
        check_all(&rules(), &[container], &[expected]);
    }
}

#[test]
fn labels_override_variables_and_other_attributes_are_metadata() {
    check("80/tcp>:1 SERVICE_NAME=a @SERVICE_NAME=b", &["b n1:c:80 :1"]);
    check("80/tcp>:1 SERVICE_80_NAME=a @rutter.name=b", &["a n1:c:80 :1"]);
    check("80/tcp>:1 @rutter.80.name=b @rutter.tags=x,,y\\,z", &["b n1:c:80 :1 #x #y,z"]);
    check("80/tcp>:1 SERVICE_IGNORE=1 @SERVICE_IGNORE=", &["app n1:c:80 :1"]);
    check("80/tcp>:1 SERVICE_IGNORE=false", &["app n1:c:80 :1"]);
    check("80/tcp>:1 SERVICE_NAME=a SERVICE_REGION=eu PATH=/", &["a n1:c:80 :1 region=eu"]);
    check(
        "80/tcp>:1 SERVICE_KEY=secret @SERVICE_A=b @HAPROXY_GROUP=x",
        &["app n1:c:80 :1 HAPROXY_GROUP=x a=b"],
    );
    check(
        "80/tcp>:1 @VIP_0=/a:80 @VIPER=no @haproxy_group=x",
        &["app n1:c:80 :1 VIP_0=/a:80 haproxy_group=x"],
    );
    check(
        "80/tcp>:1 443/tcp>:2 @rutter.80.vip_0=/a:80",
        &["app-80 n1:c:80 :1 vip_0=/a:80", "app-443 n1:c:443 :2"],
    );
    let explicit = Rules { is_explicit: true, tags: vec!["all".to_owned()], ..rules() };
    let containers = [
        inspection("a", "80/tcp>:1"),
        inspection("b", ""),
        inspection("c", "1/tcp>:2 SERVICE_NAME=x"),
    ];
    check_all(&explicit, &containers, &["x n1:c:1 :2 #all"]);
}

#[test]
fn only_named_containers_are_registered_by_default() {
    let rules = Rules::new(&Settings::defaults(FACTORY.keys), "n1".into(), [10, 0, 0, 1].into());
    let containers = [inspection("a", "80/tcp>:1"), inspection("b", "80/tcp>:2 @SERVICE_NAME=x")];

    check_all(&rules, &containers, &["x n1:b:80 :2"]);
}

#[test]
fn a_label_opens_only_the_variables_that_rutter_defines() {
    let secrets = "SERVICE_KEY=secret SERVICE_80_TOKEN=secret SERVICE_HAPROXY_PASSWORD=secret";
    for name in [
        "@SERVICE_NAME=a",
        "@rutter.80.name=a",
        "SERVICE_NAME=b @rutter.name=a",
        "SERVICE_80_NAME=a @SERVICE_NAME=b",
    ] {
        check(&format!("80/tcp>:1 {name} {secrets} @SERVICE_TEAM=x"), &["a n1:c:80 :1 team=x"]);
    }

    check(
        "80/tcp>:1 @SERVICE_NAME=a SERVICE_TAGS=v1 SERVICE_CHECK_TCP=1 SERVICE_HAPROXY_0_AUTH=x SERVICE_VIP_0=/a:80",
        &["a n1:c:80 :1 #v1 haproxy_0_auth=x vip_0=/a:80 [critical 10.0.0.1:1 10s]"],
    );

    let error = "variable SERVICE_CHECK_TOKEN: checks have no such attribute";
    check(
        "80/tcp>:1 @SERVICE_NAME=a SERVICE_CHECK_TOKEN=secret",
        &[&format!("a n1:c:80 :1 [critical {error}]"), &format!("!container c: {error}")],
    );
}

#[test]
fn a_name_in_a_variable_opens_only_the_variables_of_its_author() {
    for (of_image, of_creator, expected) in [
        ("SERVICE_NAME=a SERVICE_KIND=db", "SERVICE_KEY=secret", "a n1:c:80 :1 kind=db"),
        ("SERVICE_NAME=a SERVICE_KEY=", "SERVICE_KEY=secret", "a n1:c:80 :1"),
        ("SERVICE_KEY=secret", "SERVICE_NAME=b SERVICE_ZONE=eu", "b n1:c:80 :1 zone=eu"),
        (
            "SERVICE_NAME=a SERVICE_KIND=db",
            "SERVICE_NAME=b SERVICE_ZONE=eu",
            "b n1:c:80 :1 kind=db zone=eu",
        ),
    ] {
        let inspected = inspection("c", &format!("80/tcp>:1 {of_image} {of_creator}"));
        let mut container = Container::parse(inspected.to_string().as_bytes()).unwrap();
        let image = inspection("image", of_image).to_string();
        container.config.image_env = ImageVariables::parse(image.as_bytes()).unwrap();

        let mut known = Known::default();
        known.update("id-c", Some(container));
        let set = known.set(&rules(), Duration::ZERO);

        assert_eq!(Vec::from_iter(set.instances().map(shown)), [expected]);
    }
}

#[test]
fn the_address_is_in_a_shared_network_or_where_the_port_is_published() {
    check("80/tcp>:::2>0.0.0.0:1", &["app n1:c:80 :1"]);
    check("80/tcp>127.0.0.1:1>10.0.0.9:2", &["app n1:c:80 10.0.0.9:2"]);
    check("80/tcp>:::1", &["!container c: port 80: publish it on 10.0.0.1…"]);
    check("80/tcp>127.0.0.1:1", &["!container c: port 80: publish it…"]);
    let mut container = inspection("c", "80/tcp>:1");
    container["NetworkSettings"]["Networks"]["six"] = json!({"GlobalIPv6Address": "fd00::2"});
    let mut of_swarm = inspection("c", "80/tcp");
    of_swarm["NetworkSettings"]["Networks"] = json!({"ingress": {"IPAddress": "10.0.0.5", "IPPrefixLen": 24}, "shop": {"IPAddress": "10.0.1.5"}});
    check_all(&rules(), std::slice::from_ref(&of_swarm), &["!container c: port 80: publish it…"]);
    check_all(
        &Rules { networks: vec!["*".into()], ..rules() },
        &[of_swarm],
        &["app n1:c:80 10.0.1.5:80"],
    );
    for (networks, address, expected) in [
        (&["other"][..], [10, 0, 0, 1], "app n1:c:80 :1"),
        (&["six", "bridge"], [10, 0, 0, 1], "app n1:c:80 fd00::2:80"),
        (&["*"], [10, 0, 0, 1], "app n1:c:80 172.17.0.2:80"),
        (&[], [172, 17, 0, 1], "app n1:c:80 172.17.0.2:80"),
    ] {
        let networks = networks.iter().map(|name| (*name).to_owned()).collect();
        let rules = Rules { networks, address: address.into(), ..rules() };
        check_all(&rules, std::slice::from_ref(&container), &[expected]);
    }
    let with_mode = |words, mode: &str| {
        let mut container = inspection("c", words);
        container["HostConfig"]["NetworkMode"] = mode.into();
        container
    };
    check_all(&rules(), &[with_mode("SERVICE_81_NAME=a", "host")], &["a n1:c:81 :81"]);
    let pod = [
        with_mode("SERVICE_81_NAME=a", "container:id-p"),
        inspection("p", "81/tcp>:1 SERVICE_IGNORE=1"),
    ];
    check_all(&rules(), &pod, &["a n1:c:81 :1"]);
}

#[test]
fn attributes_define_a_check() {
    for (words, expected) in [
        ("SERVICE_CHECK_HTTP=/ok", "[critical http://10.0.0.1:1/ok 10s]"),
        (
            "@rutter.check.https=/ SERVICE_CHECK_HTTPS_METHOD=HEAD",
            "[critical HEAD https://10.0.0.1:1/ 10s]",
        ),
        ("SERVICE_80_CHECK_TCP=true SERVICE_CHECK_INTERVAL=90s", "[critical 10.0.0.1:1 1m30s]"),
        (
            "SERVICE_CHECK_GRPC=true SERVICE_CHECK_INITIAL_STATUS=passing",
            "[passing 10.0.0.1:1 10s]",
        ),
        ("SERVICE_CHECK_CMD=ok", "[critical id-c /bin/sh -c ok 10s]"),
    ] {
        check(&format!("80/tcp>:1 {words}"), &[&format!("app n1:c:80 :1 {expected}")]);
    }
    check("80/tcp>:1 SERVICE_CHECK_TCP=false SERVICE_81_CHECK_HTTP=/", &["app n1:c:80 :1"]);
    let script = inspection("c", "80/tcp>:1 SERVICE_CHECK_SCRIPT=$SERVICE_IP/$SERVICE_PORT");
    let expected = "app n1:c:80 :1 [critical /bin/sh -c 10.0.0.1/1 10s]";
    check_all(&Rules { runs_host_scripts: true, ..rules() }, &[script], &[expected]);
}

#[test]
fn an_invalid_check_is_critical_and_reported() {
    for (words, written) in [
        ("SERVICE_CHECK_HTTP=health", "variable SERVICE_CHECK_HTTP: the path"),
        ("SERVICE_CHECK_HTPP=/", "variable SERVICE_CHECK_HTPP: checks have no"),
        ("SERVICE_CHECK_TCP=1 @rutter.check.interval=10", "rutter.check.interval=\"10\": use"),
        (
            "SERVICE_CHECK_TCP=1 SERVICE_CHECK_INITIAL_STATUS=ok",
            "variable SERVICE_CHECK_INITIAL_STATUS: use",
        ),
        ("SERVICE_CHECK_SCRIPT=reboot", "variable SERVICE_CHECK_SCRIPT: use"),
        ("SERVICE_CHECK_TTL=10s", "variable SERVICE_CHECK_TTL: only"),
    ] {
        let expected =
            [format!("app n1:c:80 :1 [critical {written}…"), format!("!container c: {written}…")];
        check(&format!("80/tcp>:1 {words}"), &[&expected[0], &expected[1]]);
    }
    let elsewhere = Rules { is_daemon_of_checks: false, ..rules() };
    let expected = [
        "app n1:c:80 :1 [critical variable SERVICE_CHECK_CMD: …",
        "!container c: variable SERVICE_CHECK_CMD: …",
    ];
    check_all(&elsewhere, &[inspection("c", "80/tcp>:1 SERVICE_CHECK_CMD=ok")], &expected);
}

#[test]
fn the_state_of_a_container_is_a_check() {
    let log = json!([{"Output": "old"}, {"Output": "no database\n"}]);
    for (state, expected) in [
        (
            json!({"Health": {"Status": "healthy", "Log": log}}),
            &["app n1:c:80 :1 [passing healthy]"][..],
        ),
        (
            json!({"Health": {"Status": "starting", "Log": null}}),
            &["app n1:c:80 :1 [critical starting]"],
        ),
        (
            json!({"Health": {"Status": "unhealthy", "Log": log}}),
            &["app n1:c:80 :1 [critical unhealthy: no database]"],
        ),
        (json!({"Healthcheck": {"Status": "starting"}}), &["app n1:c:80 :1 [critical starting]"]),
        (json!({"Paused": true}), &["app n1:c:80 :1 [critical paused]"]),
        (json!({"Restarting": true}), &[]),
    ] {
        let mut container = inspection("c", "80/tcp>:1");
        container["State"] = state;
        container["State"]["Running"] = true.into();
        check_all(&rules(), &[container], expected);
    }
}

#[test]
fn a_faulty_container_is_reported_by_name() {
    check("", &["!container c: expose or publish one…"]);
    check("SERVICE_IGNORE=true", &[]);
    check("80/tcp 81/tcp", &["!container c: port 80, 81: publish it…"]);
    check("80/tcp>:1 SERVICE_81_NAME=a", &["app n1:c:80 :1", "!container c: port 81: publish it…"]);
    check("80/tcp>:1 81/tcp>:2 SERVICE_NAME=a/b", &["!container c: variable SERVICE_NAME: use…"]);
    check(
        &format!("80/tcp>:1 @SERVICE_A={}", "x".repeat(513)),
        &["app n1:c:80 :1", "!container c: \"a\" is omitted…"],
    );
    let mut new = inspection("a", "80/tcp>:1 SERVICE_ID=X");
    let mut old = inspection("b", "80/tcp>:2 SERVICE_ID=x");
    new["Created"] = "2026-01-01T00:00:00.51Z".into();
    old["Created"] = "2026-01-01T00:00:00.5Z".into();
    check_all(&rules(), &[new, old], &["app x :2", "!container a: X is the id of container b…"]);
    let range: String = (1..=300).map(|port| format!("{port}/tcp>:{port} ")).collect();
    let set = set_of(&rules(), &[inspection("c", &range)]);
    assert_eq!((set.listed(), set.diagnostics()[0].cause), (256, "container has too many ports"));
}

/// A daemon with the containers `a` and `b`.
#[derive(Default)]
struct Fake {
    /// The container whose inspection never ends.
    hanging: &'static str,
    /// Whether `a` was removed.
    is_a_removed: bool,
    /// The body of the list, if it is not that of the containers.
    list: Option<&'static str>,
    events: Option<Exchange>,
}

async fn serve(fake: Arc<Mutex<Fake>>, mut exchange: Exchange) {
    if exchange.path.starts_with("/events?") {
        // As in Podman, the headers would follow with the first event.
        fake.lock().unwrap().events = Some(exchange);
        return;
    }
    let Fake { hanging, is_a_removed, list, .. } = *fake.lock().unwrap();
    let name =
        exchange.path.trim_start_matches("/containers/id-").trim_end_matches("/json").to_owned();
    let both = r#"[{"Id":"id-a","Names":["/a"]},{"Id":"id-b","Names":["/b"]}]"#;
    match name.as_str() {
        "/containers" => exchange.respond("200 OK", "", list.unwrap_or(both)).await,
        name if name == hanging => exchange.closed().await,
        "a" if is_a_removed => exchange.respond("404 Not Found", "", "{}").await,
        name => exchange.respond("200 OK", "", &inspection(name, "80/tcp>:1").to_string()).await,
    }
}

/// Waits until the source has published these instances and a state for which `holds` is true.
async fn becomes(
    published: &mut watch::Receiver<Published>,
    ids: &[&str],
    holds: impl Fn(&Published, &Set) -> bool,
) {
    let has = |set: &Set| {
        set.instances().map(|is| is.registration.instance.id.as_str()).eq(ids.iter().copied())
    };
    let desired =
        published.wait_for(|now| now.set.as_ref().is_some_and(|set| has(set) && holds(now, set)));
    let is_in_time = timeout(Duration::from_secs(60), desired).await.is_ok();
    assert!(is_in_time, "{:#?}", published.borrow());
}

/// A daemon whose containers have the same variables. The image of `a` has the name, and that of `b` is not shown.
async fn serve_images(mut exchange: Exchange) {
    let container = |name: &str| {
        let mut container = inspection(name, "80/tcp>:1 SERVICE_NAME=web SERVICE_KEY=secret");
        container["Image"] = format!("of-{name}").into();
        container
    };

    let body = match exchange.path.as_str() {
        "/containers/json" => {
            json!([{ "Id": "id-a", "Names": ["/a"] }, { "Id": "id-b", "Names": ["/b"] }])
        }
        "/containers/id-a/json" => container("a"),
        "/containers/id-b/json" => container("b"),
        "/images/of-a/json" => json!({ "Config": { "Env": ["SERVICE_NAME=web"] } }),
        "/images/of-b/json" => return exchange.respond("403 Forbidden", "", "{}").await,
        _ => return exchange.closed().await,
    };
    exchange.respond("200 OK", "", &body.to_string()).await;
}

#[tokio::test]
async fn variables_stay_private_if_the_image_has_the_name_or_cannot_be_read() {
    let server = StandIn::start(serve_images).await;
    let daemon = Daemon::Tcp("127.0.0.1".to_owned(), server.url.port().unwrap());
    let limit = Duration::from_secs(30);
    let (publisher, mut published) = publishing();
    let source = Box::new(Containers { daemon, rules: rules(), interval: limit, timeout: limit });
    let _running = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(source.run(publisher)));

    becomes(&mut published, &["n1:a:80", "n1:b:80"], |_, set| {
        let is_private = set.instances().all(|it| it.registration.instance.meta.is_none());
        let is_reported =
            set.diagnostics().iter().any(|it| it.detail.starts_with("container b: its variables"));
        is_private && is_reported
    })
    .await;
}

#[tokio::test]
async fn faults_of_a_daemon_remove_nothing() {
    let fake = Arc::new(Mutex::new(Fake { hanging: "a", ..Fake::default() }));
    let served = Arc::clone(&fake);
    let server = StandIn::start(move |exchange| serve(Arc::clone(&served), exchange)).await;
    let daemon = Daemon::Tcp("127.0.0.1".to_owned(), server.url.port().unwrap());
    let interval = Duration::from_millis(50);
    let limit = Duration::from_secs(1);
    let (publisher, mut published) = publishing();
    let source = Box::new(Containers { daemon, rules: rules(), interval, timeout: limit });
    let _running = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(source.run(publisher)));
    let names_a =
        |set: &Set| set.diagnostics().iter().any(|is| is.detail.starts_with("container a: "));
    let both = ["n1:a:80", "n1:b:80"];

    becomes(&mut published, &both[1..], |_, set| set.is_partial() && names_a(set)).await;
    fake.lock().unwrap().hanging = "";
    becomes(&mut published, &both, |_, set| !set.is_partial() && set.diagnostics().is_empty())
        .await;
    fake.lock().unwrap().hanging = "a";
    becomes(&mut published, &both, |_, set| !set.is_partial() && names_a(set)).await;

    // A list that lacks a container does not end it.
    fake.lock().unwrap().hanging = "";
    fake.lock().unwrap().list = Some("[]");
    let reads = published.borrow().reads;
    becomes(&mut published, &both, |now, _| now.reads > reads + 1).await;
    fake.lock().unwrap().list = Some("<html>");
    becomes(&mut published, &both, |now, _| now.failure.is_some()).await;
    fake.lock().unwrap().is_a_removed = true;
    fake.lock().unwrap().list = None;
    becomes(&mut published, &both[1..], |now, set| {
        now.failure.is_none() && set.ended.contains(&both[0].into())
    })
    .await;
}

proptest::proptest! {
    /// Labels come with images from other people.
    #[test]
    fn no_label_makes_a_check_request_another_host(
        labels in proptest::collection::vec((
            "(SERVICE_|rutter\\.)([0-9]{0,6}_)?(NAME|ID|TAGS|IGNORE|CHECK_(HTTPS?|TCP|INTERVAL|TIMEOUT|SCRIPT)|.{0,3})",
            "[/@\\\\,0-9hs.é]{0,12}|.{0,6}",
        ), 0..5),
    ) {
        let mut container = inspection("c", "80/tcp>:1");
        for (name, value) in labels {
            container["Config"]["Labels"][name] = value.into();
        }
        let set = set_of(&rules(), &[container]);
        let checks = set.instances().flat_map(|listed| &listed.registration.checks);
        for run in checks.filter_map(|check| check.definition.as_deref()) {
            let url = url::Url::parse(&run.http).ok();
            assert!(url.is_none_or(|url| url.authority() == "10.0.0.1:1"), "{run:?}");
            assert!(run.script_args.is_empty(), "{run:?}");
        }
    }
}

#[test]
fn large_labels_leave_room_for_fewer_ports() {
    let ports: Vec<_> = (1..=300).map(|port| format!("{port}/tcp>0.0.0.0:{port}")).collect();
    let words = format!("{} @SERVICE_NOTE={}", ports.join(" "), "x".repeat(1 << 20));
    let container = Container::parse(inspection("wide", &words).to_string().as_bytes()).unwrap();

    let converted = instances::convert(&container, &container, &rules());

    assert_eq!(converted.registrations.len(), 31);
    let detail = &converted.diagnostics[0].detail;
    assert!(detail.contains("31 of 300 are registered, because each repeats"), "{detail}");
}
