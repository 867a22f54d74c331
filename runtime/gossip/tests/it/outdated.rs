//! Nodes that are older than the previous release, which real nodes with a forged tag stand for.

use super::*;
use gossip::{Notice, VERSION_TAG, find_outdated};

const NEW: &str = "0.4.0+4eccf53c";
const PREVIOUS: &str = "0.3.0+f3350a2f";
const OLD: &str = "0.2.0+e4f95ea3";

fn tags(version: Option<&str>) -> Tags {
    Tags::from_iter(version.map(|version| (VERSION_TAG.to_owned(), version.to_owned())))
}

fn start_new(name: &str) -> (Gossip, SocketAddr) {
    start_with(name, "127.0.0.1", |options| options.tags = tags(Some(NEW)))
}

/// A node that states this version, and accepts all others as the earlier releases do.
fn start_earlier(name: &str, version: Option<&str>) -> (Gossip, SocketAddr) {
    let (node, address) = start(name);
    node.set_tags(tags(version)).unwrap();
    (node, address)
}

fn noticed(node: &str, address: SocketAddr, version: &str) -> [Notice; 1] {
    [Notice { kind: NoticeKind::Outdated(version.into()), node: node.into(), address }]
}

#[tokio::test]
async fn only_the_previous_release_and_newer_ones_join() {
    for (version, refused_as) in [
        (None, Some("0.1")),
        (Some(OLD), Some(OLD)),
        (Some(PREVIOUS), None),
        (Some("0.10.0"), None),
        (Some("1.0.0"), None),
    ] {
        let (new, at) = start_new("new");
        let (other, address) = start_earlier("other", version);

        let joined = other.join(at).await;

        if let Some(version) = refused_as {
            let Err(JoinError::Refused(reason)) = joined else { panic!("{version} has joined") };
            assert!(reason.ends_with("upgrade other to 0.3 first"), "{reason}");
            assert_eq!(new.notices(), noticed("other", address, version));
            assert_eq!(new.members().borrow().len(), 1);
        } else {
            joined.unwrap();
            assert_eq!(new.notices(), []);
        }
    }
}

#[tokio::test]
async fn a_new_node_stays_out_of_an_outdated_cluster_until_that_is_upgraded() {
    let (old, at) = start_earlier("old", Some(OLD));
    let (new, _) = start_new("new");

    let Err(JoinError::Refused(reason)) = new.join(at).await else { panic!("not refused") };
    assert!(reason.ends_with("upgrade old to 0.3 first"), "{reason}");
    assert_eq!(new.notices(), noticed("old", at, OLD));

    // The old node has learned of the new one from its request, and probes it in vain.
    until(&old, |members| statuses(members)[0] == ("new", Status::Failed)).await;
    until(&new, |members| members.iter().filter(|it| it.status == Status::Alive).count() == 1)
        .await;

    old.set_tags(tags(Some(PREVIOUS))).unwrap();
    new.join(at).await.unwrap();
    until(&old, |members| statuses(members)[0] == ("new", Status::Alive)).await;
    assert_eq!(new.notices(), []);
}

#[tokio::test]
async fn an_outdated_member_is_reported_and_stays_alive() {
    let (_previous, at) = start_earlier("previous", Some(PREVIOUS));
    let (old, old_at) = start_earlier("old", Some(OLD));
    let (new, _) = start_new("new");
    old.join(at).await.unwrap();
    new.join(at).await.unwrap();

    assert_matches!(new.join(old_at).await, Err(JoinError::Refused(_)));
    assert_eq!(statuses(&new.members().borrow())[1], ("old", Status::Alive));
    assert_eq!(new.notices(), noticed("old", old_at, OLD));

    // Only a datagram of the old node, or of the one in between, can tell this.
    old.set_tags(tags(Some(PREVIOUS))).unwrap();
    until(&new, |members| members[1].tags[VERSION_TAG] == PREVIOUS).await;
    assert_eq!(new.notices(), []);
}

#[tokio::test]
async fn a_stopped_node_finds_the_living_outdated_members_of_its_cluster() {
    let (previous, at) = start_earlier("previous", Some(PREVIOUS));
    let (old, old_at) = start_earlier("old", Some(OLD));
    let (stopped, stopped_at) = start_earlier("stopped", Some(OLD));
    old.join(at).await.unwrap();
    stopped.join(at).await.unwrap();
    stopped.shutdown().await;

    let upgraded = |name| Options { tags: tags(Some(NEW)), ..options(name, stopped_at) };
    let found = find_outdated(&upgraded("stopped"), &[stopped_at, at]).await.unwrap();
    assert!(found.to_string().starts_with(&format!("old at {old_at} runs rutter {OLD}")));

    assert_eq!(find_outdated(&upgraded("stranger"), &[at]).await, None);
    assert_eq!(previous.members().borrow().len(), 3, "a question makes nobody a member");

    // Neither a node that is down nor the asking node's own last run counts.
    old.leave().await;
    until(&previous, |members| statuses(members)[0] == ("old", Status::Left)).await;
    assert_eq!(find_outdated(&upgraded("stopped"), &[at]).await, None);
}
