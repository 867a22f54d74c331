//! CPU per `GET /v1/health/service/:name?passing` compared with nginx, which sends the same bytes from files.
//!
//! 32 persistent connections with one request outstanding on each; services of 3 and of 100 instances, each on its own
//! node with one passing check. The first response is compared with the registrations, and each later one with the
//! first.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::contest::Contest;
use crate::entrants::Entrant;
use crate::http::{self, Connection};
use crate::load::{self, Client, Pool};
use crate::process::Server;
use crate::{acl, entrants, peers};

const CONNECTIONS: u64 = 32;

/// The services, by their number of instances.
const SIZES: [u64; 2] = [3, 100];

/// Fills rutter, gives nginx the responses as files, then measures both alternately.
pub fn run() -> Result<()> {
    let rutters = entrants::rutters(|| {
        let server = Server::rutter()?;
        fill(&server)?;
        Ok(server)
    })?;

    let mut files = Vec::new();
    for size in SIZES {
        let name = path(size).trim_end_matches("?passing").to_owned();
        files.push((name, ask_once(&rutters[0].process, &path(size))?));
    }
    let nginx = entrants::peers("nginx", peers::NGINX, |(workers, directives)| {
        Server::nginx(&files, workers, directives)
    })?;

    for (size, (_, body)) in SIZES.into_iter().zip(&files) {
        let operation = format!("read of {size} instances, {} bytes", body.len());
        let side = |server: &Server| Ok(readers(server, size)?.into_side(server.cpu_clock()?));

        Contest::new(&operation).with_rutters(&rutters, side)?.with_peers(&nginx, side)?.run()?;
    }

    drop(rutters);
    as_real_clients_read(&nginx)
}

/// Real clients send a token and accept gzip. nginx still sends its plain file to a plain request.
fn as_real_clients_read(nginx: &[Entrant<Server>]) -> Result<()> {
    let size = SIZES[0];
    let rutters = entrants::rutters(|| {
        let server = acl::protected(&[])?;
        let register = "/v1/catalog/register?token=root";
        load::fill_at(server.http_port, register, size, |number| registration(size, number))?;

        let shown = ask_once(&server, &format!("{}&token={}", path(size), acl::secret(0)))?;
        ensure!(without_indexes(&shown)? == expected(size), "the token does not see all instances");
        Ok(server)
    })?;

    let request_of = |client| {
        let headers = format!("Accept-Encoding: gzip\r\nX-Consul-Token: {}", acl::secret(client));
        format!("GET {} HTTP/1.1\r\nHost: bench\r\n{headers}\r\n\r\n", path(size)).into_bytes()
    };
    let our_side = |server: &Server| {
        let body = Arc::from(Connection::open(server.http_port)?.send(&request_of(0))?);
        let clients = (0..CONNECTIONS).map(request_of).map(|request| {
            http::Pusher::new(move |_, out: &mut Vec<u8>| out.extend(&request)).expecting(&body)
        });
        Ok(Pool::open(&[server.http_port], clients)?.into_side(server.cpu_clock()?))
    };
    let their_side = |server: &Server| Ok(readers(server, size)?.into_side(server.cpu_clock()?));

    let contest = Contest::new("read of 3 instances with gzip and a token");
    contest.with_rutters(&rutters, our_side)?.with_peers(nginx, their_side)?.run()
}

/// Fills a server and reads from it, without a peer.
pub fn train(server: &Server, length: Duration) -> Result<()> {
    fill(server)?;

    for size in SIZES {
        readers(server, size)?.push(length)?;
    }
    Ok(())
}

fn fill(server: &Server) -> Result<()> {
    for size in SIZES {
        load::fill(server.http_port, size, |number| registration(size, number))?;

        let shown = without_indexes(&ask_once(server, &path(size))?)?;
        let expected = expected(size);
        ensure!(shown == expected, "not what was registered:\n{shown}\n{expected}");
    }
    Ok(())
}

fn readers(server: &Server, size: u64) -> Result<Pool<impl Client + use<>>> {
    let body = Arc::from(ask_once(server, &path(size))?);
    let client = |_| {
        let path = path(size);
        http::Pusher::new(move |_, out: &mut Vec<u8>| http::get(out, &path)).expecting(&body)
    };

    Pool::open(&[server.http_port], (0..CONNECTIONS).map(client))
}

fn ask_once(server: &Server, path: &str) -> Result<Vec<u8>> {
    let (status, body) = Connection::open(server.http_port)?.get(path)?;
    ensure!(status == 200, "{status} {}", String::from_utf8_lossy(&body));
    Ok(body)
}

fn path(size: u64) -> String {
    format!("/v1/health/service/of-{size}?passing")
}

fn address(number: u64) -> String {
    format!("10.0.{}.{}", number / 250, number % 250 + 1)
}

/// The body that registers one of the instances of a service of this size.
pub fn registration(size: u64, number: u64) -> String {
    format!(
        r#"{{"Node":"node-{size}-{number:03}","Address":"{}","Service":{{"ID":"of-{size}-{number}","Service":"of-{size}","Port":8080,"Tags":["v1"]}},"Check":{{"CheckID":"c-{size}-{number}","Name":"answers","Status":"passing","ServiceID":"of-{size}-{number}"}}}}"#,
        address(number)
    )
}

/// The expected response, with every index as 0; nodes are in the order of their names.
fn expected(size: u64) -> String {
    let of = |number: u64| {
        let node = format!("node-{size}-{number:03}");
        let id = format!("of-{size}-{number}");
        format!(
            concat!(
                r#"{{"Node":{{"ID":"","Node":"{node}","Address":"{address}","Datacenter":"dc1","#,
                r#""TaggedAddresses":null,"Meta":null,"CreateIndex":0,"ModifyIndex":0}},"#,
                r#""Service":{{"ID":"{id}","Service":"of-{size}","Tags":["v1"],"Address":"","#,
                r#""Meta":null,"Port":8080,"Weights":{{"Passing":1,"Warning":1}},"#,
                r#""EnableTagOverride":false,"Proxy":{{"Expose":{{}},"MeshGateway":{{}},"Mode":""}},"#,
                r#""Connect":{{}},"PeerName":"","CreateIndex":0,"ModifyIndex":0}},"#,
                r#""Checks":[{{"Node":"{node}","CheckID":"c-{size}-{number}","Name":"answers","#,
                r#""Status":"passing","Notes":"","Output":"","ServiceID":"{id}","#,
                r#""ServiceName":"of-{size}","ServiceTags":["v1"],"Type":"","Interval":"","#,
                r#""Timeout":"","ExposedPort":0,"Definition":{{}},"CreateIndex":0,"ModifyIndex":0}}]}}"#,
            ),
            node = node,
            id = id,
            size = size,
            number = number,
            address = address(number),
        )
    };
    format!("[{}]", (0..size).map(of).collect::<Vec<_>>().join(","))
}

/// A body with every index as 0, since a row's index depends on the order in which concurrent writes arrive.
fn without_indexes(body: &[u8]) -> Result<String> {
    const MARK: &str = "Index\":";
    let mut rest = std::str::from_utf8(body).context("a response in UTF-8")?;
    let mut out = String::with_capacity(rest.len());
    while let Some(at) = rest.find(MARK) {
        let (before, number) = rest.split_at(at + MARK.len());
        out.push_str(before);
        out.push('0');
        rest = number.trim_start_matches(|c: char| c.is_ascii_digit());
    }
    out.push_str(rest);
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn only_indexes_are_replaced() {
        let body = br#"[{"a":12,"CreateIndex":34,"ModifyIndex":5}]"#;
        let shown = without_indexes(body).expect("text");
        assert_eq!(shown, r#"[{"a":12,"CreateIndex":0,"ModifyIndex":0}]"#);
    }
}
