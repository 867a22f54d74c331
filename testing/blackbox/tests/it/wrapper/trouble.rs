//! Trouble of the registry neither prevents the start of a program nor holds up its stop.

use super::{IDLE, LIMIT, printed, wrapper};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::{Cli, Recorder, dev_agent};
use blackbox::expect::contains;
use blackbox::server::Launch;
use nix::sys::signal::Signal;
use std::net::TcpListener;

#[test]
fn only_a_definite_refusal_prevents_the_start() -> Result<()> {
    for (status, body, starts) in [
        ("500 Internal Server Error", "No cluster leader", true),
        ("429 Too Many Requests", "rate limit exceeded", true),
        ("403 Forbidden", "Permission denied: no leader can confirm the token", true),
        ("403 Forbidden", "ACL not found", false),
    ] {
        let agent = Recorder::start(status, body)?;

        // With an address, the first request is the reservation instead of the question for the node's address.
        for flag in ["-allow-missing-agent", "-address=127.0.0.1"] {
            let words = ["run", "-name=web", "-port=0", "-service-port=0", flag, "echo", "ran"];
            let ran = Cli::of(agent.addr).run(&words)?;

            let expected = if starts { (0, "ran\n") } else { (1, "") };
            assert_eq!((ran.code, ran.out.as_str()), expected, "{flag}: {ran:?}");
            contains(&ran.err, &[body])?;
        }
    }
    Ok(())
}

#[test]
fn a_program_starts_and_stops_while_its_agent_hangs() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let flags = ["-port=0", "-no-check", "-service-port=10000", "-drain-timeout=10m"];

    server.process.signal(Signal::SIGSTOP)?;
    let mut process = wrapper(&server, &flags, &format!("echo port $PORT; {IDLE}")).spawn()?;
    process.wait_for_output(&["not registered yet", "\nport "])?;
    let address = format!("127.0.0.1:{}", printed(&process, "port ")?);

    server.process.signal(Signal::SIGCONT)?;
    process.wait_for_output(&[&format!("web is now registered at {address}")])?;
    eventually("the instance", || {
        cli.prints(&["services", "find", "web"], &format!("{address}\n"))
    })?;
    eventually("the port", || cli.prints(&["services", "port", "web"], "10000\n"))?;

    server.process.signal(Signal::SIGSTOP)?;
    process.signal(Signal::SIGTERM)?;
    ensure!(process.wait_end(LIMIT / 2)?.code() == Some(143));
    server.kill()
}

#[test]
fn a_signal_cancels_a_start_that_waits_for_the_agent() -> Result<()> {
    let agent = TcpListener::bind("127.0.0.1:0")?;
    let address = format!("-http-addr={}", agent.local_addr()?);
    let mut process = Launch::bare(&["run", "-name=web", &address, "echo", "ran"]).spawn()?;

    let _request = agent.accept()?;
    process.signal(Signal::SIGTERM)?;

    ensure!(process.wait_end(LIMIT)?.code() == Some(143));
    assert_eq!(process.output(), "");
    Ok(())
}

#[test]
fn with_a_flag_the_agent_may_come_later_and_lose_its_data() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let socket = format!("unix://{}/http", directory.path().display());
    let cli = Cli::new().env("CONSUL_HTTP_ADDR", &socket);

    let refused = cli.run(&["run", "-name=web", "echo", "ran"])?;
    ensure!(refused.code == 1 && refused.out.is_empty(), "{refused:?}");
    contains(&refused.err, &["-allow-missing-agent"])?;

    let process = Launch::bare(&["run", "-name=web", "-allow-missing-agent", "-no-check"])
        .args(&["-port=0", "-service-port=10000", "sh", "-c", &format!("echo host=$HOST; {IDLE}")])
        .env("CONSUL_HTTP_ADDR", &socket)
        .spawn()?;
    process.wait_for_output(&["host=0.0.0.0"])?;

    for _ in 0..2 {
        let agent =
            Launch::dev().hcl(&format!("addresses {{ http = \"127.0.0.1 {socket}\" }}")).start()?;

        eventually("the instance", || cli.output(&["services", "find", "web"]))?;
        eventually("the port", || cli.prints(&["services", "port", "web"], "10000\n"))?;
        agent.stop()?;
    }
    Ok(())
}
