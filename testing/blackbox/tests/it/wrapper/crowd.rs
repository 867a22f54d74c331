//! Many wrappers start and stop together on a joined machine, as at a boot and a shutdown.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::lacks;
use blackbox::server::Process;
use blackbox::setup::{Machine, Site};
use nix::sys::signal::Signal;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

struct Crowd {
    wrappers: Vec<Process>,
    host: Machine,
    server: Machine,
    _site: Site,
}

impl Crowd {
    /// Starts the wrappers at once, and waits until all are served.
    fn start(count: usize, join_flags: &[&str]) -> Result<Crowd> {
        let site = Site::new()?;
        let server = site.first_server()?;
        let mut host = site.machine("a1", 2)?;
        host.join(&server.rutter(&["invite", "-service=web"])?, join_flags)?;

        let mut wrappers = Vec::new();
        for number in 0..count {
            let words = ["run", "-name=web", "-port=0", "-no-check", "--", "sleep", "3600"];
            let log = host.home().join(format!("{number}.log"));
            wrappers.push(Process::log_to(&mut host.command(&words), &log)?);
        }

        server.rutter(&["services", "find", "web", "-wait=2m", &format!("-min={count}")])?;
        Ok(Crowd { wrappers, host, server, _site: site })
    }

    /// Waits until the agent has as many HTTP connections as there are wrappers.
    fn each_keeps_a_connection(&self) -> Result<()> {
        eventually("the connections", || {
            let open =
                self.host.host.run(&["ss", "-Htn", "state", "established", "dport", ":8500"])?;
            ensure!(open.lines().count() == self.wrappers.len(), "{open}");
            Ok(())
        })
    }

    fn stop_together(mut self) -> Result<()> {
        for wrapper in &self.wrappers {
            wrapper.signal(Signal::SIGTERM)?;
        }

        for wrapper in &mut self.wrappers {
            let status = wrapper.wait_end(LIMIT)?;
            let output = wrapper.output();
            ensure!(status.code() == Some(143), "{status}: {output}");
            ensure!(!output.contains("cannot be drained"), "{output}");
            ensure!(!output.contains("not confirmed"), "{output}");
        }

        // An instance that was left behind would stay for more than a minute.
        lacks(&self.server.rutter(&["catalog", "services"])?, "web")
    }
}

fn start_outlive_a_restart_and_stop(count: usize) -> Result<()> {
    blackbox::tools::require(&["ss"]);
    let crowd = Crowd::start(count, &[])?;
    crowd.each_keeps_a_connection()?;

    crowd.host.rutter(&["restart"])?;
    crowd.each_keeps_a_connection()?;

    crowd.stop_together()
}

#[test]
#[ignore = "full tier: root"]
fn each_wrapper_keeps_one_connection_and_all_are_drained_and_deregistered() -> Result<()> {
    start_outlive_a_restart_and_stop(20)
}

#[test]
#[ignore = "full tier: root"]
fn five_hundred_wrappers_start_and_stop_together() -> Result<()> {
    start_outlive_a_restart_and_stop(500)
}

#[test]
#[ignore = "full tier: root"]
fn wrappers_that_outnumber_the_allowed_connections_take_turns() -> Result<()> {
    let crowd = Crowd::start(24, &["-hcl=limits { http_max_conns_per_client = 12 }"])?;

    // The kept connections leave room for other commands.
    eventually("another command", || crowd.host.rutter(&["services", "find", "web"]))?;
    crowd.stop_together()
}
