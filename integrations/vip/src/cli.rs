//! `rutter vip`: lists, explains and tests virtual IPs.

use api::{Datapath, EndpointState, VipEndpoint, VipList, VirtualIp};
use clap::{Args, Subcommand};
use client::failure::{CommandFailure, Outcome};
use client::flags::ClientFlags;
use client::output::{self, Format, escaped};
use client::status;
use client::{Query, Typed};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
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
    Explain(Selected),
    /// Connect from this machine to a virtual IP and to each of its endpoints; exits with 2 if one fails
    #[command(after_help = "Examples:\n  $ rutter vip test redis.marathon:6379")]
    Test(Selected),
}

#[derive(Args)]
struct Selected {
    /// A name or an address, with or without a port
    vip: String,
    #[command(flatten)]
    shown: Shown,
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
                let Typed { body, json } = get::<VipList>(&shown.client, "/v1/rutter/vips")?;
                shown.format.print(&json, || list(&body))?;

                body.diagnostics.is_empty() && body.vips.iter().all(|it| it.error.is_none())
            }
            Command::Explain(Selected { vip, shown }) => {
                let Typed { body, json } = find(&shown.client, &vip)?;
                shown
                    .format
                    .print(&json, || Vec::from_iter(body.iter().map(explain)).join("\n\n"))?;

                body.iter().all(|it| it.error.is_none() && eligible(it).next().is_some())
            }
            Command::Test(Selected { vip, shown }) => {
                test(&find(&shown.client, &vip)?.body, shown.format)?
            }
        };
        if is_well { Ok(()) } else { Err(CommandFailure::silent(2)) }
    }
}

/// The virtual IPs with this name or address.
fn find(client: &ClientFlags, vip: &str) -> Result<Typed<Vec<VirtualIp>>, CommandFailure> {
    match vip.trim_start_matches('/') {
        // An empty name selects nothing, and its JSON is the whole list.
        "" => Ok(Typed { body: Vec::new(), json: get::<VipList>(client, "/v1/rutter/vips")?.json }),
        vip => get(client, &client::path("/v1/rutter/vips/", vip)),
    }
}

fn get<T: DeserializeOwned>(client: &ClientFlags, path: &str) -> Result<Typed<T>, CommandFailure> {
    let client = client.client()?;

    client::run(async {
        let found = client.get_typed(path, &Query::new()).await;
        Ok(found.map_err(|why| format!("cannot read virtual IPs: {why}"))?)
    })
}

fn eligible(vip: &VirtualIp) -> impl Iterator<Item = &VipEndpoint> {
    vip.endpoints.iter().filter(|endpoint| endpoint.weight != 0)
}

fn addresses(vip: &VirtualIp) -> String {
    if vip.addresses.is_empty() {
        return "-".to_owned();
    }

    Vec::from_iter(vip.addresses.iter().map(IpAddr::to_string)).join(",")
}

fn list(found: &VipList) -> String {
    let vips = &found.vips;
    let mut rows =
        vec![["VIP", "Protocol", "Address", "Eligible", "Datapath"].map(str::to_owned).to_vec()];
    rows.extend(vips.iter().map(|vip| {
        let endpoints = format!("{}/{}", eligible(vip).count(), vip.endpoints.len());
        vec![
            vip.vip.clone(),
            vip.protocol.clone(),
            addresses(vip),
            endpoints,
            vip.datapath.as_ref().map_or("-", Datapath::as_str).to_owned(),
        ]
    }));
    let mut text = if vips.is_empty() {
        "No instance declares a virtual IP".to_owned()
    } else {
        output::columns(&rows)
    };
    for error in vips.iter().filter_map(|vip| vip.error.as_ref()) {
        text += &format!("\n\nNot served: {}", escaped(error));
    }
    status::add_diagnostics(&mut text, "Catalog", &found.diagnostics);
    text
}

fn explain(vip: &VirtualIp) -> String {
    let here = match (&vip.error, &vip.datapath) {
        (Some(error), _) => format!("Not served: {}", escaped(error)),
        (None, Some(Datapath::Kernel)) => {
            format!("Served by the kernel; connections so far: {}", vip.connections)
        }
        (None, Some(Datapath::User)) => {
            format!("Served in user space; connections so far: {}", vip.connections)
        }
        _ => "Not served: this agent needs a sink \"vip\" with a datapath".to_owned(),
    };
    let mut rows =
        vec![["Endpoint", "Instance", "Weight", "Open", "State"].map(str::to_owned).to_vec()];
    for endpoint in &vip.endpoints {
        let instance = format!("{}@{}", endpoint.service, endpoint.node);
        let mut state = endpoint.state.to_string();
        match endpoint.state {
            EndpointState::Unhealthy => state += &format!("; see `rutter why {instance}`"),
            _ if endpoint.is_left_out => state += ", but left out because connections failed",
            _ if endpoint.is_near => state += ", preferred",
            _ => {}
        }
        rows.push(vec![
            endpoint.address.to_string(),
            instance,
            endpoint.weight.to_string(),
            endpoint.open.to_string(),
            state,
        ]);
    }
    let end = if eligible(vip).next().is_some() {
        ""
    } else {
        "\nNo endpoint is eligible, so new connections are refused"
    };
    let name = escaped(&vip.vip);
    let protocol = escaped(&vip.protocol);
    format!("{name} ({protocol}) at {}\n{here}\n{}{end}", addresses(vip), output::columns(&rows))
}

/// Prints a line for each attempt, and returns whether all succeeded.
fn test(vips: &[VirtualIp], format: Format) -> Result<bool, CommandFailure> {
    let mut report = Report { format, results: Vec::new(), is_well: true };

    for vip in vips {
        let mut all =
            Vec::from_iter(vip.addresses.iter().map(|ip| ("VIP", SocketAddr::new(*ip, vip.port))));
        // Without a datapath, the address may be that of a foreign host.
        if vip.error.is_some() || !matches!(vip.datapath, Some(Datapath::Kernel | Datapath::User)) {
            report.add(
                "VIP",
                &vip.vip,
                false,
                "not served by this agent; see `rutter vip explain`",
            );
            all = Vec::new();
        }
        all.extend(eligible(vip).map(|it| ("endpoint", it.address)));
        for (kind, address) in all {
            let result = if vip.protocol == "udp" { send(address) } else { connect(address) };
            let has_passed = result.is_ok();
            let text = result.unwrap_or_else(|why| format!("failed: {why}"));
            report.add(kind, &address.to_string(), has_passed, &text);
        }
    }

    if format == Format::Json {
        output::print_json(&report.results.into(), "    ")?;
    }
    Ok(report.is_well)
}

/// The results of `test`. Text is printed at once, because each result may take seconds.
struct Report {
    format: Format,
    results: Vec<Value>,
    is_well: bool,
}

impl Report {
    fn add(&mut self, kind: &str, address: &str, has_passed: bool, text: &str) {
        self.is_well &= has_passed;

        match self.format {
            Format::Pretty => output::print(&format!("{kind} {}: {text}", escaped(address))),
            Format::Json => self.results.push(
                json!({ "Kind": kind, "Address": address, "Passed": has_passed, "Text": text }),
            ),
        }
    }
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
