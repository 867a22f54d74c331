//! Resolves a name at both DNS servers. It uses TCP, because a response over UDP is a random sample.

use super::system::Error;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A type of DNS record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Type {
    code: u16,
    name: &'static str,
}

const A: Type = Type { code: 1, name: "A" };
const AAAA: Type = Type { code: 28, name: "AAAA" };
pub const SRV: Type = Type { code: 33, name: "SRV" };

/// The types that are compared for a service.
pub const OF_SERVICES: [Type; 3] = [A, AAAA, SRV];
/// The types that are compared for a node.
pub const OF_NODES: [Type; 2] = [A, AAAA];

/// The timeout of a query.
const TIMEOUT: Duration = Duration::from_secs(10);

/// After this many unanswered queries in a row, a server counts as down. Waiting for each remaining query to time out
/// could take hours.
const MAX_UNANSWERED: usize = 24;

/// The records of a response as text without TTLs, or why there is no response.
pub type Records = Result<BTreeSet<String>, String>;

/// A name and a type that both servers are asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    name: String,
    kind: Type,
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.kind.name)
    }
}

/// A DNS server, with the connections that no query uses at present.
struct Server {
    address: SocketAddr,
    idle: RefCell<Vec<TcpStream>>,
    /// The number of queries that have failed since the last response.
    unanswered: Cell<usize>,
}

/// The DNS servers of both systems.
pub struct Resolvers {
    consul: Server,
    rutter: Server,
    domain: String,
}

impl Resolvers {
    /// Servers for the names below a domain.
    pub fn new(consul: SocketAddr, rutter: SocketAddr, domain: &str) -> Resolvers {
        let server =
            |address| Server { address, idle: RefCell::default(), unanswered: Cell::new(0) };

        Resolvers {
            consul: server(consul),
            rutter: server(rutter),
            domain: domain.trim_matches('.').to_owned(),
        }
    }

    /// The query for a name in the domain; `None` if it is no ordinary host name.
    pub fn question(&self, labels: &[&str], kind: Type) -> Option<Question> {
        let name = format!("{}.{}", labels.join("."), self.domain);
        // DNS allows 63 bytes in a label and 253 in a name.
        let is_label = |label: &str| {
            (1..64).contains(&label.len())
                && label.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
        };
        (name.len() < 254 && name.split('.').all(is_label)).then_some(Question { name, kind })
    }

    /// The answers of Consul and of rutter. It is an error only if a server is down.
    pub async fn resolve(&self, question: &Question) -> Result<(Records, Records), Error> {
        tokio::try_join!(self.consul.resolve(question), self.rutter.resolve(question))
    }
}

impl Server {
    async fn resolve(&self, question: &Question) -> Result<Records, Error> {
        let down = |why: &dyn fmt::Display| {
            Error::Unavailable(format!("DNS server {}, {question}: {why}", self.address))
        };

        let records = match tokio::time::timeout(TIMEOUT, self.exchange(&encode(question))).await {
            Ok(Ok(response)) => dns::answer_lines(&response).ok_or_else(|| "damaged".to_owned()),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                return Err(down(&error));
            }
            Ok(Err(error)) => Err(format!("missing ({error})")),
            Err(_) => Err("missing (timeout)".to_owned()),
        };

        self.unanswered.update(|count| if records.is_ok() { 0 } else { count + 1 });
        match records {
            Err(why) if self.unanswered.get() >= MAX_UNANSWERED => {
                Err(down(&format!("the response is {why}")))
            }
            records => Ok(records),
        }
    }

    /// Sends a query on an idle connection, and on a new one if there is none or it fails.
    async fn exchange(&self, query: &[u8]) -> std::io::Result<Vec<u8>> {
        let mut idle = self.idle.borrow_mut().pop();
        loop {
            let is_new = idle.is_none();
            let mut stream = match idle.take() {
                Some(stream) => stream,
                None => TcpStream::connect(self.address).await?,
            };

            let exchanged = async {
                stream.write_all(query).await?;
                let mut response = vec![0; usize::from(stream.read_u16().await?)];
                stream.read_exact(&mut response).await.map(|_| response)
            };
            match exchanged.await {
                // Servers close a connection after some queries.
                Err(_) if !is_new => {}
                Err(error) => return Err(error),
                Ok(response) => {
                    self.idle.borrow_mut().push(stream);
                    return Ok(response);
                }
            }
        }
    }
}

/// A query with its length (RFC 1035, 4.1 and 4.2.2). Recursion is not requested.
fn encode(question: &Question) -> Vec<u8> {
    /// The id 1, no flags, one question, and no records.
    const HEADER: [u8; 12] = [0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const CLASS_IN: u16 = 1;

    let mut query = HEADER.to_vec();
    for label in question.name.split('.').chain([""]) {
        query.push(label.len() as u8);
        query.extend(label.bytes());
    }
    query.extend(question.kind.code.to_be_bytes());
    query.extend(CLASS_IN.to_be_bytes());

    let length = query.len() as u16;
    [&length.to_be_bytes()[..], &query].concat()
}
