//! With the real HAProxy, on loopback ports.

mod disks;
pub mod edge;
mod faults;
mod kills;
mod lives;
mod renewals;

use super::running;
use edge::{App, Edge, get};
use std::time::Duration;

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn haproxy_is_started_reloaded_and_written() {
    let edge = Edge::new();
    edge.set(vec![App::new("/shop/web")]);
    let deployed = edge.deploy().await.unwrap();
    assert!(edge.refused().is_empty() && deployed.omissions.diagnostics.is_empty(), "{deployed:?}");
    assert_eq!(get(edge.port("/shop/web")), "/shop/web");

    edge.set(vec![App::new("/shop/web"), App::new("/b")]);
    edge.deploy().await.unwrap();
    assert_eq!(get(edge.port("/b")), "/b");
    let status = edge.process.status();
    assert_eq!((status.reloads, status.is_started_by_us), (1, true));
    assert!(status.version.starts_with(|first: char| first.is_ascii_digit()), "{status:?}");
    assert_eq!(status.workers.iter().filter(|worker| !worker.is_old).count(), 1);
    let last = status.last.unwrap();
    assert_eq!((last.reason.as_str(), last.outcome), ("test", Ok(())));
    assert!(last.took < Duration::from_secs(20));
    assert!(edge.process.outdated().is_none());
}
