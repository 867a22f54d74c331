//! The real program with all protocols and sinks, and with a prepared catalog.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::edge::{Edge, Haproxy};
use blackbox::server::Launch;
use blackbox::tools::{printed, run};
use catalog::View;
use fakes::kubernetes::ControlPlane;
use serde_json::json;

use crate::rows::PORT;
use crate::ways::items;

/// The programs that a site needs.
pub const TOOLS: &[&str] = &["haproxy", "dig", "ip", "tar", "sha256sum"];

const BLOCKS: &str = r#"
    mesos_dns {}
    cloud_map { consul_namespace = "consul" }
    xds {}
    flap_damping { enabled = true stable_time = "10m" }
    sink "vip" "l4lb" { range = "127.9.0.0/16" }
    sink "template" "service" {
      syntax = "consul-template" destination = "/run/service.txt"
      contents = "hosts {{ range services }}{{ range service .Name }}{{ .Address }} {{ end }}{{ end }}"
    }
    sink "template" "nixy" {
      syntax = "nixy" destination = "/run/nixy.txt"
      contents = "hosts {{ range .Apps }}{{ range .Tasks }}{{ .Host }} {{ end }}{{ end }}"
    }
    sink "template" "bamboo" {
      syntax = "bamboo" destination = "/run/bamboo.txt"
      contents = "hosts {{ range .Apps }}{{ range .Tasks }}{{ .Host }} {{ end }}{{ end }}"
    }"#;

/// One server, and the systems that its sinks write to.
pub struct Site {
    pub edge: Edge,
    pub kubernetes: Option<ControlPlane>,
}

impl Site {
    /// Starts the server on the test's own machine, and restores this catalog into it.
    pub fn start(view: &View, kubernetes: Option<ControlPlane>) -> Result<Site> {
        // HAProxy checks each instance by connecting to it. Kubernetes refuses loopback addresses.
        run(&["ip", "route", "add", "local", "10.64.0.0/10", "dev", "lo"])?;
        let instances = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?;
        std::thread::spawn(move || instances.incoming().for_each(drop));

        let mut blocks = BLOCKS.to_owned();
        if let Some(cluster) = &kubernetes {
            cluster.allow("writer", "out", &["list", "watch", "create", "update", "delete"])?;
            let account = cluster.account("writer")?;
            blocks += &format!(
                r#" sink "kubernetes" "out" {{ {account} namespace = "out" type = "Headless" }}"#
            );
        }

        let launch = Edge::launch("maxconn = 100", &blocks);
        leave_leases_behind(&launch)?;

        let edge = Edge { agent: launch.start()?, launch, haproxy: Haproxy::default() };
        let mut client = edge.agent.client();

        let empty = eventually("a backup", || client.get("/v1/snapshot")?.expect_status(200))?;
        let backup = with_catalog(&empty.body, view, edge.launch.dir())?;
        eventually("the restore", || client.put_ok("/v1/snapshot", &backup))?;

        let query = json!({
            "Name": "s",
            "Template": { "Type": "name_prefix_match" },
            "Service": { "Service": "${name.full}" },
        });
        client.send("POST", "/v1/query", query.to_string().as_bytes())?.expect_status(200)?;

        Ok(Site { edge, kubernetes })
    }
}

/// Runs the server once with sources that it cannot read, because a backup has no leases.
///
/// The sources cannot stay in the configuration, since the sinks would wait for their first read.
fn leave_leases_behind(launch: &Launch) -> Result<()> {
    let sources = format!(
        r#"source "marathon" "unread" {{ urls = ["http://127.0.0.1:{PORT}"] }}
        source "mesos" "unread" {{ masters = ["http://127.0.0.1:{PORT}"] }}"#
    );
    let server = launch.clone().hcl(&sources).start()?;

    eventually("the leases of the sources", || {
        let sources = server.client().get_json("/v1/rutter/sources")?;
        ensure!(items(&sources).all(|source| source["State"] == "failing"), "{sources}");
        Ok(())
    })?;

    server.kill()
}

/// Replaces the catalog in a backup.
fn with_catalog(backup: &[u8], view: &View, directory: &Path) -> Result<Vec<u8>> {
    fs::write(directory.join("empty.snap"), backup)?;
    catalog::format::write_snapshot(view, &mut File::create(directory.join("state.bin"))?)?;

    let script = "tar -xzf empty.snap meta.json
        sha256sum meta.json state.bin > SHA256SUMS
        tar -czf full.snap meta.json state.bin SHA256SUMS";
    let mut shell = Command::new("sh");
    shell.current_dir(directory).args(["-ec", script]);
    printed(shell)?;

    Ok(fs::read(directory.join("full.snap"))?)
}
