//! Virtual IPs on both datapaths. Each test runs on a machine of its own, whose rules and routes it may change.

mod faults;
mod names;
mod service_ports;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, let_pass, until};
use serde_json::json;

const TOOLS: &[&str] = &["dig", "nft", "curl"];

/// How many clients connect at the same time.
const CLIENTS: usize = 5;

const NAME: &str = "web.consul.l4lb.thisdcos.directory";

/// A server that responds to each line, and to each datagram, with its own port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Endpoint(u16);

impl Endpoint {
    fn start(delay: Duration) -> Result<Endpoint> {
        let listener = TcpListener::bind("192.168.59.2:0")?;
        let udp = UdpSocket::bind(listener.local_addr()?)?;
        let port = listener.local_addr()?.port();
        let serve = move |mut stream: TcpStream| -> std::io::Result<()> {
            for line in BufReader::new(stream.try_clone()?).lines() {
                line?;
                let_pass(delay);
                stream.write_all(format!("{port}\n").as_bytes())?;
            }
            Ok(())
        };
        std::thread::spawn(move || {
            listener
                .incoming()
                .flatten()
                .for_each(|one| drop(std::thread::spawn(move || serve(one))));
        });
        std::thread::spawn(move || {
            while let Ok((_, from)) = udp.recv_from(&mut [0; 16]) {
                drop(udp.send_to(port.to_string().as_bytes(), from));
            }
        });
        Ok(Endpoint(port))
    }

    fn register(self, server: &Server, service: &str, label: &str) -> Result<()> {
        let meta = json!({ "VIP_0": label, "VIP_1": format!("udp://{label}") });
        let service =
            json!({ "ID": self.0.to_string(), "Service": service, "Port": self.0, "Meta": meta });
        server.client().register_on_node(&format!("n{}", self.0), "192.168.59.2", &service)
    }

    fn deregister(self, server: &Server) -> Result<()> {
        let row = json!({ "Node": format!("n{}", self.0) });
        server.client().deregister_from_catalog(&row)?;
        converge(server)
    }
}

/// A connection to a virtual IP.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(vip: SocketAddr) -> Result<Connection> {
        let stream = TcpStream::connect_timeout(&vip, SOON)?;
        stream.set_read_timeout(Some(SOON))?;
        Ok(Connection(BufReader::new(stream)))
    }

    fn endpoint(&mut self) -> Result<Endpoint> {
        self.0.get_mut().write_all(b"\n")?;
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(Endpoint(line.trim().parse()?))
    }
}

/// How many of these new connections each endpoint gets.
fn shares(vip: SocketAddr, count: usize) -> Result<BTreeMap<Endpoint, usize>> {
    let client = || (0..count / CLIENTS).map(|_| Connection::open(vip)?.endpoint()).collect();
    let clients: [Result<Vec<Endpoint>>; CLIENTS] = std::thread::scope(|scope| {
        [(); CLIENTS].map(|()| scope.spawn(client)).map(|one| one.join().expect("no panic"))
    });
    let mut shares = BTreeMap::new();
    for reached in clients {
        reached?.into_iter().for_each(|endpoint| *shares.entry(endpoint).or_default() += 1);
    }
    Ok(shares)
}

fn with_sink(launch: Launch, keys: &str) -> Launch {
    launch.hcl(&format!("sink \"vip\" \"l4lb\" {{ {keys} }}"))
}

fn on_path(datapath: &str) -> Launch {
    with_sink(Launch::dev(), &format!("datapath = {datapath:?}"))
}

fn converge(server: &Server) -> Result<()> {
    server.cli().output(&["converge"]).map(drop)
}

/// The virtual IP `web:80`, once this agent serves all that it knows.
fn resolve(server: &Server) -> Result<SocketAddr> {
    let ip: IpAddr = until("the name", SOON, || Ok(server.dig(NAME)?.data().concat().parse()?))?;
    converge(server)?;
    Ok(SocketAddr::new(ip, 80))
}

/// Starts and registers endpoints of `web:80`.
fn endpoints<const N: usize>(server: &Server) -> Result<[Endpoint; N]> {
    let mut all = [Endpoint(0); N];
    for one in &mut all {
        *one = Endpoint::start(Duration::ZERO)?;
        one.register(server, "web", "/web:80")?;
    }
    Ok(all)
}

#[test]
#[ignore = "full tier: other programs"]
fn equal_endpoints_get_equal_shares_and_a_slow_one_gets_few() -> Result<()> {
    on_own_machine(TOOLS, || {
        // With so many closed connections in TIME_WAIT, the kernel searches long for each free port.
        std::fs::write("/proc/sys/net/ipv4/tcp_max_tw_buckets", "1000")?;
        for datapath in ["kernel", "user"] {
            let server = on_path(datapath).start()?;
            let [first, second, _] = endpoints(&server)?;
            let vip = resolve(&server)?;
            let shares = shares(vip, 10_000)?;
            let (least, most) = shares.values().min().zip(shares.values().max()).context("none")?;
            ensure!(shares.len() == 3 && most * 10 < least * 11, "{datapath}: {shares:?}");
            let explained = server.cli().output(&["vip", "explain", "web.consul:80"])?;
            ensure!(explained.contains(datapath) && explained.contains(": 10000\n"), "{explained}");
            if datapath == "user" {
                let slow = Endpoint::start(Duration::from_millis(100))?;
                slow.register(&server, "web", "/web:80")?;
                [first, second].iter().try_for_each(|one| one.deregister(&server))?;
                let shares = self::shares(vip, 200)?;
                ensure!((1..30).contains(&shares[&slow]), "{shares:?}, slow is {slow:?}");
            }
            server.stop()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_serves_on_without_any_server_also_after_its_restart() -> Result<()> {
    on_own_machine(TOOLS, || {
        for keys in [r#"datapath = "kernel" on_exit = "remove""#, r#"range = "127.0.0.0/8""#] {
            let server = Launch::dev().start()?;
            let own = server.client().get_json("/v1/agent/self")?;
            let join = format!("-retry-join=127.0.0.1:{}", own["Member"]["Port"]);
            let launch = with_sink(Launch::client(), keys).args(&[&join, "-node=agent"]);
            let agent = launch.listen()?;
            let [endpoint] = endpoints(&server)?;
            let vip = resolve(&agent)?;
            server.kill()?;
            ensure!(Connection::open(vip)?.endpoint()? == endpoint);
            agent.stop()?;
            ensure!(Connection::open(vip).is_err(), "{keys}: it is served after the end");
            let agent = launch.listen()?;
            until(keys, SOON, || {
                ensure!(agent.dig(NAME)?.data() == [vip.ip().to_string()]);
                Connection::open(vip)?.endpoint()
            })?;
            agent.stop()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_address_stays_while_all_endpoints_are_gone_and_over_a_restart() -> Result<()> {
    on_own_machine(TOOLS, || {
        // A program of this machine with the same port must not get the connections.
        let _local = TcpListener::bind("0.0.0.0:80")?;
        let launch = with_sink(Launch::durable(), r#"range = "11.0.0.1-11.0.0.2""#);
        let server = launch.start()?;
        let [first] = endpoints(&server)?;
        let vip = resolve(&server)?;
        first.deregister(&server)?;
        ensure!(server.dig(NAME)?.status == "NXDOMAIN" && Connection::open(vip).is_err());
        server.kill()?;
        let server = launch.start()?;
        // In this range, each name tries the same address first.
        Endpoint::start(Duration::ZERO)?.register(&server, "other", "/other:80")?;
        let [second] = endpoints(&server)?;
        ensure!(resolve(&server)? == vip && Connection::open(vip)?.endpoint()? == second);
        Endpoint::start(Duration::ZERO)?.register(&server, "third", "/third:80")?;
        faults::wait_for_diagnostic(&server, &["range is full", "third.consul"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn when_one_of_three_is_gone_the_others_keep_their_connections_and_get_the_new_ones() -> Result<()>
{
    on_own_machine(TOOLS, || {
        for datapath in ["kernel", "user"] {
            let server = on_path(datapath).start()?;
            endpoints::<3>(&server)?;
            let vip = resolve(&server)?;
            let mut open = BTreeMap::new();
            until("a connection to each", SOON, || {
                let mut connection = Connection::open(vip)?;
                open.insert(connection.endpoint()?, connection);
                ensure!(open.len() == 3);
                Ok(())
            })?;
            let udp = UdpSocket::bind("0.0.0.0:0")?;
            udp.connect(vip)?;
            udp.set_read_timeout(Some(Duration::from_secs(1)))?;
            let of_flow = || {
                let mut port = [0; 16];
                let length = udp.send(b"?").and_then(|_| udp.recv(&mut port))?;
                Ok(Endpoint(std::str::from_utf8(&port[..length])?.parse()?))
            };
            let gone = until("a response by UDP", SOON, of_flow)?;
            gone.deregister(&server)?;
            let shares = shares(vip, 30)?;
            ensure!(!shares.contains_key(&gone), "{datapath}: {shares:?}");
            let mut cut = open.remove(&gone).context("no connection")?;
            until("the end of its flows", SOON, || {
                ensure!(cut.endpoint().is_err() && of_flow()? != gone, "{datapath}");
                Ok(())
            })?;
            for (endpoint, connection) in &mut open {
                ensure!(connection.endpoint()? == *endpoint, "{datapath}");
            }
            server.stop()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn draining_waits_for_the_connections_of_a_virtual_ip() -> Result<()> {
    on_own_machine(TOOLS, || {
        for datapath in ["kernel", "user"] {
            let server = on_path(datapath).start()?;
            endpoints::<2>(&server)?;
            let vip = resolve(&server)?;
            let cli = server.cli();
            let mut connection = Connection::open(vip)?;
            let drained = connection.endpoint()?;
            let subject = format!("web@n{}", drained.0);
            cli.output(&["drain", &subject])?;
            converge(&server)?;
            ensure!(!shares(vip, 10)?.contains_key(&drained) && connection.endpoint()? == drained);
            let uses = server.client().get_json(&format!("/v1/rutter/drain/{subject}"))?;
            let expected = format!("vip/l4lb has 1 connection to {}", drained.0);
            ensure!(uses["Uses"][0]["Text"] == expected, "{datapath}: {uses}");
            drop(connection);
            let waited = cli.run(&["drain", "-wait", &subject])?;
            ensure!(waited.code == 0, "{datapath}: {waited:?}");
            server.stop()?;
        }
        Ok(())
    })
}
