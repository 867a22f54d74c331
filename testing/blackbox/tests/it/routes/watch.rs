//! `route set -watch`: the servers take back a switch whose target fails.

use super::api::play;
use super::cluster::{Cluster, TOOLS, WAIT};
use super::effect::register;
use super::traffic::{Instance, failures, visitor};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::commands::dev_agent;
use blackbox::edge::Haproxy;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::wait::until;
use serde_json::json;
use std::time::Duration;

#[test]
fn a_watch_needs_a_plain_switch_and_says_if_it_could_not_judge() -> Result<()> {
    let (server, cli) = dev_agent()?;
    register(&cli, "-name=web -id=web1 -tag=blue\n -name=web -id=web2 -tag=green")?;

    play(
        &cli,
        "route set a.example web -tag=blue -watch=1s            | 0 | nothing is watched
         route set a.example web -tag=green -watch=1s           | 0 | web with the tag green stays unjudged
         route set a.example web -tag=green -watch=1s           | 0 | nothing is watched
         route set a.example web -tag=blue -watch=2             | 1 | is not a duration
         route set a.example web -tag=blue -watch=1s -sticky    | 1 | in a command of their own
         route set a.example web -tag=blue -watch=1h -dry-run   | 0 | before, it led to
         route set :7000 web -tag=blue                          | 0
         route set :7000 web -tag=green -watch=1s               | 1 | carries TCP
         route set :7000 web -eject=false                       | 1 | carries TCP
         route set a.example web -eject=false                   | 0 | -eject=false
         route export                                           | 0 | eject = false",
    )?;

    for (tag, command) in [
        ("blue", "route set a.example web -watch=0 | 0"),
        ("green", "route pause a.example | 0 | not watched any more"),
    ] {
        let switch = json!({ "Route": "a.example", "Service": "web", "Tag": tag, "Watch": "1h" });
        server.client().put("/v1/rutter/routes", switch.to_string())?.expect_status(200)?;

        play(&cli, &format!("route list a.example | 0 | (watched)\n {command}"))?;
        ensure!(!cli.output(&["route", "list"])?.contains("watched"), "after {command}");
    }
    Ok(())
}

/// Runs a command of the job while a visitor keeps requesting the shop.
fn under_traffic(cluster: &Cluster, visitor: &mut Http, line: &str) -> Result<String> {
    let mut command = cluster.job.command(&Vec::from_iter(line.split(' ')));

    std::thread::scope(|scope| {
        let running = scope.spawn(move || command.output());
        until("the command's end", Duration::from_secs(150), || {
            failures(visitor, "/", 10)?;
            ensure!(running.is_finished());
            Ok(())
        })?;

        let output = running.join().expect("it does not panic")?;
        let printed = [output.stdout, output.stderr].concat();
        Ok(format!("{}: {}", output.status, String::from_utf8_lossy(&printed)))
    })
}

#[test]
#[ignore = "full tier: root"]
fn a_broken_release_is_taken_back_and_a_sound_one_stays() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        cluster.add_balancer(5)?;
        let [blue, green] = [cluster.instance("blue")?, cluster.instance("green")?];
        cluster.succeeds(&format!(
            "route set shop.example web -tag=blue -alias=www.shop.example {WAIT}"
        ))?;
        let mut shop = visitor([10, 0, 0, 5], "www.shop.example");

        green.set_sick(true);
        let switch = format!("route set shop.example web -tag=green -watch=2m {WAIT}");
        let undone = under_traffic(&cluster, &mut shop, &switch)?;
        contains(
            &undone,
            &[
                "status: 2",
                "gone back from web with the tag green to web with the tag blue",
                "status 500",
            ],
        )?;
        ensure!(shop.get("/")?.text() == "blue");
        cluster.comes_to("history shop.example", &["by leader", "undone"])?;

        // The failures of the first attempt do not count against the second.
        green.set_sick(false);
        let passed = under_traffic(
            &cluster,
            &mut shop,
            &format!("route set shop.example web -tag=green -watch=8s {WAIT}"),
        )?;
        contains(&passed, &["status: 0", "green stays: 0 of"])?;

        blue.set_sick(true);
        cluster.succeeds("maint -enable -service=web-green")?;
        cluster.comes_to("route list", &["0/1"])?;
        let stranded =
            under_traffic(&cluster, &mut shop, "route set shop.example web -tag=blue -watch=2m")?;
        contains(&stranded, &["status: 2", "web with the tag green has no healthy instance"])
    })
}

#[test]
#[ignore = "full tier: several servers"]
fn the_next_leader_takes_a_release_back() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let haproxy = Haproxy::default();
        let mut servers = Vec::from(three_on_loopback_with(|launch| launch)?);
        let sink = format!(
            r#"sink "haproxy" "edge" {{ groups = ["external"] run_dir = {:?} }}"#,
            haproxy.directory
        );
        let balancer = Launch::client_of(&servers[0], "lb").hcl(&sink).start()?;

        let instances = [
            Instance::start([127, 0, 0, 1].into(), "blue")?,
            Instance::start([127, 0, 0, 1].into(), "green")?,
        ];
        for (tag, instance) in ["blue", "green"].iter().zip(&instances) {
            let service =
                json!({ "ID": tag, "Service": "web", "Tags": [tag], "Port": instance.port() });
            let row = json!({ "Node": "apps", "Address": "127.0.0.1", "Service": service });
            servers[0].client().register_in_catalog(row.to_string())?;
        }
        balancer.cli().output(&["route", "set", "shop.example", "web", "-tag=blue", WAIT])?;

        let switch =
            json!({ "Route": "shop.example", "Service": "web", "Tag": "green", "Watch": "1h" });
        balancer.client().put("/v1/rutter/routes", switch.to_string())?.expect_status(200)?;

        let is_leader = |server: &Server| {
            server
                .client()
                .get_json("/v1/agent/self")
                .is_ok_and(|own| own["Stats"]["consul"]["leader"] == "true")
        };
        drop(servers.remove(eventually("the leader", || {
            servers.iter().position(is_leader).context("none")
        })?));

        instances[1].set_sick(true);
        let mut shop = visitor([127, 0, 0, 1], "shop.example");
        eventually("the way back", || {
            failures(&mut shop, "/", 10)?;
            play(&balancer.cli(), "route list | 0 | shop.example web blue")
        })
    })
}
