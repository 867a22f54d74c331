//! Tests batches over loopback, and which sockets can share a port.

use super::*;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::time::{Duration, Instant};

const ANY_PORT: &str = "127.0.0.1:0";

fn client() -> UdpSocket {
    let client = UdpSocket::bind(ANY_PORT).expect("a free port");
    client.set_read_timeout(Some(Duration::from_secs(5))).expect("a limit");
    client
}

/// Responds to `count` packets with the packet and an exclamation mark.
fn echo(socket: &Socket, count: usize) {
    let mut batch = Batch::new(8, 64, 128);
    let mut seen = 0;
    let begun = Instant::now();
    while seen < count {
        assert!(begun.elapsed() < Duration::from_secs(5), "{seen} packets of {count}");
        seen += socket.receive(&mut batch).expect("sound");
        for slot in 0..batch.received() {
            let (packet, answer) = batch.exchange(slot);
            let Some(packet) = packet else { continue };
            let length = packet.len() + 1;
            answer[..length - 1].copy_from_slice(packet);
            answer[length - 1] = b'!';
            batch.reply(slot, length);
        }
        assert_eq!(socket.send(&mut batch).dropped, 0);
    }
}

#[test]
fn packets_and_responses_are_exchanged_in_batches() {
    let bound = bind(ANY_PORT.parse().expect("an address"), 1).expect("free");
    let clients: Vec<UdpSocket> = (0..20).map(|_| client()).collect();
    for (number, client) in clients.iter().enumerate() {
        client.send_to(&[number as u8], bound.address).expect("sent");
    }
    echo(&bound.udp[0], clients.len());
    for (number, client) in clients.iter().enumerate() {
        let mut answer = [0; 16];
        let (length, from) = client.recv_from(&mut answer).expect("an answer");
        assert_eq!((&answer[..length], from), (&[number as u8, b'!'][..], bound.address));
    }
}

#[test]
fn a_response_comes_from_the_address_that_the_client_used() {
    let spellings = ["0.0.0.0:0", "[::]:0"];
    for (any, used) in spellings.iter().flat_map(|any| [(any, "127.0.0.2"), (any, "::1")]) {
        let bound = bind(any.parse().expect("an address"), 1).expect("free");
        let used = SocketAddr::new(used.parse().expect("an address"), bound.address.port());
        let Ok(client) = UdpSocket::bind(SocketAddr::new(used.ip(), 0)) else {
            eprintln!("no {used} here");
            continue;
        };
        client.set_read_timeout(Some(Duration::from_secs(5))).expect("a limit");
        client.send_to(b"x", used).expect("sent");
        let mut batch = Batch::new(8, 64, 64);
        while bound.udp[0].receive(&mut batch).expect("sound") == 0 {}
        let later = batch.peer(0);
        bound.udp[0].send_to(b"later", &later).expect("sent");
        let (_, room) = batch.exchange(0);
        room[0] = b'y';
        batch.reply(0, 1);
        assert_eq!(bound.udp[0].send(&mut batch), Sent { sent: 1, dropped: 0 });
        let mut answer = [0; 16];
        for expected in [5, 1] {
            let (length, from) = client.recv_from(&mut answer).expect("an answer");
            assert_eq!((length, from), (expected, used));
        }
    }
}

#[test]
fn a_truncated_packet_is_detected() {
    let bound = bind(ANY_PORT.parse().expect("an address"), 1).expect("free");
    client().send_to(&[7; 65], bound.address).expect("sent");
    let mut batch = Batch::new(2, 64, 64);
    while bound.udp[0].receive(&mut batch).expect("sound") == 0 {}
    assert_eq!(batch.exchange(0).0, None);
}

/// How long a waiting thread takes to return when it is interrupted.
fn woken_after() -> Duration {
    let bound = bind(ANY_PORT.parse().expect("an address"), 1).expect("free");
    let second = bound.udp[0].try_clone().expect("a handle");
    let waiting = std::thread::spawn(move || {
        let mut batch = Batch::new(1, 64, 64);
        let begun = Instant::now();
        (second.receive(&mut batch).expect("sound"), begun.elapsed())
    });
    let (count, waited) = interrupt_and_join(waiting).expect("no panic");
    assert_eq!(count, 0);
    waited
}

#[test]
fn an_interrupt_wakes_a_waiting_thread() {
    // Otherwise it returns after its receive timeout. On a busy machine a single try may be slow.
    let woken = (0..20).any(|_| woken_after() < Duration::from_millis(400));
    assert!(woken, "each time it slept on");
}

#[test]
fn tcp_and_udp_share_a_port_and_a_second_server_fails() {
    let first = bind(ANY_PORT.parse().expect("an address"), 2).expect("free");
    assert_eq!(first.tcp.local_addr().expect("bound"), first.address);
    assert_eq!(first.udp.len(), 2);
    let error = bind(first.address, 2).expect_err("taken");
    let expected = format!("TCP address {} is already in use by another process", first.address);
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_udp_port_in_use_is_an_error_and_nothing_stays_bound() {
    // Another program may have bound TCP on the same port, but not every time.
    let given_back = (0..20).any(|_| {
        let holder = client();
        let address = holder.local_addr().expect("bound");
        let error = bind(address, 2).expect_err("taken");
        let for_udp = matches!(error, BindError::InUse { transport: "UDP", .. });
        for_udp && TcpListener::bind(address).is_ok()
    });
    assert!(given_back, "each time TCP was the one refused, or was kept");
}

#[test]
fn a_thread_can_be_pinned() {
    let pinned = |nth| std::thread::spawn(move || pin_to_cpu(nth).expect("allowed")).join();
    let first = pinned(0).expect("no panic");
    assert_eq!(pinned(0).expect("no panic"), first);
    // More threads than CPUs are allowed.
    pinned(1000).expect("no panic");
}
