//! What an operator sets for a service: weights, its service port, and drains that outlive a registration.

mod ports;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::tools::run;
use fakes::http::Reply;

fn rutter(cli: &Cli, line: &str) -> Result<String> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;

    // A registration warns if no proxy runs, or if a drain withholds it.
    let only_warns = ran.err.lines().all(|line| line.starts_with("Warning: "));
    ensure!(ran.code == 0 && only_warns, "{line}: {ran:?}");
    Ok(ran.out)
}

fn is_refused(cli: &Cli, line: &str, cause: &str) -> Result<()> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;
    ensure!(ran.code != 0 && ran.err.contains(cause), "{line}: {ran:?}");
    Ok(())
}

#[test]
fn a_service_port_is_unique_and_outlives_a_restart() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let cli = server.cli();

    rutter(&cli, "services register -name=old -port=80 -tag=HAPROXY_0_PORT=22000")?;
    contains(
        &rutter(&cli, "services register -name=web -port=80 -service-port=0")?,
        &["Service port: 22001"],
    )?;
    is_refused(
        &cli,
        "services register -name=db -port=81 -service-port=22001",
        "belongs to the service web",
    )?;
    is_refused(&cli, "services port db 22000", "belongs to the service old")?;
    is_refused(&cli, "services port web 9000", "has the service port 22001")?;
    is_refused(&cli, "run -name=db -port=0 -service-port=9000 /no/such/program", "No such file")?;
    is_refused(&cli, "services port db", "no service port")?;
    is_refused(&cli, "services find db", "no healthy instance")?;

    rutter(&cli, "services deregister -id=web")?;
    server.kill()?;
    let server = launch.start()?;
    let cli = server.cli();
    ensure!(rutter(&cli, "services port db 0")?.trim() == "22002");
    ensure!(rutter(&cli, "services port web 0")?.trim() == "22001");

    rutter(&cli, "services port web -release")?;
    rutter(&cli, "services port shop 22001").map(drop)
}

#[test]
fn with_a_narrow_token_at_an_agent_weights_and_drains_outlive_the_instance() -> Result<()> {
    const TOKEN: &str = "0b0c0d0e-0000-4000-8000-000000000004";
    const REGISTER: &str = "services register -name=web -id=web-1 -port=80 -service-port=0";
    let acl = |tokens| {
        format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#)
    };

    let server =
        Launch::durable().args(&[acl(r#"initial_management = "root""#.to_owned())]).listen()?;
    let create = format!(
        "acl token create -token=root -service-identity=web -node-identity=a1:dc1 -secret={TOKEN}"
    );
    eventually("the token", || rutter(&server.cli(), &create))?;

    let flags =
        ["-node=a1", "-join", &server.gossip.to_string(), &acl(format!(r#"agent = "{TOKEN}""#))];
    let agent = Launch::client().args(&flags).listen()?;
    let cli = agent.cli().env("CONSUL_HTTP_TOKEN", TOKEN);
    eventually("the registration", || rutter(&cli, REGISTER))?;
    rutter(&cli, "services find web -wait=30s")?;

    is_refused(&cli, "weight db 5", "service:write")?;
    is_refused(&cli, "services port db 0", "service:write")?;
    is_refused(&cli, "weight web 0", "from 1 to 256")?;
    contains(&rutter(&cli, "weight web 5 -id=web-1")?, &["now: 1"])?;
    rutter(&cli, "drain web@a1 -force")?;

    rutter(&cli, "services deregister -id=web-1")?;
    rutter(&cli, REGISTER)?;
    let health = agent.client().get(&format!("/v1/health/service/web?token={TOKEN}"))?.text();
    contains(&health, &[r#""Passing":5"#, "_drain:web-1"])?;

    rutter(&cli, "services deregister -id=web-1")?;
    rutter(&cli, "drain web@a1 -undo")?;
    is_refused(&cli, "drain web@a1 -undo", "has no service or instance")?;
    rutter(&cli, REGISTER)?;
    rutter(&cli, "services find web -wait=30s").map(drop)
}

const CANARY: &str = "127.0.0.3";
const STABLE: &str = "127.0.0.4";
const SAMPLES: usize = 600;

/// The bounds are more than four standard deviations from a tenth.
fn has_a_tenth_of_canaries(way: &str, answers: &str) -> Result<()> {
    let canaries = answers.matches(CANARY).count();
    let others = answers.matches(STABLE).count();

    ensure!(
        canaries + others == SAMPLES && (25..=100).contains(&canaries),
        "{way}: {canaries} to {others}"
    );
    Ok(())
}

/// The crate `xds-client` tests the same weights in xDS.
#[test]
#[ignore = "full tier: other programs"]
fn weights_of_1_and_9_give_that_share_through_each_way_out() -> Result<()> {
    on_own_machine(&["haproxy", "dig"], || {
        let launch = Launch::dev();
        let home = launch.dir().display().to_string();
        let blocks = format!(
            r#"sink "haproxy" "edge" {{ groups = ["external"] config = "{home}/haproxy.cfg" run_dir = "{home}/run" }}
               sink "vip" "tcp" {{ range = "127.1.0.0/16" service_ports = true service_port_address = "127.0.0.6" explicit_ranges = ["127.0.0.7/32"] }}
               sink "template" "nginx" {{ source = "builtin:nginx-services" destination = "{home}/nginx.conf" }}"#
        );
        let server = launch.hcl(&blocks).start()?;
        let cli = server.cli();

        let mut programs = Vec::new();
        for (tag, address) in [("canary", CANARY), ("stable", STABLE)] {
            let page = move |_: &_| Reply::of(200, "text/plain", format!("{address}\n"));
            programs.push(fakes::http::Server::start(
                format!("{address}:8000").parse()?,
                1,
                Box::new(page),
            )?);

            let ways = "-service-port=10000 -meta=HAPROXY_0_BIND_ADDR=127.0.0.5 -meta=VIP_0=127.0.0.7:7000";
            rutter(
                &cli,
                &format!(
                    "services register -name=web -id={tag} -tag={tag} -address={address} -port=8000 {ways}"
                ),
            )?;
        }
        rutter(&cli, "converge")?;
        ensure!(server.dig("web.service.consul A")?.answer.len() == 2);

        rutter(&cli, "weight web 9")?;
        rutter(&cli, "weight web 1 -tag=canary")?;
        rutter(&cli, "converge")?;

        for (way, address) in [
            ("HAProxy", "127.0.0.5:10000"),
            ("the TCP proxy", "127.0.0.6:10000"),
            ("a virtual IP", "127.0.0.7:7000"),
        ] {
            let request = |_| Ok(Http::new(address.parse()?).get("/")?.text());
            has_a_tenth_of_canaries(way, &(0..SAMPLES).map(request).collect::<Result<String>>()?)?;
        }

        let port = server.dns.port().to_string();
        let dig =
            [&["dig", "@127.0.0.1", "-p", &port, "+short"][..], &["web.service.consul"; SAMPLES]]
                .concat();
        has_a_tenth_of_canaries("DNS", &run(&dig)?)?;
        contains(
            &server.dig("web.service.consul SRV")?.answer.join("\n"),
            &["1 1 8000 7f000003", "1 9 8000 7f000004"],
        )?;

        let nginx = std::fs::read_to_string(format!("{home}/nginx.conf"))?;
        contains(&nginx, &["127.0.0.3:8000 weight=1;", "127.0.0.4:8000 weight=9;"])
    })
}
