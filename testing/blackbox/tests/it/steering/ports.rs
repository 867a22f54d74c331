//! Who owns a port at the real proxies, the operator's range, and ports that carry HTTP.

use super::{is_refused, rutter};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::http::{Http, read_response};
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use fakes::http::Reply;
use std::io::{BufReader, Write};
use std::net::{TcpListener, TcpStream};

fn with_haproxy(launch: Launch) -> Launch {
    let home = launch.dir().display().to_string();

    launch.hcl(&format!(r#"sink "haproxy" "edge" {{ groups = ["external"] config = "{home}/haproxy.cfg" run_dir = "{home}/run" }}"#))
}

fn with_tcp_proxy(launch: Launch) -> Launch {
    launch.hcl(r#"sink "vip" "tcp" { range = "127.1.0.0/16" service_ports = true }"#)
}

/// A program that responds with its name.
fn site(name: &'static str, port: u16) -> Result<fakes::http::Server> {
    let page = move |_: &_| Reply::of(200, "text/plain", name.to_owned());

    fakes::http::Server::start(([127, 0, 0, 1], port).into(), 1, Box::new(page))
}

fn leads_to(port: u16, name: &str) -> Result<()> {
    eventually(name, || {
        contains(&Http::new(([127, 0, 0, 1], port).into()).get("/")?.text(), &[name])
    })
}

fn shows(cli: &Cli, command: &[&str], text: &str) -> Result<()> {
    eventually(text, || contains(&cli.run(command)?.out, &[text]))
}

fn is_free(cli: &Cli, port: u16) -> Result<()> {
    eventually("a free port", || {
        rutter(cli, "converge")?;
        TcpListener::bind(("127.0.0.1", port))?;
        Ok(())
    })
}

fn yields_to_a_local_instance(launch: &Launch) -> Result<()> {
    let server = launch.start()?;
    let cli = server.cli();
    let _blog = site("blog", 8001)?;
    rutter(&cli, "services register -name=blog -port=8001 -service-port=8080")?;
    leads_to(8080, "blog")?;

    rutter(&cli, "services register -name=pay -port=8080")?;
    is_free(&cli, 8080)?;
    shows(&cli, &["why", "blog"], "port 8080 belongs to an instance of the service pay")?;

    rutter(
        &cli,
        &format!("services register -name=dns -port=8001 -service-port={}", server.dns.port()),
    )?;
    shows(&cli, &["why", "dns"], "belongs to this agent")?;

    rutter(&cli, "services deregister -id=pay")?;
    server.stop()?;
    let server = launch.start()?;
    let cli = server.cli();
    shows(&cli, &["why", "blog"], "a stopped instance of the service pay")?;
    is_free(&cli, 8080)
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_leaves_its_port_to_a_local_instance_also_across_a_restart() -> Result<()> {
    on_own_machine(&["haproxy"], || yields_to_a_local_instance(&with_haproxy(Launch::durable())))
}

#[test]
#[ignore = "full tier: root"]
fn the_tcp_proxy_leaves_its_port_to_a_local_instance_also_across_a_restart() -> Result<()> {
    on_own_machine(&[], || yields_to_a_local_instance(&with_tcp_proxy(Launch::durable())))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_label_gets_a_reserved_port_only_after_its_release() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let server = Launch::durable().start()?;
        let launch = with_haproxy(Launch::client_of(&server, "lb"));
        let proxy = launch.start()?;
        let cli = server.cli();
        let _blog = site("blog", 8001)?;

        rutter(&cli, "services port shop 10000")?;
        rutter(
            &cli,
            "services register -name=blog -port=8001 -tag=HAPROXY_GROUP=external -tag=HAPROXY_0_PORT=10000",
        )?;
        shows(&cli, &["status"], "port 10000 is reserved for the service shop")?;
        shows(&cli, &["why", "blog"], "port 10000 is reserved for the service shop")?;
        is_free(&proxy.cli(), 10000)?;

        rutter(&cli, "services port shop -release")?;
        leads_to(10000, "blog")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_kept_connection_to_an_http_port_outlives_its_instance_and_a_reload() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let launch = with_haproxy(Launch::dev());
        let server = launch.start()?;
        let cli = server.cli();
        let _sites = [site("old", 8001)?, site("new", 8002)?];
        rutter(
            &cli,
            "services register -name=web -id=old -port=8001 -service-port=10000 -protocol=http",
        )?;
        leads_to(10000, "old")?;

        let mut kept = BufReader::new(TcpStream::connect("127.0.0.1:10000")?);
        let mut request = || -> Result<String> {
            kept.get_mut().write_all(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")?;
            Ok(read_response(&mut kept)?.text())
        };
        ensure!(request()? == "old");

        // Without the flag, the port keeps its protocol.
        rutter(&cli, "services register -name=web -id=new -port=8002 -service-port=10000")?;
        rutter(&cli, "services deregister -id=old")?;
        eventually("the new instance", || contains(&request()?, &["new"]))?;

        // A further port needs a reload.
        rutter(&cli, "services register -name=other -port=8001 -service-port=10001")?;
        leads_to(10001, "old")?;
        ensure!(request()? == "new");
        Ok(())
    })
}

#[test]
fn a_reservation_needs_an_allowed_port_and_a_known_protocol() -> Result<()> {
    let server = Launch::dev().hcl("service_ports { min_port = 9000 max_port = 9001 }").start()?;
    let cli = server.cli();

    is_refused(&cli, "services register -name=web -port=80 -service-port=22", "from 9000 to 9001")?;
    is_refused(&cli, "services register -name=web -port=80 -protocol=http", "service-port")?;
    is_refused(&cli, "services port web 0 -protocol=udp", "use http")?;
    server.client().put("/v1/rutter/service-ports/web?protocol=udp", "")?.expect_status(400)?;

    rutter(&cli, "services register -name=db -port=9000")?;
    ensure!(rutter(&cli, "services port web 0")?.trim() == "9001");
    is_refused(&cli, "services port shop 0", "are in use")?;

    rutter(&cli, "services port web -protocol=http")?;
    contains(&rutter(&cli, "services port")?, &["9001  http\n"])?;

    rutter(&cli, "services port web -protocol=tcp")?;
    contains(&rutter(&cli, "services port")?, &["9001\n"])
}
