//! Requests through the real HAProxy and through virtual IPs. The answer is the set of instances that respond.

use std::collections::BTreeSet;
use std::io::{self, BufReader, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::http::read_response;

use super::{Endpoints, dns};
use crate::cast::Service;
use crate::stage::Stage;
use crate::world::{VIP_PORT, WIKI_HOST};

/// Both proxies use their instances in turn, and no service has more than this many at a time.
const REQUESTS: usize = 5;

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

fn fetch_page(proxy: SocketAddr) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&proxy, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;

    let request = format!("GET / HTTP/1.1\r\nHost: {WIKI_HOST}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;

    Ok(read_response(&mut BufReader::new(stream))?.expect_status(200)?.text())
}

fn is_timeout(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref().map(io::Error::kind);
    matches!(kind, Some(ErrorKind::TimedOut | ErrorKind::WouldBlock))
}
