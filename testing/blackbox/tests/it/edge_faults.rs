//! Traffic goes on in the last good state, whatever ends or breaks, and the cause is reported.

use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::edge::{CONFIG, NGINX2, ROUTER, Site, TOOLS, TRUSTS_ALL, end, serves};
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::rng::Rng;
use blackbox::tasks::endpoints;
use blackbox::tools::run;
use blackbox::traffic::FOLLOWED;
use blackbox::wait::{let_pass, until};
use blackbox::wrk::Wrk;
use fakes::Fault;
use fakes::cluster::Running;
use nix::sys::signal::{Signal, kill};
use serde_json::json;

/// Requires that HAProxy would accept the file now.
fn is_valid() -> Result<()> {
    run(&["haproxy", "-c", "-f", CONFIG]).map(drop)
}

/// The file, once it has the first of these tasks: it follows changes of servers a moment later.
fn file_with(tasks: &[Running]) -> Result<String> {
    until("the task in the file", FOLLOWED, || {
        let text = std::fs::read_to_string(CONFIG)?;
        ensure!(
            text.contains(&endpoints(tasks)[0].to_string()) && !text.contains(".new"),
            "{text}"
        );
        Ok(text)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn without_marathon_the_last_configuration_stays() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut site = Site::start("")?;
        let tasks = site.nginx2()?;
        site.edge.is_current()?;
        let before = file_with(&tasks)?;
        let clients = Wrk::start(NGINX2, 4, &[])?;
        for fault in [Fault::Status(503), Fault::Cut { after: 100 }, Fault::Status(404)] {
            site.marathon.http.fault("/v2", fault.clone());
            site.marathon.events().cut_inside(b"event: none\r\n\r\n");
            let reads = site.marathon.http.requests("/v2/info");
            site.edge = site.edge.restart()?;
            until("a read that fails", FOLLOWED, || {
                ensure!(site.marathon.http.requests("/v2/info") > reads);
                Ok(())
            })?;
            serves(NGINX2, &tasks[0].id)?;
            ensure!(std::fs::read_to_string(CONFIG)? == before, "after {fault:?}");
        }
        clients.lost_nothing()?;
        site.marathon.http.heal();
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn after_a_kill_at_any_time_the_file_is_valid_and_haproxy_runs() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut site = Site::start("")?;
        site.nginx2()?;
        site.nginx("moving", 10001, &json!({}))?;
        serves((ROUTER, 10001).into(), "moving.")?;
        let pid = site.edge.haproxy.pid()?;
        let clients = Wrk::start(NGINX2, 4, &["Connection: close"])?;
        let mut random = Rng::new(8);
        for round in 0..8_u16 {
            // Half of the changes are a reload, the others a change of servers.
            let id = format!("other-{round}");
            let port = 10100 + round;
            match round % 2 {
                0 => site.nginx(&id, port, &json!({}))?,
                _ => drop(site.moves("/moving")?),
            }
            let_pass(Duration::from_millis(random.below(500)));
            // A running agent may replace a map between HAProxy's reads of the file and of the map.
            site.edge.agent.kill()?;
            is_valid()?;
            site.edge.agent = site.edge.launch.start()?;
            ensure!(site.edge.haproxy.pid()? == pid, "the same HAProxy runs");
        }
        for round in [0, 2, 4, 6] {
            serves((ROUTER, 10100 + round).into(), &format!("other-{round}."))?;
        }
        site.edge.is_current()?;
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        clients.lost_nothing()?;
        // The file follows the servers a moment later.
        until("no temporary file to remain", FOLLOWED, || {
            let files = std::fs::read_dir("/etc/haproxy")?.map(|file| Ok(file?.file_name()));
            let files = files.collect::<Result<Vec<_>>>()?;
            ensure!(files.iter().all(|name| !name.to_string_lossy().contains("new")), "{files:?}");
            Ok(())
        })?;
        end(pid)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_haproxy_that_was_killed_is_started_again() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        site.nginx2()?;
        site.edge.is_current()?;
        let killed = site.edge.haproxy.pid()?;
        site.edge.haproxy.end()?;
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        ensure!(site.edge.haproxy.pid()? != killed);
        site.edge.is_current()
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_haproxy_that_hangs_is_reported_and_updated_afterwards() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        site.nginx2()?;
        site.edge.is_current()?;
        let master = site.edge.haproxy.pid()?;
        let worker = site.edge.haproxy.worker()?;
        [master, worker].into_iter().try_for_each(|pid| kill(pid, Signal::SIGSTOP))?;
        let moved = site.moves("/nginx2")?;
        site.edge.wait_for_diagnostic(&["HAProxy"])?;
        [worker, master].into_iter().try_for_each(|pid| kill(pid, Signal::SIGCONT))?;
        serves(NGINX2, &moved[0].id)?;
        site.edge.is_current()
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_new_program_is_used_from_the_next_reload_on() -> Result<()> {
    on_own_machine(TOOLS, || {
        let program = "/run/haproxy-program";
        let installed = blackbox::tools::find("haproxy").unwrap_or_default();
        std::fs::copy(&installed, program)?;
        let site = Site::start(&format!("program = {program:?}"))?;
        site.nginx2()?;
        // As a package manager replaces it.
        std::fs::copy(&installed, "/run/haproxy-new")?;
        std::fs::rename("/run/haproxy-new", program)?;
        let clients = Wrk::start(NGINX2, 4, &["Connection: close"])?;
        site.nginx("other", 10001, &json!({}))?;
        serves((ROUTER, 10001).into(), "other.")?;
        clients.lost_nothing()?;
        let used = std::fs::read_link(format!("/proc/{}/exe", site.edge.haproxy.worker()?))?;
        ensure!(used == std::path::Path::new(program), "{used:?} without `(deleted)`");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn without_its_runtime_socket_haproxy_is_reloaded() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        site.nginx2()?;
        site.edge.is_current()?;
        std::fs::remove_file(site.edge.haproxy.directory.join("haproxy.sock"))?;
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        site.edge.is_current()
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_missing_certificate_costs_only_its_port_until_it_is_there() -> Result<()> {
    on_own_machine(&[TOOLS, &["curl"]].concat(), || {
        let site = Site::start(TRUSTS_ALL)?;
        site.nginx2()?;
        let missing = json!({ "HAPROXY_0_SSL_CERT": "/etc/ssl/missing.pem" });
        site.nginx("secure", 10001, &missing)?;
        site.edge.wait_for_diagnostic(&["/etc/ssl/missing.pem"])?;
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        std::fs::copy("/etc/ssl/cert.pem", "/etc/ssl/missing.pem")?;
        let url = format!("https://{ROUTER}:10001/");
        until("the port with its certificate", FOLLOWED, || {
            let page = run(&["curl", "--silent", "--insecure", "--max-time", "5", &url])?;
            contains(&page, &["secure."])
        })?;
        // An expired or deleted file does not matter to a certificate that is in use.
        std::fs::remove_file("/etc/ssl/missing.pem")?;
        site.nginx("other", 10002, &json!({}))?;
        serves((ROUTER, 10002).into(), "other.")?;
        run(&["curl", "--silent", "--fail", "--insecure", "--max-time", "5", &url]).map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn in_a_read_only_directory_only_reloads_have_to_wait() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        site.nginx2()?;
        site.edge.is_current()?;
        run(&["mount", "-o", "remount,ro", "/etc/haproxy"])?;
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        site.nginx("other", 10001, &json!({}))?;
        site.edge.wait_for_diagnostic(&["/etc/haproxy", "ead-only"])?;
        serves(NGINX2, &moved[0].id)?;
        run(&["mount", "-o", "remount,rw", "/etc/haproxy"])?;
        serves((ROUTER, 10001).into(), "other.")?;
        site.edge.is_current()
    })
}
