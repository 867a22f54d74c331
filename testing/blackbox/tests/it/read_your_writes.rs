//! A client sees its acknowledged write in its next read, by HTTP and by DNS, while others write too.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use blackbox::packet;
use blackbox::server::{Launch, Server};
use blackbox::wait::SOON;
use serde_json::json;
use testkit::scheduled;

const WRITERS: usize = 16;
const PAIRS: usize = 10_000;

/// One writer: registers its service with a new address, then queries it at once by HTTP and DNS.
fn pairs(server: &Server, writer: usize, left: &AtomicUsize) -> Result<()> {
    let mut http = server.client();
    let socket = packet::udp(server.dns, SOON)?;
    let question = packet::question(1, &format!("own{writer}.service.consul"), 1);
    let take = |n: usize| n.checked_sub(1);
    while let Ok(n) = left.try_update(Ordering::SeqCst, Ordering::SeqCst, take) {
        let high = n / 250;
        let low = n % 250 + 1;
        let row = json!({
            "Node": format!("node{writer}"), "Address": "10.0.0.1",
            "Service": { "Service": format!("own{writer}"), "Port": 1, "Address": format!("10.7.{high}.{low}") },
        });
        http.register_in_catalog(&row)?;
        let answer = packet::query(&socket, &question)?.unwrap_or_default();
        let address = [10, 7, high as u8, low as u8];
        ensure!(
            answer.windows(4).any(|w| w == address),
            "DNS does not show 10.7.{high}.{low}: {answer:?}"
        );
        let rows = http.get_json(&format!("/v1/health/service/own{writer}?stale"))?;
        let shown = rows[0]["Service"]["Address"].as_str().unwrap_or_default().to_owned();
        ensure!(shown == format!("10.7.{high}.{low}"), "HTTP shows {shown}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn ten_thousand_writers_read_their_own_writes() -> Result<()> {
    let server = Launch::durable().start()?;
    let left = AtomicUsize::new(scheduled::size(PAIRS / 10, PAIRS));
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for noise in 0..2 {
            let server = &server;
            let over = &over;
            scope.spawn(move || {
                let mut http = server.client();
                while !over.load(Ordering::SeqCst) {
                    let _ = http.put(&format!("/v1/kv/noise{noise}"), vec![b'x'; 10_000]);
                }
            });
        }
        let writers: Vec<_> = (0..WRITERS)
            .map(|w| {
                scope.spawn({
                    let server = &server;
                    let left = &left;
                    move || pairs(server, w, left)
                })
            })
            .collect();
        let results: Vec<_> =
            writers.into_iter().map(|w| w.join().expect("a writer does not panic")).collect();
        over.store(true, Ordering::SeqCst);
        results.into_iter().collect::<Result<Vec<_>>>()
    })?;
    ensure!(left.load(Ordering::SeqCst) == 0, "pairs left");
    Ok(())
}
