//! gRPC for Go, Python and Java, unchanged; and Envoy's own rules for its configuration.

use super::*;
use anyhow::Context;
use blackbox::binary::workspace;
use blackbox::cluster::three_on_loopback;
use blackbox::golang;
use blackbox::server::Process;
use blackbox::tools::{find, installed, printed, require};
use blackbox::wait::{SOON, until};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

/// A client that calls `xds:///web` all the time.
struct Caller {
    _process: Process,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Caller {
    fn both(go: &Path, bootstrap: &str) -> Result<Vec<Caller>> {
        let mut go = Command::new(go);
        let mut python = Command::new("python3");
        go.arg("call");
        python
            .arg(workspace().join("testing/clients/grpc/call.py"))
            .env("PYTHONPATH", installed("grpc"));
        let start = |mut command: Command| {
            command
                .arg("xds:///web")
                .env("GRPC_XDS_BOOTSTRAP_CONFIG", bootstrap)
                .env("no_proxy", "*")
                .env_remove("https_proxy")
                .env_remove("http_proxy");
            let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
            let input = process.take_stdin()?;
            let output = BufReader::new(process.take_stdout()?);
            Ok(Caller { _process: process, input, output })
        };
        [go, python].into_iter().map(start).collect()
    }

    /// How many calls each backend has answered since the last report, which waits for this many. None may have failed.
    fn report(&mut self, least: u32) -> Result<Value> {
        writeln!(self.input, "{least}")?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        let mut report: Value = serde_json::from_str(&line).context("the client has ended")?;
        assert_eq!(report["failures"], json!([]), "{report}");
        Ok(report["calls"].take())
    }

    fn comes_to(&mut self, backends: &[String]) -> Result<()> {
        eventually("the backends", || {
            let calls = self.report(100)?;
            let are_those = calls.as_object().is_some_and(|it| it.len() == backends.len())
                && backends.iter().all(|it| calls[it].is_number());
            ensure!(are_those, "{calls}");
            Ok(())
        })
    }
}

/// Starts a backend that responds with its name, and registers it.
fn backend(go: &Path, agent: &Server, name: &str, weight: u16) -> Result<Process> {
    let process = Launch::bare(&["serve", name]).program(go).spawn()?;
    let port: u16 = process.wait_for_output(&["\n"])?.trim().parse()?;
    let instance = json!({ "ID": name, "Name": "web", "Address": "127.0.0.1", "Port": port, "Weights": { "Passing": weight, "Warning": 1 } });
    let send = || {
        agent.client().send_with(
            "PUT",
            "/v1/agent/service/register",
            &[("X-Consul-Token", "root")],
            instance.to_string().as_bytes(),
        )
    };
    eventually("the registration", || send()?.expect_status(200)).map(|_| process)
}

#[test]
#[ignore = "full tier: other programs"]
fn twenty_instances_are_replaced_while_the_leader_is_killed_and_no_call_fails() -> Result<()> {
    let go = golang::program("xds")?;
    let [leader, second, _third] = three_on_loopback()?;
    let agent =
        Launch::client().args(&[XDS, "-node=a1", "-join", &second.gossip.to_string()]).start()?;
    let cli = Cli::of(agent.http);
    let names = Vec::from_iter((0..40).map(|it| format!("web-{it}")));
    let old =
        names[..20].iter().map(|name| backend(&go, &agent, name, 1)).collect::<Result<Vec<_>>>()?;
    let mut callers = Caller::both(
        &go,
        &cli.output(&["xds", "bootstrap", &format!("-address={}", agent.address_of("xds")?)])?,
    )?;
    callers.iter_mut().try_for_each(|it| it.comes_to(&names[..20]))?;
    let mut new = Vec::new();
    let mut leader = Some(leader);
    for (number, mut process) in old.into_iter().enumerate() {
        new.push(backend(&go, &agent, &names[20 + number], 1)?);
        leader.take_if(|_| number == 7).map(Server::kill).transpose()?;
        cli.output(&["drain", "-wait", &format!("{}@a1", names[number])])?;
        process.signal(nix::sys::signal::Signal::SIGTERM)?;
        process.wait_end(SOON)?;
        cli.output(&["services", "deregister", "-id", &names[number]])?;
        callers.iter_mut().try_for_each(|it| it.report(20).map(drop))?;
    }
    callers.iter_mut().try_for_each(|it| it.comes_to(&names[20..]))?;
    ensure!(agent.metric("rutter_xds_rejections_total")? == 0);
    // The clients keep what they have.
    agent.kill()?;
    callers.iter_mut().try_for_each(|it| it.comes_to(&names[20..]))
}

#[test]
#[ignore = "full tier: other programs"]
fn with_tls_and_acls_clients_obey_weights_and_envoys_rules_accept_all_that_it_gets() -> Result<()> {
    let go = golang::program("xds")?;
    let launch = Launch::dev();
    for words in [
        &["tls", "ca", "create"][..],
        &["tls", "cert", "create", "-server"],
        &["tls", "cert", "create", "-cli"],
    ] {
        let mut command = Cli::new().command(words);
        command.current_dir(launch.dir());
        printed(command)?;
    }
    let file = |name: &str| launch.dir().join(format!("{name}.pem")).display().to_string();
    let ca = file("consul-agent-ca");
    let own = file("dc1-server-consul-0");
    let key = file("dc1-server-consul-0-key");
    let tls = format!(
        "xds {{ port = 0 tls = true }} tls {{ https {{ ca_file = {ca:?} cert_file = {own:?} key_file = {key:?} verify_incoming = true }} }}"
    );
    let flags = [
        format!("-ca-file={ca}"),
        format!("-client-cert={}", file("dc1-cli-consul-0")),
        format!("-client-key={}", file("dc1-cli-consul-0-key")),
    ];
    let server = launch.clone().args(&[ACL, "-hcl", &tls]).listen()?;
    let _backends = [backend(&go, &server, "heavy", 9)?, backend(&go, &server, "light", 1)?];
    let v6 = json!({ "lan_ipv6": { "Address": "::1", "Port": 1 } });
    register(
        &server,
        "odd näme",
        1,
        json!({ "TaggedAddresses": v6, "Locality": { "Region": "r", "Zone": "a" } }),
    )?;
    let address = format!("-address={}", server.address_of("xds")?);
    let bootstrap = |format| {
        Cli::new().output(&[
            "xds",
            "bootstrap",
            format,
            &address,
            "-token=root",
            "-zone=a",
            &flags[0],
            &flags[1],
            &flags[2],
        ])
    };
    for mut caller in Caller::both(&go, &bootstrap("-format=grpc")?)? {
        caller.comes_to(&["heavy", "light"].map(str::to_owned))?;
        let calls = caller.report(1000)?;
        // Each call picks at random, so 9 to 1 is not exact.
        let ratio = calls["heavy"].as_f64().unwrap_or_default()
            / calls["light"].as_f64().unwrap_or(f64::NAN);
        ensure!((5.0..20.0).contains(&ratio), "{calls}");
    }
    let mut envoy = Command::new(&go);
    envoy.args(["envoy", &bootstrap("-format=envoy")?]);
    contains(&printed(envoy)?, &["odd näme 10.0.0.1:80\n", "web 127.0.0.1:"])?;
    ensure!(open(&server, "plain", &["web"]).is_err());
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn grpc_for_java_stops_with_the_last_instance_and_obeys_a_timeout() -> Result<()> {
    require(&["java", "javac"]);
    let go = golang::program("xds")?;
    let server = Launch::dev().args(&[XDS, "-node=n1"]).start()?;
    let cli = Cli::of(server.http);
    let _first = backend(&go, &server, "first", 1)?;

    let address = format!("-address={}", server.address_of("xds")?);
    let bootstrap =
        format!("-Dio.grpc.xds.bootstrapConfig={}", cli.output(&["xds", "bootstrap", &address])?);
    let java = Launch::bare(&["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", &bootstrap, "-cp"])
        .program(&find("java").context("it is present")?)
        .args(&[
            installed("grpc-java").join("lib/*"),
            workspace().join("testing/clients/grpc-java/Call.java"),
        ])
        .args(&["xds:///web"])
        .spawn()?;
    let last_result_is = |expected: &str| {
        until(expected, 3 * SOON, || {
            let output = java.output();
            let last = output.lines().rev().find_map(|line| line.strip_prefix("result: "));
            ensure!(last == Some(expected), "{output}");
            Ok(())
        })
    };
    last_result_is("first")?;

    // The backend keeps running, so only the client can end the calls.
    let drained = cli.run(&["drain", "-wait", "first@n1"])?;
    ensure!(drained.code == 0, "{drained:?}");
    last_result_is("UNAVAILABLE")?;

    let second = backend(&go, &server, "second", 1)?;
    last_result_is("second")?;

    let retries =
        json!({ "NumRetries": 2, "RetryOn": ["unavailable", "5xx"], "RequestTimeout": "300ms" });
    let route = json!({ "Match": { "HTTP": { "PathExact": "/test.Backend/Name" } }, "Destination": retries });
    put(&server, "config", &json!({ "Kind": "service-router", "Name": "web", "Routes": [route] }))?;
    cli.output(&["converge"])?;
    second.signal(nix::sys::signal::Signal::SIGSTOP)?;
    last_result_is("DEADLINE_EXCEEDED")?;

    ensure!(server.metric("rutter_xds_rejections_total")? == 0);
    Ok(())
}
