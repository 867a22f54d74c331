//! A route changes its tag, or an instance does.

use super::routes::Site;
use super::*;
use model::route::Options as RouteOptions;
use rutter_core::RouteState;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";

/// Whether a request on an open connection is answered.
pub(super) async fn is_answered(connection: &mut TcpStream) -> bool {
    let mut response = Vec::new();
    let _ = connection.write_all(REQUEST).await;

    while !response.ends_with(b"\r\n\r\nok") {
        let read = tokio::time::timeout(LIMIT, connection.read_buf(&mut response)).await;
        if read.unwrap().unwrap_or(0) == 0 {
            return false;
        }
    }
    true
}

pub(super) async fn connect(port: u16) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port)).await.unwrap()
}

/// Switches one of two routes to ever new tags. The other route shares its pool, and must never notice.
async fn check_switches(keys: &str) {
    let mut site = Site::new(keys);
    let first = Origin::start().await;
    site.register("web", first.port(), &["v0"]);
    site.set("a", "web@v0");
    site.set("b", "web@v0");
    site.apply().await;

    let load = Load::start(site.http, 4);
    let mut earlier = Vec::new();
    for version in 1..=6 {
        let origin = Origin::start().await;
        site.register("web", origin.port(), &[&format!("V{version}")]);
        site.apply().await;
        load.wait_for(20).await;
        assert_eq!(origin.requests(), 0, "a version gets nothing before its switch");

        site.set("a", &format!("web@v{version}"));
        if version % 2 == 0 {
            site.router.restart();
        }
        site.apply().await;
        assert_eq!(site.state("a"), Some((RouteState::Serving(1), true)));

        site.router.apply_until(&site.view(), |_| origin.requests() > 20).await;
        earlier.push(origin);
    }

    assert_eq!(load.end().await.1, [""; 0]);
    assert_eq!(site.router.status("reloads").await, 0);
    site.expect("a", earlier.last()).await;
    site.expect("b", Some(&first)).await;

    site.router.kill();
    site.router.apply_until(&site.view(), |it| !it.process.status().workers.is_empty()).await;
    site.apply().await;
    site.expect("a", earlier.last()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn switches_need_no_reload_fail_no_request_and_survive_restarts() {
    check_switches("reuse_connections = true").await;
    check_switches(r#"runtime = "slots""#).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_switch_that_needs_a_reload_fails_no_request() {
    for is_sticky in [true, false] {
        let options = RouteOptions { is_sticky, ..RouteOptions::default() };
        let (blue, green) = (Origin::start().await, Origin::start().await);
        let mut site = Site::new(r#"runtime = "none""#);
        site.register("web", blue.port(), &["blue"]);
        site.register("web", green.port(), &["green"]);
        site.set_with("a", "web@blue", options.clone());
        site.apply().await;

        for (target, origin) in [("web@green", &green), ("web@blue", &blue)] {
            let load = Load::start(site.http, 4);
            site.set_with("a", target, options.clone());
            site.apply().await;

            assert_eq!(load.end().await.1, [""; 0]);
            site.expect("a", Some(origin)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_sticky_client_stays_with_its_instance_until_that_drains() {
    for keys in ["", r#"runtime = "slots""#] {
        let mut site = Site::new(keys);
        let origins = [Origin::start().await, Origin::start().await];
        site.set_with("a", "web", RouteOptions { is_sticky: true, ..RouteOptions::default() });
        site.apply().await;
        origins.iter().for_each(|origin| site.register("web", origin.port(), &[]));
        site.apply().await;

        let jar = site.router.file("cookies").display().to_string();
        let (address, arguments) =
            (url(site.http), ["-H", "Host: a", "-b", &jar, "-b", "x=1", "-c", &jar]);
        let visit = async || {
            for _ in 0..4 {
                assert_eq!(status_of(&address, &arguments).await, 200);
            }
        };
        visit().await;
        let chosen = origins.iter().find(|origin| origin.requests() == 4).expect(keys);
        assert!(std::fs::read_to_string(&jar).unwrap().contains("#HttpOnly_"), "{keys}");

        let key = rows::key("n", &format!("web-{}", chosen.port()));
        let row = Arc::clone(site.view().instance(&key).unwrap().unwrap());
        let drain = catalog::drain::check(&row, "", model::Timestamp(1));
        site.commands.push(Command::PutCheck(Box::new(drain)));
        site.apply().await;

        visit().await;
        assert_eq!(origins.each_ref().map(Origin::requests), [4, 4], "{keys}");
        assert_eq!(site.router.status("reloads").await, 0, "{keys}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_running_request_is_counted_and_finishes_after_two_switches() {
    let mut site = Site::new("checks = false");
    let blue = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let blue_port = blue.local_addr().unwrap().port();
    let (green, red) = (Origin::start().await, Origin::start().await);
    site.register("web", blue_port, &["blue"]);
    site.register("web", green.port(), &["green"]);
    site.register("web", red.port(), &["red"]);
    site.set("a", "web@blue");
    site.apply().await;

    let mut client = connect(site.http).await;
    let response = tokio::spawn(async move { is_answered(&mut client).await });
    let (mut at_blue, _) = tokio::time::timeout(LIMIT, blue.accept()).await.unwrap().unwrap();

    for (target, origin) in [("web@green", &green), ("web@red", &red)] {
        site.set("a", target);
        site.apply().await;
        site.expect("a", Some(origin)).await;

        let instance = rows::key("n", &format!("web-{blue_port}"));
        assert_eq!(site.router.sink.access().connections(instance).await, Ok(Some(1)));
    }

    at_blue.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
    assert!(response.await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_switch_waits_until_an_instance_accepts_connections() {
    let mut site = Site::new("");
    let (blue, green) = (Origin::start().await, Origin::reserve().await);
    site.register("web", blue.port(), &["blue"]);
    site.register("web", green.port(), &["green"]);
    site.set("a", "web@blue");
    site.apply().await;

    site.set("a", "web@green");
    assert!(!site.router.sink.apply(&site.view()).await.is_complete);
    assert_eq!(site.state("a"), Some((RouteState::Serving(1), false)));
    site.expect("a", Some(&blue)).await;

    let green = green.listen().await;
    site.router.apply_until(&site.view(), |it| it.obstacles("web", &green).is_empty()).await;
    site.apply().await;
    assert_eq!(site.state("a"), Some((RouteState::Serving(1), true)));
    site.expect("a", Some(&green)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_former_primary_loses_its_connections_in_every_worker_if_the_route_says_so() {
    let mut site = Site::new("");
    let (one, two) = (Origin::start().await, Origin::start().await);
    let [closing, keeping] = [(); 2].map(|()| testkit::reserve_port());
    let closes = RouteOptions { closes_connections: true, ..RouteOptions::default() };
    site.register("pg", one.port(), &["primary"]);
    site.register("pg", two.port(), &["replica"]);
    site.set_with(&format!(":{closing}"), "pg@primary", closes.clone());
    site.set(&format!(":{keeping}"), "pg@primary");
    site.apply().await;

    let mut before_reload = connect(closing).await;
    assert!(is_answered(&mut before_reload).await);
    site.set("a", "other");
    site.apply().await;
    assert_eq!(site.router.status("reloads").await, 1);

    let (mut after_reload, mut kept) = (connect(closing).await, connect(keeping).await);
    for connection in [&mut before_reload, &mut after_reload, &mut kept] {
        assert!(is_answered(connection).await);
    }

    site.register("pg", one.port(), &["replica"]);
    site.register("pg", two.port(), &["primary"]);
    site.apply().await;
    assert!(!is_answered(&mut after_reload).await);
    assert!(!is_answered(&mut before_reload).await);
    assert!(is_answered(&mut kept).await);

    let mut to_successor = connect(closing).await;
    assert!(is_answered(&mut to_successor).await);
    assert_eq!(two.requests(), 1);

    // The same happens when the route changes instead of the instance.
    site.set_with(&format!(":{closing}"), "pg@replica", closes.clone());
    site.apply().await;
    assert!(!is_answered(&mut to_successor).await);
    assert_eq!(site.router.status("reloads").await, 1);

    // Another service has other backends, which a reload brings.
    let mut to_former_service = connect(closing).await;
    assert!(is_answered(&mut to_former_service).await);
    site.register("pg17", two.port(), &[]);
    site.set_with(&format!(":{closing}"), "pg17", closes);
    site.apply().await;
    assert!(!is_answered(&mut to_former_service).await);
    assert!(is_answered(&mut connect(closing).await).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn switches_and_drains_wait_for_the_idle_connections_of_an_old_worker() {
    // A kept connection to the instance would count too, until HAProxy purges it.
    let keys = r#"timeout_keep_alive = "1h" timeout_client = "1h" reuse_connections = false"#;
    let mut site = Site::new(keys);
    let (blue, green, red) = (Origin::start().await, Origin::start().await, Origin::start().await);
    for (origin, tag) in [(&blue, "blue"), (&green, "green"), (&red, "red")] {
        site.register("web", origin.port(), &[tag]);
    }
    let port = format!(":{}", testkit::reserve_port());
    site.set("a", "web@blue");
    site.set(&port, "web@blue");
    site.apply().await;

    let mut idle = connect(site.http).await;
    assert!(is_answered(&mut idle).await);
    site.register("old", red.port(), &["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=b"]);
    site.apply().await;
    assert_eq!(site.router.status("reloads").await, 1);

    for (target, origin) in [("web@green", &green), ("web@red", &red)] {
        site.set("a", target);
        site.set(&port, target);
        site.apply().await;

        site.expect("a", Some(origin)).await;
        assert_eq!(site.state("a"), Some((RouteState::Serving(1), false)), "{target}");
        assert_eq!(
            site.state(&port),
            Some((RouteState::Serving(1), true)),
            "it has no idle client"
        );
    }

    let instance = rows::key("n", &format!("web-{}", blue.port()));
    assert_eq!(site.router.sink.access().connections(instance.clone()).await, Ok(Some(1)));

    assert!(is_answered(&mut idle).await);
    assert_eq!(blue.requests(), 2);

    // No view follows, so the sink has to look again by itself.
    let until = tokio::time::Instant::now() + LIMIT;
    while site.state("a") != Some((RouteState::Serving(1), true)) {
        tokio::time::timeout_at(until, site.router.sink.changed()).await.unwrap();
        site.apply().await;
    }
    assert!(!is_answered(&mut idle).await);
    assert_eq!(site.router.sink.access().connections(instance).await, Ok(None));
}
