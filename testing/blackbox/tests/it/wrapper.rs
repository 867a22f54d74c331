//! `rutter run`, and the commands with which scripts find what it has registered.

mod bare;
mod crowd;
mod foreign_proxies;
mod ports;
mod trouble;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::dev_agent;
use blackbox::expect::{contains, equals};
use blackbox::invited::Founder;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process, Server, is_running};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

/// The end of a script that reacts to signals until it is ended.
const IDLE: &str = "while :; do sleep 0.05; done";

/// Runs a script as the service `web`.
fn wrapper(server: &Server, flags: &[&str], script: &str) -> Launch {
    let launch = Launch::bare(&["run", "-name=web"]).args(flags).args(&["--", "sh", "-c", script]);

    launch.env("CONSUL_HTTP_ADDR", server.http.to_string())
}

/// The rest of the first line that a program prints with this start.
fn printed(process: &Process, start: &str) -> Result<String> {
    eventually("the program's line", || {
        let output = process.output();
        let rest = output.lines().find_map(|line| line.strip_prefix(start));

        rest.map(str::to_owned).with_context(|| format!("no line begins with {start:?}:\n{output}"))
    })
}

fn has_no_instance(server: &Server) -> Result<()> {
    equals(server.client().get_json("/v1/catalog/service/web?token=root")?, json!([]))
}

#[test]
fn a_program_is_served_from_its_first_check_and_drained_before_its_signal() -> Result<()> {
    const TOKEN: &str = "0b0c0d0e-0000-4000-8000-000000000003";
    let acl =
        r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
    let server = Launch::dev().hcl(acl).listen()?;
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", TOKEN);
    eventually("the token", || {
        cli.output(&[
            "acl",
            "token",
            "create",
            "-token=root",
            "-service-identity=web",
            "-secret",
            TOKEN,
        ])
    })?;

    let refused = cli.run(&["run", "-name=db", "--", "echo", "ran"])?;
    ensure!(
        refused.code == 1 && refused.out.is_empty() && refused.err.contains("403"),
        "{refused:?}"
    );

    let anonymous = server.cli().run(&["run", "-name=web", "--", "echo", "ran"])?;
    ensure!(anonymous.code == 1 && anonymous.out.is_empty(), "{anonymous:?}");
    contains(&anonymous.err, &[r#"'service:write' on "web""#, "-service-identity=web"])?;

    // No other test uses this address, so the port stays free until this test listens in place of the program.
    let script = format!(
        "trap '/proc/$PPID/exe why web; exit 7' TERM; trap 'echo reloaded' HUP; echo at $HOST:$PORT; {IDLE}"
    );
    let launch = wrapper(&server, &["-port=0", "-address=127.68.0.1"], &script)
        .env("CONSUL_HTTP_TOKEN", TOKEN);
    let mut process = launch.spawn()?;
    let address = printed(&process, "at ")?;
    process.wait_for_output(&[&format!("rutter run: starting web on {address}")])?;
    ensure!(cli.run(&["services", "find", "web"])?.code == 2);

    let _listener = TcpListener::bind(&address)?;
    ensure!(cli.run(&["services", "find", "web", "-wait=30s"])?.out.trim() == address);

    process.signal(Signal::SIGHUP)?;
    process.wait_for_output(&["reloaded"])?;

    process.signal(Signal::SIGTERM)?;
    ensure!(process.wait_end(LIMIT)?.code() == Some(7));
    process.wait_for_output(&["_drain:web-"])?;
    has_no_instance(&server)
}

#[test]
fn streams_and_statuses_pass_through_and_no_failure_leaves_an_instance() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let ran =
        cli.run_with(&["run", "-name=web", "--", "sh", "-c", "cat; echo $HOST >&2"], "input")?;
    ensure!(ran.code == 0 && ran.out == "input" && ran.err == "127.0.0.1\n", "{ran:?}");

    let used = format!("-port={}", server.http.port());
    let cases: [(&[&str], i32, &str); 9] = [
        (&["sh", "-c", "exit 3"], 3, ""),
        (&["sh", "-c", "kill -KILL $$"], 137, "rutter run: the program was killed by SIGKILL"),
        (&["sh", "-c", "kill -40 $$"], 168, "killed by signal 40"),
        (&["-stop-signal=QIUT", "true"], 1, "name or number of a signal"),
        (&["/no/such/program"], 127, "No such file"),
        (&["/dev/null"], 126, "Permission denied"),
        (&[&used, "true"], 1, "is in use"),
        (&["-check-http=/health", "true"], 1, "needs -port"),
        (&["-port=0", "-check-http=health", "true"], 1, "must begin with"),
    ];
    for (words, code, error) in cases {
        let ran = cli.run(&[&["run", "-name=web"], words].concat())?;
        ensure!(ran.code == code && ran.err.contains(error), "{words:?}: {ran:?}");
        has_no_instance(&server)?;
    }
    Ok(())
}

#[test]
fn the_wrapper_warns_of_what_will_get_no_traffic() -> Result<()> {
    let server = Launch::dev().args(&["-node=n1"]).start()?;
    let cli = server.cli();
    cli.output(&["services", "register", "-name=web", "-id=one"])?;
    ensure!(cli.run(&["drain", "one@n1"])?.code == 0);

    for (flags, warning) in [
        ("-id=one", "an earlier drain withholds one"),
        ("-address=127.0.0.1:80", "no client can use the address"),
        ("-port=0 -service-port=10000", "no proxy serves the service port 10000"),
        ("-port=0 -service-port=10000 -check-http=/", "add -protocol=http"),
    ] {
        let line = format!("run -name=web {flags} true");
        let ran = cli.run(&Vec::from_iter(line.split(' ')))?;
        ensure!(ran.code == 0 && ran.err.contains(warning), "{flags}: {ran:?}");
    }
    Ok(())
}

#[test]
fn a_signal_that_was_passed_on_is_not_reported() -> Result<()> {
    let (_server, cli) = dev_agent()?;

    let ran = cli.run(&["run", "-name=web", "--", "sh", "-c", "kill $PPID; exec sleep 60"])?;
    ensure!(ran.code == 143 && !ran.err.contains("killed by"), "{ran:?}");
    Ok(())
}

#[test]
fn a_lost_instance_is_registered_again_and_a_killed_wrapper_takes_it_along() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let process = wrapper(&server, &["-id=one"], &format!("echo pid $$; {IDLE}")).spawn()?;
    let program = printed(&process, "pid ")?;

    cli.output(&["services", "deregister", "-id=one"])?;
    cli.output(&["services", "find", "web", "-wait=30s"])?;

    nix::sys::signal::kill(
        nix::unistd::Pid::from_raw(process.pid().cast_signed()),
        Signal::SIGKILL,
    )?;
    eventually("the end", || {
        ensure!(!is_running(&program));
        ensure!(server.client().get_json("/v1/health/service/web?passing")? == json!([]));
        Ok(())
    })
}

#[test]
fn a_registration_takes_the_flags_for_checks_and_data_is_printed_as_json() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let port = server.http.port().to_string();
    cli.output(&[
        "services",
        "register",
        "-name=web",
        "-port",
        &port,
        "-check-http=/v1/status/leader",
    ])?;
    cli.output(&["kv", "put", "a/b", "c"])?;
    cli.output(&["intention", "create", "web", "db"])?;

    for (command, pointer, expected) in [
        ("services find web -wait=30s", "/0/Port", json!(server.http.port())),
        ("kv get a/b", "/0/Value", json!("Yw==")),
        ("kv get -keys", "", json!(["a/"])),
        ("kv get -recurse none", "", json!([])),
        ("intention list", "/0/SourceName", json!("web")),
        ("intention get web db", "/Action", json!("allow")),
        ("intention match db", "/0/SourceName", json!("web")),
        ("config list -kind=service-defaults", "", json!([])),
        ("operator usage instances", "/dc1/Nodes", json!(1)),
        ("converge", "/Missing", json!([])),
        ("flapping", "", json!([])),
        ("maint", "", json!([])),
    ] {
        let words = Vec::from_iter(command.split(' ').chain(["-format=json"]));
        let output: Value = serde_json::from_str(&cli.output(&words)?)?;
        ensure!(output.pointer(pointer) == Some(&expected), "{command}: {output}");
    }

    contains(&server.client().get("/v1/agent/checks")?.text(), &["/v1/status/leader: 200 OK"])
}

#[test]
#[ignore = "full tier: root"]
fn as_process_1_the_wrapper_collects_orphans_and_obeys_sigterm() -> Result<()> {
    on_own_machine(&["unshare"], || {
        let server = Launch::dev().start()?;
        let script = format!(
            "orphan=$(sleep 0.1 > /dev/null & echo $!); while kill -0 $orphan; do sleep 0.05; done; \
             trap 'exit 9' TERM; kill $PPID; echo parent $PPID; {IDLE}"
        );

        let container = ["unshare", "--pid", "--fork", "--kill-child"].map(str::to_owned);
        let (status, output) = wrapper(&server, &[], &script).under(&container).run()?;
        ensure!(status.code() == Some(9) && output.contains("parent 1\n"), "{status} {output}");
        has_no_instance(&server)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn three_instances_are_replaced_behind_haproxy_and_no_request_fails() -> Result<()> {
    on_own_machine(&["haproxy", "python3", "curl"], || {
        let launch = Launch::dev();
        let directory = launch.dir().display().to_string();
        let sink = format!(
            r#"sink "haproxy" "edge" {{ groups = ["external"] config = "{directory}/haproxy.cfg" run_dir = "{directory}/run" }}"#
        );
        let server = launch.hcl(&sink).start()?;

        let start = |tag: &str| {
            let flags = [
                "-port=0",
                "-check-http=/",
                "-tag",
                tag,
                "-meta=HAPROXY_GROUP=external",
                "-meta=HAPROXY_0_PORT=10000",
            ];
            let process = wrapper(
                &server,
                &flags,
                "exec python3 -m http.server --bind $HOST $PORT 2> /dev/null",
            )
            .spawn()?;
            server.cli().output(&["services", "find", "web", "-wait", "-tag", tag])?;
            anyhow::Ok(process)
        };
        let ten_requests = || {
            let curl = Command::new("curl")
                .args(["-sSf", "--fail-early", "http://127.0.0.1:10000/?[1-10]"])
                .output()?;
            ensure!(curl.status.success(), "{}", String::from_utf8_lossy(&curl.stderr));
            Ok(())
        };

        let mut instances = [start("a")?, start("b")?, start("c")?];
        eventually("HAProxy", ten_requests)?;

        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let load = scope.spawn(|| {
                while !is_done.load(SeqCst) {
                    ten_requests()?;
                }
                Ok(())
            });

            let replaced =
                instances.iter_mut().zip(["d", "e", "f"]).try_for_each(|(instance, tag)| {
                    instance.signal(Signal::SIGTERM)?;
                    instance.wait_end(LIMIT)?;
                    *instance = start(tag)?;
                    Ok(())
                });

            is_done.store(true, SeqCst);
            replaced.and(load.join().expect("the load does not panic"))
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_programs_of_the_guide_in_go_and_spring_are_found() -> Result<()> {
    blackbox::tools::require(&["java", "javac"]);
    let root = blackbox::binary::workspace();
    let guide = std::fs::read_to_string(root.join("docs/manual/applications.md"))?;
    contains(&guide, &[&std::fs::read_to_string(root.join("testing/clients/go/stock/main.go"))?])?;

    let stock = blackbox::golang::program("stock")?;
    let orders = format!(
        "-XX:TieredStopAtLevel=1 -cp {} {}",
        blackbox::tools::installed("java").join("lib/*").display(),
        root.join("testing/clients/java/Orders.java").display()
    );
    let (server, cli) = dev_agent()?;

    for name in ["stock", "orders"] {
        let start = format!("    rutter run -name={name} ");
        let line = guide.lines().find(|line| line.starts_with(&start)).unwrap_or_default();
        let line =
            line.replace("./stock", &stock.to_string_lossy()).replace("-jar orders.jar", &orders);
        let words =
            Vec::from_iter(line.split_whitespace().skip(1).map(|word| word.trim_matches('\'')));

        let process =
            Launch::bare(&words).env("CONSUL_HTTP_ADDR", server.http.to_string()).spawn()?;
        let address = eventually(name, || cli.output(&["services", "find", name, "-wait=10s"]));
        let address = address.map_err(|error| error.context(process.output()))?;

        let page = blackbox::http::Http::new(address.trim().parse()?).get("/")?.text();
        contains(&page, &[&format!("Hello from {name}")])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_client_of_the_guide_calls_a_service_with_py_consul() -> Result<()> {
    blackbox::tools::require(&["python3"]);
    let packages = blackbox::tools::installed("python");
    let guide = blackbox::binary::workspace().join("docs/manual/applications.md");
    let guide = std::fs::read_to_string(guide)?;
    let client = guide.split("```python\n").nth(1).and_then(|rest| rest.split("```").next());
    let client = client.context("the guide has no block of Python")?;

    let founder = Founder::init(&[])?;
    let invited = founder.invite(&["-service=web"])?;
    let agent = invited.start()?;
    let token = invited.services_token()?;

    let script = r#"echo hello > index.html; exec python3 -m http.server --bind "$HOST" "$PORT""#;
    let web = wrapper(&agent, &["-port=0", "-check-http=/"], script);
    let web = web.env("CONSUL_HTTP_TOKEN", &token);
    let _web = web.spawn()?;
    founder.operator.output(&["services", "find", "web", "-wait=1m"])?;

    let call = || {
        let mut python = Command::new("python3");
        python.args(["-B", "-c", client]).env("PYTHONPATH", &packages);
        python.env("CONSUL_HTTP_ADDR", agent.http.to_string()).env("CONSUL_HTTP_TOKEN", &token);
        python.output()
    };
    eventually("the page", || contains(&String::from_utf8(call()?.stdout)?, &["hello"]))?;

    founder.operator.output(&["drain", "web@a1", "-force"])?;
    eventually("the drain", || {
        contains(&String::from_utf8(call()?.stderr)?, &["web has no healthy instance"])
    })
}

#[test]
fn a_stop_leaves_the_instance_of_a_successor_with_the_same_id_alone() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let flags = ["-id=one", "-port=0", "-no-check"];
    let script = format!("echo at $HOST:$PORT; {IDLE}");

    let mut first = wrapper(&server, &flags, &script).spawn()?;
    cli.output(&["services", "find", "-wait=30s", "web"])?;

    let second = wrapper(&server, &flags, &script).spawn()?;
    let address = printed(&second, "at ")?;
    eventually("the successor", || {
        cli.prints(&["services", "find", "web"], &format!("{address}\n"))
    })?;

    first.signal(Signal::SIGTERM)?;
    first.wait_end(LIMIT)?;

    cli.prints(&["services", "find", "web"], &format!("{address}\n"))
}
