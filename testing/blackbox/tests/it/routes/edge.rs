//! A load balancer on a joined agent whose token may read only one service.

use super::api::play;
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::edge::{self, CONFIG, Haproxy};
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::invited::Founder;
use blackbox::own_machine::on_own_machine;
use blackbox::traffic::Backend;
use std::net::{SocketAddr, TcpStream};

const TOKEN: &str = "0b0c0d0e-0000-4000-8000-000000000021";

const POLICY: &str = r#"service "web" { policy = "write" } node_prefix "" { policy = "read" }"#;

/// Registers an instance of the server's node.
fn register(founder: &Founder, backend: &Backend, flags: &str) -> Result<()> {
    let (name, port) = (&backend.name, backend.addr.port());

    let line = format!("services register -name={name} -address=127.0.0.1 -port={port} {flags}");
    founder.operator.output(&Vec::from_iter(line.split_whitespace())).map(drop)
}

fn answers(host: &str, path: &str, status: u16, text: &str) -> Result<()> {
    let mut client = Http::new(SocketAddr::from(([127, 0, 0, 1], 80))).host(host);
    let page = client.get(path)?.expect_status(status)?.text();

    ensure!(page.contains(text), "{host}{path}: {page}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_hidden_route_keeps_its_name_and_a_drain_waits_for_a_routes_connections() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let founder = Founder::init(&[])?;
        let invited = founder.invite_with_policy(POLICY)?;
        let secret = format!("-secret={TOKEN}");
        founder.operator.output(&["acl", "token", "create", "-policy-name=program", &secret])?;

        // The machine's own token may read all services.
        let haproxy = Haproxy::default();
        let keys =
            format!(r#"groups = ["external"] token = "{TOKEN}" run_dir = {:?}"#, haproxy.directory);
        let _agent = invited.with_hcl(&format!(r#"sink "haproxy" "edge" {{ {keys} }}"#)).start()?;

        let (web, vault) = (Backend::start("web")?, Backend::start("vault")?);
        register(
            &founder,
            &web,
            "-tag=blue -meta=HAPROXY_GROUP=external -meta=HAPROXY_0_VHOST=bank.example",
        )?;
        register(&founder, &vault, "")?;
        eventually("the label", || answers("bank.example", "/", 200, "web"))?;

        play(
            &founder.operator,
            "route set bank.example vault -force | 0 | leads to
             route set *.example web             | 0 | leads to
             route set shop.example web          | 0 | leads to
             route set shop.example/pay vault    | 0 | leads to
             route set :7000 web -tag=blue       | 0 | leads to",
        )?;
        edge::serves(SocketAddr::from(([127, 0, 0, 1], 7000)), "web")?;

        // Neither the label, nor the wildcard, nor the shorter path gets what belongs to the hidden service.
        answers("bank.example", "/", 503, "")?;
        answers("shop.example", "/pay", 503, "")?;
        answers("shop.example", "/", 200, "web")?;
        ensure!(!std::fs::read_to_string(CONFIG)?.contains("vault"));
        eventually("the report", || {
            play(&founder.operator, "why bank.example | 2 | may not read")
        })?;

        // The sink may not read the only allowed service, and must still take the domain for reserved.
        play(&founder.operator, "route allow vault.test vault | 0 | vault")?;
        let hosts = "-meta=HAPROXY_0_VHOST=pay.vault.test,free.test";
        register(&founder, &web, &format!("-tag=blue -meta=HAPROXY_GROUP=external {hosts}"))?;
        eventually("the new label", || answers("free.test", "/", 200, "web"))?;
        answers("pay.vault.test", "/", 503, "")?;

        play(&founder.operator, "route allow vault.test web | 0 | web")?;
        eventually("the allowed label", || answers("pay.vault.test", "/", 200, "web"))?;

        let connection = TcpStream::connect(("127.0.0.1", 7000))?;
        eventually("a connection at the instance", || {
            contains(&haproxy.command("show sess")?, &["fe=web_7000"])
        })?;

        let waited =
            founder.operator.run(&["drain", "web@s1", "-force", "-wait", "-timeout=2s"])?;
        ensure!(waited.code != 0, "{waited:?}");

        drop(connection);
        play(&founder.operator, "drain web@s1 -force -wait -timeout=2m | 0 | web")?;
        answers("shop.example", "/", 503, "")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_password_that_a_load_balancer_cannot_get_needs_force() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        // The invitation grants no group, so the machine gets neither keys nor passwords.
        let founder = Founder::init(&[])?;
        let haproxy = Haproxy::default();
        let keys = format!(r#"groups = ["external"] run_dir = {:?}"#, haproxy.directory);
        let invited = founder.invite_with_policy(POLICY)?;
        let _agent = invited.with_hcl(&format!(r#"sink "haproxy" "edge" {{ {keys} }}"#)).start()?;

        let web = Backend::start("web")?;
        register(&founder, &web, "")?;
        play(&founder.operator, "route set shop.example web | 0")?;
        eventually("the route", || answers("shop.example", "/", 200, "web"))?;

        let directory = tempfile::tempdir()?;
        let users = directory.path().join("users");
        std::fs::write(&users, super::sites::ANN)?;
        let set = format!("route set shop.example web -htpasswd={}", users.display());

        // The load balancer learns its grant with its first delivery.
        let refusal = "would answer 503 for shop.example; nothing changed. It is granted no group";
        eventually("the refusal", || {
            play(&founder.operator, &format!("{set} -dry-run | 1 | {refusal}"))
        })?;
        play(&founder.operator, &format!("{set} | 1 | {refusal}"))?;
        answers("shop.example", "/", 200, "web")?;

        play(&founder.operator, &format!("{set} -force | 0 | travel in plain text"))?;
        eventually("a closed site", || answers("shop.example", "/", 503, ""))
    })
}
