//! Requests through the real HAProxy and through virtual IPs. The answer is the set of instances that respond.

use std::collections::BTreeSet;
use std::io::{self, BufReader, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::http::{Response, read_response};

use super::{Endpoints, dns};
use crate::cast::Service;
use crate::stage::Stage;
use crate::world::{VIP_PORT, WIKI_HOST};

/// Both proxies mostly use their instances in turn, and no service has more than this many at a time.
const REQUESTS: usize = 5;

/// The most requests in a row that the round robin of HAProxy 2.6 gives to a server that was just added.
const LONGEST_RUN: usize = 8;

/// The status with which nginx responds in a task that has failed, because its page is gone. No proxy sends it.
const FAILED_TASK: u16 = 403;

const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn through_haproxy(stage: Stage, service: Service) -> Endpoints {
    // The wiki's users find it by its host name, at the shared port.
    let port = if service == Service::Wiki { 80 } else { service.frontend_port() };

    sample(stage, (Ipv4Addr::LOCALHOST, port).into())
}

pub(super) fn through_virtual_ip(stage: Stage, service: Service) -> Endpoints {
    let framework = if Service::OF_MARATHON.contains(&service) { "marathon" } else { "consul" };

    match dns::address(&format!("{service}.{framework}.l4lb.thisdcos.directory"))? {
        Some(address) => sample(stage, (address, VIP_PORT).into()),
        None => Ok(BTreeSet::new()),
    }
}

/// The instances that respond. The set is empty if the proxy refuses every request, or sends it to another service.
fn sample(stage: Stage, proxy: SocketAddr) -> Endpoints {
    let mut endpoints = BTreeSet::new();
    let mut timeouts = 0;

    for _ in 0..REQUESTS {
        match fetch_page(proxy) {
            Ok(page) => endpoints.extend(stage.world.author_of(&page)),
            Err(error) if is_timeout(&error) => timeouts += 1,
            Err(_) => {}
        }
    }

    ensure!(timeouts == 0 || !endpoints.is_empty(), "{timeouts} requests timed out");
    Ok(endpoints)
}

/// Asks again while a failed task responds. It has no page that names it, and would hide the healthy tasks of the proxy.
fn fetch_page(proxy: SocketAddr) -> Result<String> {
    let mut response = request(proxy)?;

    for _ in 0..LONGEST_RUN {
        if response.status != FAILED_TASK {
            break;
        }
        response = request(proxy)?;
    }

    Ok(response.expect_status(200)?.text())
}

fn request(proxy: SocketAddr) -> Result<Response> {
    request_host(proxy, WIKI_HOST, TIMEOUT)
}

/// Requests the front page of a host on a new connection.
pub(super) fn request_host(proxy: SocketAddr, host: &str, timeout: Duration) -> Result<Response> {
    let mut stream = TcpStream::connect_timeout(&proxy, timeout)?;
    stream.set_read_timeout(Some(timeout))?;

    let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;

    read_response(&mut BufReader::new(stream))
}

fn is_timeout(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref().map(io::Error::kind);
    matches!(kind, Some(ErrorKind::TimedOut | ErrorKind::WouldBlock))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use fakes::http::{Reply, Server};

    use super::*;

    /// Whether a page arrives from a proxy that first responds with `status` this many times.
    fn gets_page_after(status: u16, times: usize) -> bool {
        let requests = AtomicUsize::new(0);
        let respond = move |_: &_| {
            let is_early = requests.fetch_add(1, Ordering::Relaxed) < times;
            Reply::of(if is_early { status } else { 200 }, "text/plain", "page")
        };
        let proxy = Server::start((Ipv4Addr::LOCALHOST, 0).into(), 1, Box::new(respond)).unwrap();

        fetch_page(proxy.addr).is_ok()
    }

    #[test]
    #[ignore = "full tier: bad days"]
    fn a_run_of_requests_to_a_failed_task_does_not_hide_a_healthy_one() {
        assert!(gets_page_after(FAILED_TASK, LONGEST_RUN));
        assert!(!gets_page_after(FAILED_TASK, LONGEST_RUN + 1));
    }

    #[test]
    #[ignore = "full tier: bad days"]
    fn a_request_that_the_proxy_refuses_is_not_repeated() {
        assert!(!gets_page_after(503, 1));
    }
}
