//! `rutter vip`: lists, explains and tests virtual IPs.

use clap::{Args, Subcommand};
use client::Query;
use client::failure::{CommandFailure, Outcome};
use client::flags::ClientFlags;
use client::output::{self, Format, cell, items};
use client::status;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

/// How long `test` waits for a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// How long it then waits for a refusal: a proxy accepts before it knows whether an endpoint does.
const REFUSAL_LIMIT: Duration = Duration::from_millis(100);

/// Lists, explains and tests virtual IPs.
#[derive(Args)]
pub struct Vip {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the virtual IPs, and the labels that are ignored; exits with 2 if something is wrong
    #[command(after_help = "Examples:\n  $ rutter vip list\n  $ rutter vip list -format=json")]
    List(Shown),
    /// Show where a virtual IP leads, and why; exits with 2 if it leads nowhere
    #[command(after_help = "Examples:\n  $ rutter vip explain redis.marathon")]
    Explain {
        /// A name or an address, with or without a port
        vip: String,
        #[command(flatten)]
        shown: Shown,
    },
    /// Connect from this machine to a virtual IP and to each of its endpoints; exits with 2 if one fails
    #[command(after_help = "Examples:\n  $ rutter vip test redis.marathon:6379")]
    Test {
        /// A name or an address, with or without a port
        vip: String,
        #[command(flatten)]
        client: ClientFlags,
    },
}

#[derive(Args)]
struct Shown {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

impl integration::Run for Vip {
    /// Runs the subcommand.
    fn execute(self) -> Outcome {
        let is_well = match self.command {
            Command::List(shown) => {
                let found = shown.print("", list)?;
                items(&found["Complaints"]).is_empty()
                    && items(&found["VIPs"]).iter().all(|it| it["Error"].is_null())
            }
            Command::Explain { vip, shown } => {
                let text = |found: &Value| {
                    items(found).iter().map(explain).collect::<Vec<_>>().join("\n\n")
                };
                items(&shown.print(&vip, text)?)
                    .iter()
                    .all(|it| it["Error"].is_null() && eligible(it).next().is_some())
            }
            Command::Test { vip, client } => test(items(&get(&client, &vip)?)),
        };
        if is_well { Ok(()) } else { Err(CommandFailure::silent(2)) }
    }
}

impl Shown {
    fn print(self, vip: &str, text: impl Fn(&Value) -> String) -> Result<Value, CommandFailure> {
        let found = get(&self.client, vip)?;
        self.format.print(&found, || text(&found))?;
        Ok(found)
    }
}

fn get(client: &ClientFlags, vip: &str) -> Result<Value, CommandFailure> {
    let client = client.client()?;
    let path = match vip.trim_start_matches('/') {
        "" => "/v1/rutter/vips".to_owned(),
        vip => client::path("/v1/rutter/vips/", vip),
    };
    client::run(async {
        let found = client.get_json(&path, &Query::new()).await;
        Ok(found.map_err(|why| format!("Error reading virtual IPs: {why}"))?)
    })
}

fn eligible(vip: &Value) -> impl Iterator<Item = &Value> {
    items(&vip["Endpoints"]).iter().filter(|endpoint| endpoint["Weight"] != 0)
}

fn or_dash(value: &Value) -> String {
    match value {
        Value::Array(all) if !all.is_empty() => all.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Null | Value::Array(_) => "-".to_owned(),
        other => cell(other),
    }
}

fn list(found: &Value) -> String {
    let vips = items(&found["VIPs"]);
    let mut rows =
        vec![["VIP", "Protocol", "Address", "Eligible", "Datapath"].map(str::to_owned).to_vec()];
    rows.extend(vips.iter().map(|vip| {
        let endpoints = format!("{}/{}", eligible(vip).count(), items(&vip["Endpoints"]).len());
        vec![
            cell(&vip["VIP"]),
            cell(&vip["Protocol"]),
            or_dash(&vip["Addresses"]),
            endpoints,
            or_dash(&vip["Datapath"]),
        ]
    }));
    let mut text = if vips.is_empty() {
        "No instance declares a virtual IP".to_owned()
    } else {
        output::columns(&rows)
    };
    for error in vips.iter().map(|vip| &vip["Error"]).filter(|error| !error.is_null()) {
        text += &format!("\n\nNot served: {}", cell(error));
    }
    status::add_diagnostics(&mut text, "Catalog", &found["Complaints"]);
    text
}

fn explain(vip: &Value) -> String {
    let here = match vip["Datapath"].as_str() {
        _ if !vip["Error"].is_null() => format!("Not served: {}", cell(&vip["Error"])),
        Some("kernel") => {
            format!("Served by the kernel; connections so far: {}", vip["Connections"])
        }
        Some("user") => format!("Served in user space; connections so far: {}", vip["Connections"]),
        _ => "Not served: this agent needs a sink \"vip\" with a datapath".to_owned(),
    };
    let mut rows =
        vec![["Endpoint", "Instance", "Weight", "Open", "State"].map(str::to_owned).to_vec()];
    for endpoint in items(&vip["Endpoints"]) {
        let instance = format!("{}@{}", cell(&endpoint["Service"]), cell(&endpoint["Node"]));
        let mut state = cell(&endpoint["State"]);
        match state.as_str() {
            "unhealthy" => state += &format!("; see `rutter why {instance}`"),
            _ if endpoint["IsLeftOut"] == true => {
                state += ", but left out because connections failed"
            }
            _ if endpoint["IsNear"] == true => state += ", preferred",
            _ => {}
        }
        rows.push(vec![
            cell(&endpoint["Address"]),
            instance,
            cell(&endpoint["Weight"]),
            cell(&endpoint["Open"]),
            state,
        ]);
    }
    let end = if eligible(vip).next().is_some() {
        ""
    } else {
        "\nNo endpoint is eligible, so new connections are refused"
    };
    let name = cell(&vip["VIP"]);
    let protocol = cell(&vip["Protocol"]);
    format!(
        "{name} ({protocol}) at {}\n{here}\n{}{end}",
        or_dash(&vip["Addresses"]),
        output::columns(&rows)
    )
}

/// Prints a line for each attempt, and returns whether all succeeded.
fn test(vips: &[Value]) -> bool {
    let mut is_well = true;
    for vip in vips {
        let port =
            vip["Port"].as_u64().and_then(|port| u16::try_from(port).ok()).unwrap_or_default();
        let own =
            items(&vip["Addresses"]).iter().filter_map(|ip| ip.as_str()?.parse::<IpAddr>().ok());
        let mut all: Vec<_> = own.map(|ip| ("VIP", SocketAddr::new(ip, port))).collect();
        // Without a datapath, the address may be that of a foreign host.
        if !vip["Error"].is_null() || !matches!(vip["Datapath"].as_str(), Some("kernel" | "user")) {
            output::print(&format!(
                "VIP {}: not served by this agent; see `rutter vip explain`",
                cell(&vip["VIP"])
            ));
            is_well = false;
            all = Vec::new();
        }
        all.extend(
            eligible(vip)
                .filter_map(|it| Some(("endpoint", it["Address"].as_str()?.parse().ok()?))),
        );
        for (kind, address) in all {
            let result = if vip["Protocol"] == "udp" { send(address) } else { connect(address) };
            is_well &= result.is_ok();
            output::print(&format!(
                "{kind} {address}: {}",
                result.unwrap_or_else(|why| format!("failed: {why}"))
            ));
        }
    }
    is_well
}

fn connect(address: SocketAddr) -> std::io::Result<String> {
    let began = Instant::now();
    let stream = TcpStream::connect_timeout(&address, CONNECT_LIMIT)?;
    let took = began.elapsed();
    stream.set_read_timeout(Some(REFUSAL_LIMIT))?;
    unless_refused(
        stream.peek(&mut [0]),
        format!("connected in {:.1} ms", took.as_secs_f64() * 1e3),
    )
}

/// Sends an empty datagram. Only a refusal is certain: a server need not respond.
fn send(address: SocketAddr) -> std::io::Result<String> {
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(REFUSAL_LIMIT))?;
    socket.send(&[])?;
    unless_refused(socket.recv(&mut [0]), "a datagram was not refused".to_owned())
}

fn unless_refused(read: std::io::Result<usize>, text: String) -> std::io::Result<String> {
    match read {
        Err(error) if error.kind() != std::io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(text),
    }
}
