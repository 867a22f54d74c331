//! The ports of `other-programs.md` follow two switchovers: the first at the TCP proxy of `-proxy`, the second at HAProxy.
//!
//! PostgreSQL restarts when it is demoted, which ends its connections anyway. A promotion needs no restart, so the
//! connection to the former replica is the one that only the proxy can have closed.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use blackbox::commands::Cli;
use blackbox::own_machine::on_own_machine;
use blackbox::wait::let_pass;

use super::*;

const PRIMARY_PORT: u16 = 15432;
const REPLICA_PORT: u16 = 15433;

/// The pause between two writes of the application.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

#[test]
#[ignore = "full tier: other programs"]
fn a_port_follows_a_switchover_of_patroni_at_both_proxies() -> Result<()> {
    if !geteuid().is_root() {
        skip("a namespace that is made without root has no user for PostgreSQL");
    }

    on_own_machine(&["haproxy"], || {
        // The members run as another user, in directories below this one.
        std::fs::set_permissions(std::env::temp_dir(), std::fs::Permissions::from_mode(0o755))?;

        let host = Host::find()?;
        let founder = Founder::init(&[])?;
        let invited = founder.invite_with_policy(&block_of_program("Patroni", 1)?)?;
        let agent = invited.start()?;
        let token = invited.services_token()?;

        let own = agent.cli().env("CONSUL_HTTP_TOKEN", &token);
        let mut pair = Pair::at_agent(&host, &founder, agent, &token)?;
        let outcome = follow_at_both_proxies(&mut pair, &founder, &own);
        outcome.with_context(|| pair.output())
    })
}

/// The proxies take turns, because they open the same ports on this one machine.
fn follow_at_both_proxies(pair: &mut Pair, founder: &Founder, own: &Cli) -> Result<()> {
    let first = pair.start()?.name;
    let second = pair.other(&first)?.name;

    for line in block_of_program("Patroni", 2)?.lines() {
        own.output(&Vec::from_iter(line.split_whitespace().skip(1)))?;
    }

    let proxy = founder.invite_as("app", &["-proxy"])?;
    let running = proxy.start()?;
    follow_switchover(pair, &first, second, "00000002").context("at the TCP proxy")?;
    running.stop()?;

    let load_balancer = founder.invite_as("edge", &["-load-balancer"])?;
    let _running = load_balancer.start()?;
    follow_switchover(pair, second, &first, "00000003").context("at HAProxy")
}

fn follow_switchover(pair: &Pair, from: &str, to: &str, timeline: &str) -> Result<()> {
    let [old, new] = [pair.member(from)?, pair.member(to)?];
    let mut to_primary = Session::through(PRIMARY_PORT, old)?;
    let mut to_replica = Session::through(REPLICA_PORT, new)?;
    let mut direct = Session::through(new.port, new)?;

    let is_over = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let writer = scope.spawn(|| keep_writing(timeline, &is_over));

        let switched = pair.switch_over(from, to).and_then(|()| {
            pair.settles(to, timeline, "select")?;
            Session::through(REPLICA_PORT, old)?;
            Session::through(PRIMARY_PORT, new)
        });
        is_over.store(true, Ordering::Relaxed);

        let written = writer.join().expect("the writer does not panic");
        switched.and(written)
    })?;

    // A write whose connection was closed may have been stored too.
    let kept = sql(PRIMARY_PORT, &format!("select count(*) from kept where step = '{timeline}'"))?;
    ensure!(written > 0 && kept.parse::<usize>()? >= written, "{kept} rows of {written}");

    ensure!(to_primary.port_of_server().is_err(), "the former primary kept a connection");
    ensure!(to_replica.port_of_server().is_err(), "the former replica kept a connection");
    direct.port_of_server().context("PostgreSQL itself has closed its connections")?;
    Ok(())
}

/// Inserts rows on new connections, and returns how many were confirmed. While there is no primary, a write may fail,
/// but it must never reach a replica.
fn keep_writing(text: &str, is_over: &AtomicBool) -> Result<usize> {
    let mut written = 0;

    while !is_over.load(Ordering::Relaxed) {
        match sql(PRIMARY_PORT, &format!("insert into kept values ('{text}')")) {
            Ok(_) => written += 1,
            Err(error) if format!("{error:#}").contains("read-only transaction") => {
                return Err(error.context("a write has reached a replica"));
            }
            Err(_) => {}
        }
        let_pass(WRITE_PAUSE);
    }
    Ok(written)
}

/// A `psql` that keeps one connection. It exits when it finds that connection closed.
struct Session {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Session {
    /// Connects to a port until the connection reaches this member.
    fn through(port: u16, member: &Member) -> Result<Session> {
        awaits(&format!("{} at port {port}", member.name), || {
            let mut process = psql(port).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let output = BufReader::new(process.stdout.take().context("it is piped")?);
            let mut session = Session { process, output };

            let reached = session.port_of_server()?;
            ensure!(reached == member.port, "it leads to port {reached}");
            Ok(session)
        })
    }

    fn port_of_server(&mut self) -> Result<u16> {
        self.process.stdin.as_mut().context("it is piped")?.write_all(b"show port;\n")?;

        let mut line = String::new();
        self.output.read_line(&mut line)?;
        line.trim().parse().context("psql has no connection")
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _has_exited = self.process.kill();
        let _status = self.process.wait();
    }
}
