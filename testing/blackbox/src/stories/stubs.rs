//! The servers that a story needs besides its node: a target of HTTP checks, and a recursor.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream, UdpSocket};
use std::thread::spawn;

use anyhow::{Context, Result, bail};
use serde_json::Value;
use testkit::dns::{RCODES, qtype};

use super::{items, text};
use crate::packet;
use crate::stand_in::{Background, Exchange, response};

/// The ports of stubs in the recordings, and those at which nothing listened.
const RECORDED_PORTS: [&str; 5] = ["18911", "18919", "18990", "18991", "18999"];

/// The TTL of the recursor's records.
const TTL: u32 = 77;

/// A story with ports that no other test uses.
pub fn with_own_ports(story: String) -> String {
    RECORDED_PORTS
        .iter()
        .fold(story, |story, port| story.replace(port, &testkit::reserve_port().to_string()))
}

/// Starts a stub, which runs until the process ends.
pub fn start(stub: &Value) -> Result<()> {
    let address = format!("127.0.0.1:{}", stub["port"]);
    let Some(zone) = stub.get("zone").cloned() else {
        Background::answering(address.parse()?, status_of_path)?.detach();
        return Ok(());
    };

    let socket = UdpSocket::bind(&address)?;
    let udp_zone = zone.clone();
    spawn(move || serve_udp(&udp_zone, &socket));

    let listener = TcpListener::bind(&address)?;
    spawn(move || {
        for stream in listener.incoming().flatten() {
            let zone = zone.clone();
            spawn(move || serve_tcp(&zone, &stream));
        }
    });
    Ok(())
}

/// Responds to `/STATUS` with that status.
fn status_of_path(request: &Exchange) -> Vec<u8> {
    let status = request.path.trim_matches('/').parse().unwrap_or(::http::StatusCode::OK);
    response(status, format!("{} says {}\n", request.method, status.as_u16()))
}

fn serve_udp(zone: &Value, socket: &UdpSocket) -> Result<()> {
    let mut query = [0; 4096];
    loop {
        let (length, client) = socket.recv_from(&mut query)?;
        socket.send_to(&resolve(zone, &query[..length])?, client)?;
    }
}

fn serve_tcp(zone: &Value, mut stream: &TcpStream) -> Result<()> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut query = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut query)?;
    Ok(stream.write_all(&with_length(&resolve(zone, &query)?))?)
}

/// For `name TYPE` or `name`, a zone has a response code or a list of records, each `owner TYPE data`.
fn resolve(zone: &Value, query: &[u8]) -> Result<Vec<u8>> {
    let question = &testkit::dns::read(query)["question"][0];
    let name = text(&question[0]).to_lowercase();
    let found = zone.get(format!("{name} {}", text(&question[1]))).unwrap_or(&zone[&name]);
    let rcode = if found.is_array() { "NOERROR" } else { found.as_str().unwrap_or("NXDOMAIN") };
    let rcode = RCODES.iter().position(|known| *known == rcode).context("no response code")?;
    let id = u16::from_be_bytes([query[0], query[1]]);
    let mut response =
        packet::header(id, 0x8180 | rcode as u16, [1, items(found).len() as u16, 0, 0]);
    response.extend(&query[12..][..packet::name(&name).len() + 4]);
    for record in items(found) {
        let [owner, kind, data] = text(record).split(' ').collect::<Vec<_>>()[..] else {
            bail!("no record: {record}")
        };
        response.extend(packet::name(owner));
        response.extend([qtype(kind), 1].map(u16::to_be_bytes).concat());
        response.extend(TTL.to_be_bytes());
        response.extend(match kind {
            "A" => with_length(&data.parse::<Ipv4Addr>()?.octets()),
            "AAAA" => with_length(&data.parse::<Ipv6Addr>()?.octets()),
            _ => with_length(&packet::name(data)),
        });
    }
    Ok(response)
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}
