//! With the real HAProxy: servers change while clients send requests.

mod edge;

use super::*;
use crate::runtime::testing::{Load, Origin};
use edge::Edge;
use marathon_lb::app::Condition::{self, Draining, Ready};

/// Follows until everything is done, except for the deletion of old servers.
async fn settle(live: &mut Live, desired: Configuration) -> Followed {
    let desired = Arc::new(desired);
    let until = Instant::now() + Duration::from_secs(30);
    loop {
        let followed = live.follow(&desired).await;
        if followed.is_done {
            return followed;
        }
        assert!(Instant::now() < until, "{followed:?}");
        tokio::time::timeout_at(until, live.changed()).await.expect("it goes on");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn no_request_fails_while_servers_change() {
    let mut origins = vec![Origin::start().await, Origin::start().await];
    let edge = Edge::start(&[(&origins[0], Ready), (&origins[1], Ready)]).await;
    let mut live = edge.live(Runtime::Dynamic);
    let load = Load::start(edge.port, 16);
    for round in 0..20 {
        // The only old server that stays is drained meanwhile.
        let new = Origin::start().await;
        let desired = edge.configuration(&[(&origins[1], Draining), (&new, Ready)]);
        let followed = settle(&mut live, desired).await;
        assert_eq!((&followed.reload, &followed.diagnostics[..]), (&None, &[][..]), "{round}");
        let desired = edge.configuration(&[(&origins[1], Ready), (&new, Ready)]);
        settle(&mut live, desired).await;
        load.wait_for(200).await;
        origins.remove(0);
        origins.push(new);
    }
    let servers = live.running().unwrap().backends["b"].values();
    assert_eq!(servers.filter(|server| server.mode == Mode::Ready).count(), 2);
    assert_eq!(live.removals(), 20, "they are deleted later");
    let (requests, failures) = load.end().await;
    assert!(failures.is_empty(), "{} of {requests}: {:?}", failures.len(), failures.first());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_single_server_is_replaced_without_a_gap() {
    for runtime in [Runtime::Dynamic, Runtime::Slots] {
        let mut origin = Origin::start().await;
        let edge = Edge::with(&[(&origin, Ready)], runtime).await;
        let mut live = edge.live(runtime);
        let load = Load::start(edge.port, 8);
        for _ in 0..10 {
            let new = Origin::start().await;
            let followed = settle(&mut live, edge.configuration(&[(&new, Ready)])).await;
            assert_eq!(followed.reload, None);
            load.wait_for(100).await;
            origin = new;
        }
        let (requests, failures) = load.end().await;
        assert!(failures.is_empty(), "{} of {requests}: {:?}", failures.len(), failures.first());
        drop(origin);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_server_gets_no_traffic_before_it_accepts_connections() {
    let old = Origin::start().await;
    let edge = Edge::start(&[(&old, Ready)]).await;
    let mut live = edge.live(Runtime::Dynamic);
    let load = Load::start(edge.port, 8);
    let new = Origin::reserve().await;
    let desired = Arc::new(edge.configuration(&[(&new, Ready)]));
    let followed = live.follow(&desired).await;
    assert!(!followed.is_done);
    assert_eq!(live.running().unwrap().backends["b"][&old.name()].mode, Mode::Ready);
    load.wait_for(200).await;
    let new = new.listen().await;
    settle(&mut live, edge.configuration(&[(&new, Ready)])).await;
    load.wait_for(200).await;
    assert!(new.requests() > 0);
    let (_, failures) = load.end().await;
    assert!(failures.is_empty(), "{:?}", failures.first());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_change_by_somebody_else_is_noticed_and_repaired() {
    let origin = Origin::start().await;
    let edge = Edge::start(&[(&origin, Ready)]).await;
    let mut live = edge.live(Runtime::Dynamic);
    let desired = edge.configuration(&[(&origin, Ready)]);
    settle(&mut live, desired.clone()).await;
    let command = format!("set server b/{} state maint", origin.name());
    assert_eq!(edge.socket().execute(&[command]).await.unwrap(), [""]);
    live.changed().await;
    settle(&mut live, desired).await;
    assert_eq!(live.running().unwrap().backends["b"][&origin.name()].mode, Mode::Ready);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_rejected_command_leads_to_a_reload_with_the_reason() {
    let old = Origin::start().await;
    let new = Origin::start().await;
    let edge = Edge::start(&[(&old, Ready)]).await;
    let mut live = edge.live(Runtime::Dynamic);
    let mut desired = edge.configuration(&[(&old, Ready), (&new, Ready)]);
    let section = Arc::make_mut(desired.sections.last_mut().unwrap());
    section.backend.as_mut().unwrap().servers[1].words = "nonsense".to_owned();
    let followed = live.follow(&Arc::new(desired)).await;
    let reason = followed.reload.unwrap();
    assert!(reason.starts_with("HAProxy rejects `add server b/"), "{reason}");
    assert_eq!(followed.commands, (0, 2));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_haproxy_that_has_ended_is_noticed() {
    let origin = Origin::start().await;
    let edge = Edge::start(&[(&origin, Ready)]).await;
    let mut live = edge.live(Runtime::Dynamic);
    let desired = edge.configuration(&[(&origin, Ready)]);
    settle(&mut live, desired.clone()).await;
    edge.kill();
    live.changed().await;
    assert!(live.follow(&Arc::new(desired)).await.error.is_some());
}
