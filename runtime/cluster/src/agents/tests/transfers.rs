//! An agent behind a slow link.

use super::server::{OWN_NODE, Server, id, secret};
use crate::{BareClient, BareMembers, BareOptions};
use catalog::acl::Change;
use catalog::{Command, Interest, KvCondition, KvRowKey, KvWrite, Token};
use model::acl::{Object, Policy};
use model::{KvKey, Node, Tenant};
use rutter_core::{AgentTokens, Consistency, ReadError, TokenUse};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Passes connections on, and the responses with at most a megabyte a second.
async fn slow_link(to: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((agent, _)) = listener.accept().await {
            let (mut requests, mut to_agent) = agent.into_split();
            let (mut responses, mut to_server) =
                TcpStream::connect(&to).await.unwrap().into_split();
            tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_server).await });
            tokio::spawn(async move {
                let mut bytes = vec![0; 20_000];
                let mut turns = tokio::time::interval(Duration::from_millis(20));
                turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
                while let Ok(length @ 1..) = responses.read(&mut bytes).await
                    && to_agent.write_all(&bytes[..length]).await.is_ok()
                {
                    turns.tick().await;
                }
            });
        }
    });
    address
}

fn put(key: &str, value: Vec<u8>) -> Command {
    Command::KvPut(KvWrite {
        key: KvKey::new(key.as_bytes()),
        value: value.into(),
        flags: 0,
        condition: KvCondition::Always,
    })
}

fn row(key: &str) -> KvRowKey {
    KvRowKey::new(Tenant::DEFAULT, key.as_bytes())
}

#[tokio::test]
async fn a_large_fetch_outlasts_its_time_limit_while_other_reads_go_on() {
    const LIMIT: Duration = Duration::from_secs(5);
    let server = Server::start().await;
    let rules = r#"key_prefix "" { policy = "read" }"#.into();
    let policy =
        Object::Policy(Policy { id: id("red"), name: "all".into(), rules, ..Policy::default() });
    server.write(vec![Command::Acl(Change::Update(policy).into())]).await;
    for number in 0..14 {
        server.write(vec![put(&format!("large/{number}"), vec![number; 500_000])]).await;
    }
    let tokens = AgentTokens::default();
    tokens.set(TokenUse::Default, Token::new(&secret("red")));
    let agent = BareClient::start(BareOptions {
        node: Node { name: OWN_NODE.into(), id: Some(id(OWN_NODE)), ..Node::default() },
        datacenter: "dc1".into(),
        members: BareMembers::new(
            &[(id("server").as_u128(), slow_link(server.target.address.clone()).await)],
            0,
        ),
        tokens,
        pinned: Default::default(),
    });
    let reader = Arc::clone(&agent.access.reader);
    let large = Interest::Kv(row("large/"));
    assert_eq!(
        reader.hold_small(large.clone(), LIMIT).await.err(),
        Some(ReadError::TooLarge(large.clone()))
    );

    let fetch = tokio::spawn(async move { reader.hold(large, LIMIT).await });
    let reader = &agent.access.reader;
    let mut reads = 0_u8;
    while !fetch.is_finished() && reads < u8::MAX {
        let key = format!("small/{reads}");
        server.write(vec![put(&key, vec![reads]), put("large/last", vec![reads])]).await;
        reader.hold(Interest::Key(row(&key)), LIMIT).await.unwrap();
        assert!(
            reader
                .current(Consistency::Default)
                .await
                .unwrap()
                .kv(&row(&key))
                .unwrap()
                .value
                .is_some()
        );
        reads += 1;
    }
    fetch.await.unwrap().unwrap();
    assert!(reads >= 3, "only {reads} reads during the transfer");
    let held = reader.current(Consistency::Default).await.unwrap();
    let all = server.view();
    assert!(held.kv_list(&row("large/")) == all.kv_list(&row("large/")));
    for key in (0..reads).map(|number| row(&format!("small/{number}"))) {
        assert_eq!(held.kv(&key), all.kv(&key));
    }
    server.stop().await;
}
