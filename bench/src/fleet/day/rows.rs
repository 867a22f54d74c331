//! The instances of the benchmark, and the transactions that write them.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::Size;

/// The most operations that Consul 1.7.3 accepts in one transaction.
const OPERATIONS: usize = 64;

const WRITERS: usize = 4;

const PER_NODE: u64 = 20;

/// The instances of an ordinary service.
const PER_SERVICE: u64 = 100;

/// The service that is rolled out.
pub const ROLLED_OUT: &str = "rolled-out";

/// The service whose check fails. It has two instances.
pub const FAILING: &str = "failing";

/// An instance of a service. Its number decides its node and its address.
#[derive(Debug, Clone)]
pub struct Instance {
    pub service: String,
    pub number: u64,
}

impl Instance {
    /// One of the many instances of the catalog.
    pub fn ordinary(number: u64, size: Size) -> Instance {
        let services = size.instances / PER_SERVICE;
        Instance { service: format!("app-{}", number % services), number }
    }

    fn node(&self) -> String {
        format!("machine-{}", self.number / PER_NODE)
    }

    fn id(&self) -> String {
        format!("{}-{}", self.service, self.number)
    }

    /// The operation that writes it with this port.
    pub fn with_port(&self, port: u64) -> Value {
        // Traefik routes only the services that have this tag, a tenth of all.
        let tags = if self.service.ends_with('0') {
            json!(["v1", "traefik.enable=true"])
        } else {
            json!(["v1"])
        };
        let service = json!({
            "ID": self.id(), "Service": self.service, "Address": address(100, self.number), "Port": port, "Tags": tags,
        });
        json!({ "Service": { "Verb": "set", "Node": self.node(), "Service": service } })
    }

    /// The operation that writes its check with this status.
    pub fn with_status(&self, status: &str) -> Value {
        let check = json!({
            "Node": self.node(), "CheckID": format!("service:{}", self.id()), "Name": "HTTP check",
            "ServiceID": self.id(), "Status": status, "Output": "HTTP GET /health: 200 OK",
        });
        json!({ "Check": { "Verb": "set", "Check": check } })
    }
}

/// An address of the loopback, so that no client could reach another machine with it.
fn address(network: u8, number: u64) -> String {
    format!(
        "127.{}.{}.{}",
        u64::from(network) + number / 62_500,
        number / 250 % 250,
        number % 250 + 1
    )
}

/// Sends one transaction. With HTTP/1.0, Consul's long response is not in chunks.
fn transaction(port: u16, operations: &[Value]) -> Result<()> {
    let body = json!(operations).to_string();
    let request = format!("PUT /v1/txn HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());

    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;

    ensure!(response.get(9..12) == Some("200"), "{response}");
    Ok(())
}

/// Writes operations in transactions, several at a time.
pub fn write(port: u16, operations: &[Value]) -> Result<()> {
    let share = operations.len().div_ceil(WRITERS).next_multiple_of(OPERATIONS);
    let write_share = |share: &[Value]| {
        share.chunks(OPERATIONS).try_for_each(|operations| transaction(port, operations))
    };

    std::thread::scope(|scope| {
        let writers = operations.chunks(share).map(|share| scope.spawn(|| write_share(share)));
        let writers: Vec<_> = writers.collect();
        writers.into_iter().try_for_each(|writer| writer.join().expect("a writer panicked"))
    })
}

/// Writes all nodes, instances and checks.
pub fn fill(port: u16, size: Size) -> Result<()> {
    let node = |number| {
        let node = json!({ "Node": format!("machine-{number}"), "Address": address(50, number) });
        json!({ "Node": { "Verb": "set", "Node": node } })
    };
    write(port, &Vec::from_iter((0..size.instances / PER_NODE).map(node)))?;

    let of = |service: &str, count| {
        Vec::from_iter((0..count).map(|number| Instance { service: service.to_owned(), number }))
    };
    let mut instances =
        Vec::from_iter((0..size.instances).map(|number| Instance::ordinary(number, size)));
    instances.extend(of(ROLLED_OUT, size.rolled_out));
    instances.extend(of(FAILING, 2));

    write(port, &Vec::from_iter(instances.iter().map(|instance| instance.with_port(8000))))?;
    write(port, &Vec::from_iter(instances.iter().map(|instance| instance.with_status("passing"))))
}
