//! One file gives a shop with `www`, an API, a private site and a gRPC service, with HTTPS at two load balancers.

use super::super::cluster::{Cluster, TOOLS, WAIT};
use super::super::sites::{ANN, BOB};
use super::{address, curl};
use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Process;
use blackbox::tools::installed;
use blackbox::traffic::Backend;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

const BALANCERS: [u8; 2] = [5, 6];

const SITES: &str = r#"
route "shop.example" {
  service = "web"  tag = "blue"  https = true  hsts = true
  aliases = ["www.shop.example", "late.shop.example"]
}
route "shop.example/api"    { service = "web"  tag = "api" }
route "shop.example/staff"  { service = "web"  tag = "admin"  htpasswd = "users" }
route "shop.example/lab"    { service = "web"  tag = "admin"  allow_from = ["192.0.2.0/24", "2001:db8::/32"] }
route "admin.shop.example"  { service = "web"  tag = "admin"  https = true  allow_from = ["10.0.0.0/24"]  htpasswd = "users" }
route "orders.shop.example" { service = "web"  tag = "orders"  https = true  protocol = "grpc" }
"#;

struct Shop {
    cluster: Cluster,
    root: PathBuf,
}

impl Shop {
    /// Requires these parts in the head and the body of the response, at both load balancers.
    fn answers(&self, url: &str, flags: &[&str], parts: &[&str]) -> Result<()> {
        let flags = [&["--no-fail", "--include", "--path-as-is"], flags].concat();

        BALANCERS.into_iter().try_for_each(|balancer| {
            let response = curl(balancer, &self.root, url, &flags)?;
            contains(&response, parts).with_context(|| format!("{url} {flags:?} at {balancer}"))
        })
    }

    fn file(&self, name: &str, text: &str) -> Result<String> {
        let path = self.cluster.job.home().join(name);
        std::fs::write(&path, text)?;

        Ok(path.display().to_string())
    }
}

/// Two gRPC servers, and a client that reaches them through the first load balancer.
struct Orders {
    _process: Process,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Orders {
    fn start(cluster: &Cluster, root: &Path) -> Result<Orders> {
        let mut python = Command::new("python3");
        python
            .arg(workspace().join("testing/clients/grpc/routed.py"))
            .env("PYTHONPATH", installed("grpc"));
        python
            .args([cluster.own_address, address(5)].map(|it| it.to_string()))
            .arg(root)
            .arg("orders.shop.example");

        let mut process = Process::spawn(python.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let input = process.take_stdin()?;
        let output = BufReader::new(process.take_stdout()?);
        let mut orders = Orders { _process: process, input, output };

        for (name, port) in orders.read()?.as_object().context("no ports")? {
            let place = format!("-address={} -port={port}", cluster.own_address);
            cluster
                .succeeds(&format!("services register -name=web -id={name} -tag=orders {place}"))?;
        }
        Ok(orders)
    }

    fn read(&mut self) -> Result<Value> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;

        serde_json::from_str(&line).context("the client of gRPC has ended")
    }

    /// Requires that the calls of one connection reach both servers, and that the first stream is still open.
    fn are_balanced(&mut self) -> Result<()> {
        self.input.write_all(b"\n")?;

        let report = self.read()?;
        ensure!(report == json!({ "names": ["one", "two"], "stream": "still open" }), "{report}");
        Ok(())
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn one_file_gives_a_shop_with_aliases_private_sites_and_grpc() -> Result<()> {
    installed("grpc");

    on_own_machine(&[TOOLS, &["curl"]].concat(), || {
        let mut cluster = Cluster::start()?;
        BALANCERS.into_iter().try_for_each(|number| cluster.add_balancer(number))?;
        let pebble = cluster.with_ca(86_400)?;
        pebble.point("late.shop.example", cluster.own_address)?;

        let _programs = ["blue", "green", "api", "admin"]
            .into_iter()
            .map(|tag| cluster.deploy(tag))
            .collect::<Result<Vec<Backend>>>()?;
        let mut orders = Orders::start(&cluster, &pebble.root())?;
        let mut shop = Shop { cluster, root: pebble.root() };

        shop.file("users", ANN)?;
        let applied = shop
            .cluster
            .outcome(&format!("route apply {} {WAIT}", shop.file("sites.hcl", SITES)?))?;
        contains(&applied, &["status: 0", "the alias late.shop.example has no certificate yet"])?;
        eventually("both servers of gRPC", || orders.are_balanced())?;

        // The job may read the routes of other teams, and must still be able to apply its own export.
        shop.cluster.operate("route set other.example other")?;
        let exported =
            shop.file("exported.hcl", &shop.cluster.job.rutter(&["route", "export"])?)?;
        contains(
            &shop.cluster.outcome(&format!("route apply {exported} -prune"))?,
            &["Nothing changed"],
        )?;

        aliases_are_the_same_site(&shop)?;
        no_spelling_gets_past_a_protection(&shop)?;
        a_pause_shows_the_page(&shop)?;
        passwords_change_and_are_not_guessed(&shop)?;
        orders.are_balanced()?;

        // An operator may have to move the traffic while the servers are down.
        shop.cluster.server.kill();
        maintenance_fails_only_the_health_check(&shop)
    })
}

fn aliases_are_the_same_site(shop: &Shop) -> Result<()> {
    let hsts = "strict-transport-security: max-age=31536000";
    shop.answers("https://shop.example/", &[], &["blue", hsts])?;
    shop.answers("https://www.shop.example/api/x", &[], &["\napi", hsts])?;

    shop.cluster.succeeds(&format!("route set shop.example web -tag=green {WAIT}"))?;
    shop.answers("https://www.shop.example/", &[], &["green"])?;

    shop.cluster.succeeds(&format!("route set shop.example web -redirect-aliases {WAIT}"))?;
    let redirect = [" 308", "location: https://shop.example/api/x?q=%25\r"];
    for url in ["https://www.shop.example/api/x?q=%25", "http://late.shop.example/api/x?q=%25"] {
        shop.answers(url, &[], &redirect)?;
    }
    shop.cluster.succeeds(&format!("route set shop.example web -redirect-aliases=false {WAIT}"))
}

fn no_spelling_gets_past_a_protection(shop: &Shop) -> Result<()> {
    for path in
        ["staff", "STAFF/x", "/staff", "%73taff", "api/../staff", "staff;a=b/", "x\\..\\staff"]
    {
        for host in ["shop.example", "www.shop.example"] {
            shop.answers(&format!("https://{host}/{path}"), &[], &[" 401"])?;
        }
    }
    for host in
        ["Host: ADMIN.shop.example", "Host: admin.shop.example.", "Host: admin.shop.example:443"]
    {
        shop.answers("https://shop.example/", &["--http1.1", "--header", host], &[" 401"])?;
    }

    shop.answers("http://admin.shop.example/", &[], &[" 308"])?;
    shop.answers("https://admin.shop.example/", &["--user", "ann:secret"], &[" 200", "admin"])?;
    shop.answers(
        "https://shop.example/lab",
        &["--header", "X-Forwarded-For: 192.0.2.1"],
        &[" 403"],
    )?;

    // The job may read the routes, but its machine gets no hash.
    let found =
        Command::new("grep").args(["-rlF", &ANN[4..]]).arg(shop.cluster.job.dir()).output()?;
    ensure!(found.status.code() == Some(1), "{found:?}");
    Ok(())
}

fn a_pause_shows_the_page(shop: &Shop) -> Result<()> {
    let text = "<h1>Zurück um 5 \"%[src]\" ${HOME} # \\</h1>\n".repeat(660);
    let page = shop.file("sorry.html", &text)?;

    shop.cluster.succeeds(&format!("route pause shop.example -page={page} {WAIT}"))?;
    for url in ["https://shop.example/", "https://www.shop.example/api"] {
        shop.answers(url, &[], &[" 503", "text/html; charset=utf-8", &text])?;
    }
    shop.answers("https://shop.example/staff", &[], &[" 401"])?;
    contains(&shop.cluster.outcome("why shop.example/api")?, &["the route is paused"])?;

    shop.cluster.succeeds(&format!("route pause shop.example -undo {WAIT}"))?;
    shop.answers("https://shop.example/", &[], &[" 200", "green"])?;

    shop.cluster.succeeds("services deregister -id=web-api")?;
    eventually("the page", || shop.answers("https://shop.example/api", &[], &[" 503", &text]))
}

fn passwords_change_and_are_not_guessed(shop: &Shop) -> Result<()> {
    const ADMIN: &str = "https://admin.shop.example/";
    let users = shop.file("users", BOB)?;

    shop.cluster.succeeds(&format!("route set admin.shop.example web -htpasswd={users} {WAIT}"))?;
    shop.answers(ADMIN, &["--user", "bob:other"], &[" 200"])?;
    shop.answers(ADMIN, &["--user", "ann:secret"], &[" 401"])?;

    shop.answers(&format!("{ADMIN}[1-25]"), &["--user", "bob:guess"], &[" 401", " 429"])?;
    shop.answers(ADMIN, &["--user", "bob:other"], &[" 429"])?;
    shop.answers("https://shop.example/staff", &["--user", "ann:secret"], &[" 200"])
}

fn maintenance_fails_only_the_health_check(shop: &Shop) -> Result<()> {
    const HEALTH: &str = "http://any.example/_haproxy_health_check";
    shop.answers(HEALTH, &[], &[" 200"])?;

    for (flag, status) in [("-enable", " 503"), ("-disable", " 200")] {
        shop.cluster.balancers.iter().try_for_each(|it| it.rutter(&["maint", flag]).map(drop))?;

        eventually("the health check", || shop.answers(HEALTH, &[], &[status]))?;
        shop.answers("https://shop.example/", &[], &[" 200"])?;
    }
    Ok(())
}
