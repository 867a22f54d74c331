//! Clients that read by HTTP and DNS all the time, and of which no request may fail.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Cluster;
use crate::http::Http;
use crate::packet;
use crate::wait::{SOON, let_pass};

/// The time between two reads of a client.
const PAUSE: Duration = Duration::from_millis(10);

/// Runs `action` while clients look up the service `web` at these servers. `query` selects the consistency for HTTP.
///
/// Fails if a response is an error or has no instance, or if the index of a server's responses falls.
pub fn while_reading<T>(
    cluster: &mut Cluster,
    servers: &[usize],
    query: &str,
    action: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    let over = &AtomicBool::new(false);
    let path = &format!("/v1/health/service/web?passing&{query}");
    std::thread::scope(|scope| {
        let reader = |nth: &usize| {
            let server = cluster.nodes[*nth].server();
            let http = server.client();
            let dns = server.dns;
            scope.spawn(move || read(http, path, dns, over).with_context(|| dns.ip()))
        };
        let readers: Vec<_> = servers.iter().map(reader).collect();
        let ending = Ending(over);
        let done = action(cluster);
        drop(ending);
        readers.into_iter().try_for_each(|one| one.join().expect("a reader does not panic"))?;
        done
    })
}

/// Ends the readers when it is dropped, also by a panic.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn read(mut http: Http, path: &str, dns: SocketAddr, over: &AtomicBool) -> Result<()> {
    let socket = packet::udp(dns, SOON)?;
    let question = packet::question(1, "web.service.consul", 1);
    let mut highest = 0;
    loop {
        let is_last = over.load(Ordering::Relaxed);
        let response = http.get(path)?.expect_status(200).context("a read")?;
        ensure!(response.json()?[0].is_object(), "a read returned {}", response.text());
        ensure!(response.index()? >= highest, "the index fell below {highest}: {response:?}");
        highest = response.index()?;
        let response = packet::query(&socket, &question)?.context("no response by DNS")?;
        ensure!(packet::answers(&response) > 0, "no record, code {}", packet::rcode(&response));
        if is_last {
            return Ok(());
        }
        let_pass(PAUSE);
    }
}
