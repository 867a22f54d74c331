//! Restarts, foreign changes, missing permissions, and labels that cannot be served.

use super::*;
use blackbox::tools::run;

/// Allows the addresses that the labels of these tests name.
const EXPLICIT_RANGES: &str = r#"explicit_ranges = ["127.9.0.0/16"]"#;

/// Waits until `rutter sinks` has all these words.
pub fn wait_for_diagnostic(server: &Server, words: &[&str]) -> Result<()> {
    until(&format!("a diagnostic of {words:?}"), SOON, || {
        server.cli().run(&["sinks"])?.has_output(2, words)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_kernels_table_outlives_a_kill_and_is_repaired_after_a_flush() -> Result<()> {
    on_own_machine(TOOLS, || {
        let launch = with_sink(Launch::durable(), "");
        let server = launch.start()?;
        let [endpoint] = endpoints(&server)?;
        let vip = resolve(&server)?;
        let mut connection = Connection::open(vip)?;
        server.kill()?;
        ensure!(Connection::open(vip)?.endpoint()? == endpoint, "without the agent");
        let server = launch.listen()?;
        until("the takeover", SOON, || {
            Connection::open(vip).and_then(|mut new| new.endpoint()).expect("none is dropped");
            converge(&server)
        })?;
        ensure!(connection.endpoint()? == endpoint);
        ensure!(run(&["nft", "list", "ruleset"])?.contains("numgen inc mod 1"));
        run(&["nft", "flush", "ruleset"])?;
        wait_for_diagnostic(&server, &["kernel's table was changed"])?;
        ensure!(Connection::open(vip)?.endpoint()? == endpoint);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn without_permissions_only_loopback_addresses_are_served_and_the_cause_is_reported() -> Result<()>
{
    on_own_machine(TOOLS, || {
        let without =
            ["setpriv", "--bounding-set=-net_admin", "--inh-caps=-net_admin"].map(String::from);
        for (keys, cause) in [
            (r#"datapath = "kernel""#, "kernel datapath cannot be used"),
            ("", "address cannot be added"),
        ] {
            let keys = &format!("{keys} {EXPLICIT_RANGES}");
            let server = with_sink(Launch::dev().under(&without), keys).start()?;
            endpoints::<1>(&server)?;
            let endpoint = Endpoint::start(Duration::ZERO)?;
            endpoint.register(&server, "local", "127.9.0.1:80")?;
            wait_for_diagnostic(&server, &[cause, "CAP_NET_ADMIN", "127.0.0.0/8"])?;
            until(keys, SOON, || Connection::open("127.9.0.1:80".parse()?)?.endpoint())?;
            server.cli().run(&["vip", "test", NAME])?.has_output(2, &["not served"])?;
            server.stop()?;
        }
        let server =
            with_sink(Launch::dev().under(&without), r#"range = "127.0.0.0/8""#).start()?;
        let [endpoint] = endpoints(&server)?;
        ensure!(Connection::open(resolve(&server)?)?.endpoint()? == endpoint);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn bad_labels_ports_in_use_and_dead_endpoints_cost_only_themselves() -> Result<()> {
    on_own_machine(TOOLS, || {
        let keys = format!(r#"datapath = "user" {EXPLICIT_RANGES}"#);
        let server = with_sink(Launch::dev(), &keys).start()?;
        let [endpoint] = endpoints(&server)?;
        let taken = TcpListener::bind("127.9.0.1:81")?;
        let later = Endpoint::start(Duration::ZERO)?;
        later.register(&server, "later", "127.9.0.1:81")?;
        Endpoint(1).register(&server, "portless", "/redis")?;
        Endpoint(2).register(&server, "dead", "web:80")?;
        wait_for_diagnostic(
            &server,
            &["port cannot be opened", "127.9.0.1:81", "\"/redis\"", "VIP is shared"],
        )?;
        let vip = resolve(&server)?;
        ensure!(shares(vip, 200)?.keys().eq([&endpoint]), "clients notice no refusal");
        let cli = server.cli();
        let explained = cli.output(&["vip", "explain", &vip.to_string()])?;
        ensure!(explained.contains("left out because connections failed"), "{explained}");
        let tested = cli.run(&["vip", "test", "web.consul"])?;
        let lines = [format!("VIP {vip}: connected"), "endpoint 192.168.59.2:2: failed".to_owned()];
        ensure!(tested.code == 2 && lines.iter().all(|it| tested.out.contains(it)), "{tested:?}");
        cli.run(&["vip", "explain", "wep.consul"])?.has_error(1, &["did you mean"])?;
        let named =
            json!({ "Name": "db", "Address": "db.example", "Port": 1, "Meta": { "vip": "db:1" } });
        server.client().register_service(&named)?;
        wait_for_diagnostic(&server, &["instance has no address"])?;
        cli.run(&["why", "db.consul.l4lb.thisdcos.directory"])?.has_output(2, &["db on "])?;
        let address = taken.local_addr()?;
        drop(taken);
        ensure!(until("the freed port", SOON, || Connection::open(address)?.endpoint())? == later);
        Ok(())
    })
}
