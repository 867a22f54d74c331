//! An instance fails, or its agent does. A machine that vanishes needs a network, and is in the black-box tests.

use super::routes::Site;
use super::switches::{connect, is_answered};
use super::*;
use model::Status;
use model::route::Options as RouteOptions;
use rutter_core::RouteState;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn the_instance_of_a_dead_agent_serves_for_as_long_as_it_can_be_reached() {
    let mut site = Site::new("");
    let origin = Origin::start().await;
    site.register("web", origin.port(), &[]);
    site.set("a", "web");
    site.apply().await;

    site.commands.push(rows::check("n", "", "serfHealth", Status::Critical));
    site.apply().await;
    site.expect("a", Some(&origin)).await;

    drop(origin);
    let is_empty =
        |router: &Router| router.sink.access().routes(None)[0].state == RouteState::Serving(0);
    site.router.apply_until(&site.view(), is_empty).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_failed_primary_loses_its_connections_only_to_a_successor_and_only_if_the_route_says_so()
{
    let mut site = Site::new("");
    let one = Origin::start().await;
    let two = Origin::start().await;
    let [closing, keeping] = [(); 2].map(|()| testkit::reserve_port());
    site.register("pg", one.port(), &["primary"]);
    let closes = RouteOptions { closes_connections: true, ..RouteOptions::default() };
    site.set_with(&format!(":{closing}"), "pg@primary", closes);
    site.set(&format!(":{keeping}"), "pg@primary");
    site.apply().await;
    let (mut closed, mut kept) = (connect(closing).await, connect(keeping).await);
    assert!(is_answered(&mut closed).await && is_answered(&mut kept).await);

    site.commands.push(rows::check("n", &format!("pg-{}", one.port()), "c", Status::Critical));
    site.apply().await;
    assert!(is_answered(&mut closed).await, "a failed check alone closes nothing");

    site.register("pg", two.port(), &["primary"]);
    site.apply().await;
    assert!(!is_answered(&mut closed).await);
    assert!(is_answered(&mut kept).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_host_that_closes_connections_closes_none_of_another_route() {
    let mut site = Site::new("checks = false");
    let blue = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let green = Origin::start().await;
    let closes = RouteOptions { closes_connections: true, ..RouteOptions::default() };
    site.register("web", blue.local_addr().unwrap().port(), &["blue"]);
    site.register("web", green.port(), &["green"]);
    site.set_with("a", "web@blue", closes.clone());
    site.set("b", "web@blue");
    site.apply().await;

    // Blue answers neither request yet.
    let mut requests = Vec::new();
    for host in ["a", "b"] {
        let address = url(site.http);
        let header = format!("Host: {host}");
        let status = tokio::spawn(async move { status_of(&address, &["-H", &header]).await });
        requests.push((status, blue.accept().await.unwrap().0));
    }

    site.set_with("a", "web@green", closes);
    site.apply().await;

    let mut statuses = Vec::new();
    for (status, mut at_blue) in requests {
        let _ = tokio::io::AsyncWriteExt::write_all(&mut at_blue, b"HTTP/1.1 204 OK\r\n\r\n").await;
        statuses.push(status.await.unwrap() == 204);
    }
    assert_eq!(statuses, [false, true]);
    assert_eq!(site.router.status("reloads").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_later_agent_learns_how_new_haproxys_state_is_also_after_a_reboot() {
    let mut site = Site::new("");
    assert_eq!(site.router.sink.applied_index().await, None);
    site.set("a", "web@blue");
    site.apply().await;

    site.set("a", "web@green");
    site.apply().await;
    let index = site.view().index();
    let file = site.router.place.path().join("haproxy.cfg");
    let is_saved = |_: &Router| {
        let text = std::fs::read_to_string(&file).unwrap();
        text.contains(&format!("int({})", index.0)) && !text.contains(".map.new")
    };
    site.router.apply_until(&site.view(), is_saved).await;

    site.router.restart();
    assert_eq!(site.router.sink.applied_index().await, Some(index));
    site.router.kill();
    assert_eq!(site.router.sink.applied_index().await, Some(index));
}
