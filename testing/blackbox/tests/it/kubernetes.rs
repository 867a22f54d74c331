//! The source and the sink for Kubernetes, and rutter inside it, against the real API server.

mod chart;
mod container;
mod faults;
mod inside;
mod node;
mod reports;
mod sink;
mod source;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::example::{PLAY, Play};
use blackbox::json::{items, text};
use blackbox::server::{Launch, Server};
use fakes::kubernetes::{ControlPlane, path_of, programs, service, slice};
use serde_json::Value;
use std::net::Ipv4Addr;

/// The keys with which a block is the administrator of a cluster.
fn as_admin(cluster: &ControlPlane) -> String {
    format!("kubeconfig = {:?}", cluster.file("kubeconfig"))
}

/// Adds a file with this configuration, or replaces it.
fn configure(launch: &Launch, text: &str) -> Result<()> {
    Ok(std::fs::write(launch.dir().join("blocks.hcl"), text)?)
}

/// A server whose configuration is this text.
fn launch(text: &str) -> Result<Launch> {
    let launch = Launch::durable().args(&["-config-file=blocks.hcl"]).env("NO_PROXY", "*");
    configure(&launch, text).map(|()| launch)
}

/// Gives a Service in `default` ready Pods at 10.1.0.N.
fn run_pods(cluster: &ControlPlane, name: &str, numbers: &[u8]) -> Result<()> {
    cluster.put(&path_of("services", "default"), &service(name))?;
    let pods =
        numbers.iter().map(|it| (format!("{name}-{it}"), Ipv4Addr::new(10, 1, 0, *it), true));
    cluster.put(&path_of("endpointslices", "default"), &slice(name, 8080, pods)).map(drop)
}

/// Waits until the passing instances of a service have these addresses and ports, which spaces separate.
fn serves(server: &Server, service: &str, expected: &str) -> Result<()> {
    eventually(service, || {
        let rows = server.client().get_json(&format!("/v1/health/service/{service}?passing"))?;
        let mut found =
            Vec::from_iter(items(&rows).map(|it| {
                format!("{}:{}", text(&it["Service"]["Address"]), it["Service"]["Port"])
            }));
        found.sort();
        ensure!(
            found.join(" ") == expected,
            "{found:?}: {}",
            server.client().get_json("/v1/rutter/sources")?
        );
        Ok(())
    })
}

/// Waits until the report of the `sources` or the `sinks` has all these texts.
fn reports(server: &Server, of: &str, texts: &[&str]) -> Result<()> {
    eventually(of, || {
        blackbox::expect::contains(&server.client().get(&format!("/v1/rutter/{of}"))?.text(), texts)
    })
}

/// Waits until the only source is current, without diagnostics.
fn is_current(server: &Server) -> Result<()> {
    reports(server, "sources", &[r#""State":"current""#, r#""Complaints":[]"#])
}

#[test]
#[ignore = "full tier: other programs"]
fn a_service_moves_from_machines_to_pods_and_no_request_fails() -> Result<()> {
    let tools = ["curl", "dig", "haproxy", "ip", "nginx", "unshare", "wrk"];
    let path = format!("{}:{}", programs().display(), std::env::var("PATH")?);
    let output =
        Play::start("examples/kubernetes/play", &tools, |launch| launch.env("PATH", path))?
            .finish(2 * PLAY)?;
    blackbox::expect::contains(
        &output,
        &[
            "served by: machine\n",
            "served by: machine pod\n",
            "served by: pod\n",
            "none has failed",
        ],
    )
}
