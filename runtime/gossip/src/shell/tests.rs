//! Real nodes beside thousands of members, which all have the address of a socket that never responds.
//!
//! `cargo xtask bench gossip` runs it with `RUTTER_GOSSIP_MEMBERS`, and prints the times.

use super::*;
use crate::options::Timing;
use crate::protocol::sim::{options, setting, state_of_many};
use std::sync::atomic::{AtomicBool, Ordering};

fn sockets() -> Sockets {
    loop {
        let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        if let Ok(udp) = std::net::UdpSocket::bind(tcp.local_addr().unwrap()) {
            return Sockets { udp, tcp };
        }
    }
}

fn start(index: usize) -> (Arc<Shell>, Stopped) {
    let sockets = sockets();
    let advertise = sockets.tcp.local_addr().unwrap();
    let timing = Timing { probe_period: Duration::from_secs(3600), ..Timing::default() };
    Shell::start(&Options { advertise, timing, ..options(index) }, sockets).unwrap()
}

/// The longest time that a node takes to read a datagram, until the end.
fn longest_delay(node: &Shell, has_ended: &AtomicBool) -> Duration {
    let socket = sockets().udp;
    let mut longest = Duration::ZERO;
    while !has_ended.load(Ordering::Relaxed) {
        let before = node.counters.read().dropped_unreadable;
        let sent = Instant::now();
        socket.send_to(b"foreign", node.options.advertise).unwrap();
        while node.counters.read().dropped_unreadable == before
            && !has_ended.load(Ordering::Relaxed)
        {
            std::thread::park_timeout(Duration::from_millis(1));
        }
        longest = longest.max(sent.elapsed());
    }
    longest
}

#[tokio::test]
#[ignore = "full tier: slow"]
async fn nodes_join_one_with_a_large_state_and_exchange_it() {
    let members = setting("RUTTER_GOSSIP_MEMBERS", 5000) as usize - 2;
    let silent = sockets();
    let nowhere = silent.tcp.local_addr().unwrap();
    let (server, _running) = start(0);
    let state = state_of_many(members, |_| nowhere);
    server.change(|protocol| protocol.answer(Duration::ZERO, &state, true)).unwrap();
    let node = Arc::clone(&server);
    let has_ended = Arc::new(AtomicBool::new(false));
    let ended = Arc::clone(&has_ended);
    let delay = std::thread::spawn(move || longest_delay(&node, &ended));

    let agents = [members, members + 1].map(start);
    let at = server.options.advertise;
    println!("real nodes beside {members} members");
    for (known, (agent, _)) in (members + 1..).zip(&agents) {
        let began = Instant::now();
        agent.join(at, &Expected::Configured).await.unwrap();
        println!("  join, until the members are published: {:.0?}", began.elapsed());
        assert_eq!(agent.members.borrow().len(), known);
    }
    let first = &agents[0].0;
    let began = Instant::now();
    first.join(at, &Expected::Anyone).await.unwrap();
    println!("  exchange of full states: {:.0?}", began.elapsed());
    has_ended.store(true, Ordering::Relaxed);
    println!("  longest delay of a datagram at the joined node: {:.0?}", delay.join().unwrap());
    for node in [first, &server] {
        let mut list = node.members();
        let all = list.wait_for(|list| list.len() == members + 2);
        tokio::time::timeout(Duration::from_secs(30), all).await.unwrap().unwrap();
    }
}
