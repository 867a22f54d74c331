//! Virtual IPs: user space next to HAProxy, the kernel next to a direct connection, and changes.
//!
//! Clients and endpoints are threads of this process. The kernel's part runs in a network namespace
//! of its own, which needs root, or `unshare -Ur`.

mod changes;
pub mod namespace;
mod traffic;

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::contest::{Contest, Side};
use crate::entrants::{self, Entrant};
use crate::http::Connection;
use crate::measure::CpuClock;
use crate::peers;
use crate::process::{Server, found_in_sbin, free_port, private_directory};
use traffic::Endpoint;

/// The address of the bridge in the kernel's part, where the server and the endpoint listen.
const HUB: &str = "10.9.0.1";

/// Traffic to an address for this time. Returns how many units it completed.
type Load = fn(SocketAddr, Duration) -> Result<u64>;

/// Measures user space, and then the kernel.
pub fn run() -> Result<()> {
    user_space()?;
    // A namespace belongs to one thread, and to the threads and processes that it starts.
    std::thread::spawn(kernel).join().expect("the kernel's part panicked")
}

fn user_space() -> Result<()> {
    let endpoint = Endpoint::start("127.0.0.1")?;
    let rutters = entrants::rutters(|| {
        let front = SocketAddr::from(([127, 9, 0, 1], free_port()?));
        Ok((serve(r#"datapath = "user" range = "127.0.0.0/8""#, front, &endpoint)?, front))
    })?;
    let haproxies =
        entrants::peers("haproxy", peers::HAPROXY, |settings| haproxy(&endpoint, settings))?;

    println!("  user space, one thread; limit: CPU × 1.1");
    for (unit, load) in traffic::LOADS {
        let side = |(server, front): &(Server, SocketAddr)| {
            let front = *front;
            Ok(Side::new(server.cpu_clock()?, move |length| load(front, length)))
        };
        Contest::new(unit).with_rutters(&rutters, side)?.with_peers(&haproxies, side)?.run()?;
    }
    Ok(())
}

fn kernel() -> Result<()> {
    if let Err(error) = namespace::leave() {
        println!("  kernel: not measured without a network namespace ({error}); use `unshare -Ur`");
        return Ok(());
    }
    ip("link set lo up")?;
    ip("link add name bridge0 up type bridge")?;
    ip(&format!("address add {HUB}/16 dev bridge0"))?;
    // Both sides reuse ports in TIME_WAIT, as Linux does by default only for 127.0.0.0/8.
    std::fs::write("/proc/sys/net/ipv4/tcp_tw_reuse", "1").context("set tcp_tw_reuse")?;
    let endpoint = Endpoint::start(HUB)?;
    let front = SocketAddr::from(([11, 9, 0, 1], 80));
    let server = serve(r#"datapath = "kernel""#, front, &endpoint)?;
    println!("  kernel; limits: rate × 0.97 for MB, × 0.85 for connections");
    println!("  direct connections are in the same namespace, so conntrack follows them too");

    // The kernel forwards in the time of our own threads, and no process of rutter takes part. So the control is the same
    // virtual IP once more.
    let fronts =
        ["virtual IP", "the same again"].map(|name| Entrant { name: name.into(), process: front });
    for (unit, load) in traffic::LOADS {
        let side = |address: SocketAddr| {
            let own_clock = CpuClock::Processes(vec![std::process::id()]);
            Side::new(own_clock, move |length| load(address, length))
        };
        Contest::new(unit)
            .with_rutters(&fronts, |front| Ok(side(*front)))?
            .with_peer("direct", side(endpoint.address))?
            .run()?;
    }

    drop(server);
    changes::run(&endpoint)
}

/// The argument for a sink with these keys. The labels of this benchmark name their addresses.
fn sink(keys: &str) -> String {
    format!(r#"-hcl=sink "vip" "l4lb" {{ {keys} explicit_ranges = ["0.0.0.0/0"] }}"#)
}

/// A server whose sink has these keys, and leads `front` to `endpoint`.
fn serve(keys: &str, front: SocketAddr, endpoint: &Endpoint) -> Result<Server> {
    let server = Server::rutter_with(|_| Ok(vec![sink(keys)]))?;
    let body = registration(front, 0, endpoint.address);
    Connection::open(server.http_port)?.put("/v1/catalog/register", body.as_bytes())?;
    server.wait(|_| traffic::exchange(front).map(|()| true))?;
    Ok(server)
}

/// The registration of one instance of the service behind `front`.
fn registration(front: SocketAddr, slot: u64, endpoint: SocketAddr) -> String {
    let name = format!("app-{}", front.ip()).replace('.', "-");
    let ip = endpoint.ip();
    let port = endpoint.port();
    format!(
        r#"{{"Node":"n{slot}","Address":"{ip}","Service":{{"ID":"{name}-{slot}","Service":"{name}","Address":"{ip}","Port":{port},"Meta":{{"VIP_0":"{front}"}}}}}}"#
    )
}

/// HAProxy in front of `endpoint`, and its address.
fn haproxy(endpoint: &Endpoint, settings: peers::Haproxy) -> Result<(Server, SocketAddr)> {
    let directory = private_directory()?;
    let front = SocketAddr::from(([127, 9, 0, 2], free_port()?));
    let text = include_str!("../peers/haproxy-tcp.cfg")
        .replace("{global}", settings.global)
        .replace("{defaults}", settings.defaults)
        .replace("{front}", &front.to_string())
        .replace("{endpoint}", &endpoint.address.to_string());
    let file = directory.path().join("haproxy.cfg");
    std::fs::write(&file, text).context("write haproxy.cfg")?;
    let mut command = Command::new(found_in_sbin("haproxy"));
    let server = Server::run(command.arg("-db").arg("-f").arg(file), directory, 0, 0)?;
    server.wait(|_| traffic::exchange(front).map(|()| true))?;
    Ok((server, front))
}

fn ip(arguments: &str) -> Result<()> {
    let status = Command::new(found_in_sbin("ip")).args(arguments.split(' ')).status();
    ensure!(status.context("run ip")?.success(), "`ip {arguments}` failed");
    Ok(())
}
