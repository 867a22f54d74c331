//! A site is run from the web UI while its machines fail. The steps are in `testing/clients/browser/site.js`.

use super::address;
use crate::nodes::servers::has_voters;
use crate::routes::cluster::{Cluster, TOOLS, power_off};
use crate::web_page::{CHROMIUM, attend, chapter_at};
use anyhow::{Result, bail};
use blackbox::own_machine::on_own_machine;
use blackbox::setup::Machine;
use blackbox::tools::installed;

/// So short that a renewal is due while the chapter runs.
const CERTIFICATE_SECONDS: u64 = 45;

fn add_server(cluster: &Cluster, name: &str, number: u8) -> Result<Machine> {
    let mut server = cluster.site.machine(name, number)?;

    server.join(&cluster.server.rutter(&["invite", "-server"])?, &[])?;
    Ok(server)
}

#[test]
#[ignore = "full tier: root and other programs"]
fn a_site_is_run_from_the_page_while_a_balancer_the_ca_and_the_leader_fail() -> Result<()> {
    installed("browser");

    on_own_machine(&[TOOLS, &["node", CHROMIUM]].concat(), || {
        let mut cluster = Cluster::start()?;
        let _with_page = add_server(&cluster, "s2", 3)?;
        let mut third = add_server(&cluster, "s3", 4)?;
        has_voters(&cluster.server, &["s1", "s2", "s3"])?;
        cluster.add_balancer(5)?;
        cluster.add_balancer(6)?;
        let mut pebble = cluster.with_ca(CERTIFICATE_SECONDS)?;

        let roots = cluster.job.home().join("roots.pem");
        std::fs::write(&roots, cluster.server.rutter(&["credentials", "-roots"])?)?;
        let token = cluster.server.rutter(&["credentials", "-token"])?;
        let mut node = chapter_at("site", &format!("https://{}:8501", address(3)), token.trim())?;
        node.env("NODE_EXTRA_CA_CERTS", roots);

        attend(node, |request| {
            match request {
                "stop the CA" => pebble.stop(),
                "stop lb6" => power_off(&mut cluster.balancers[1]),
                "stop s1" => cluster.server.kill(),
                "stop s3" => third.kill(),
                other => bail!("unknown request: {other}"),
            }
            Ok(())
        })
    })
}
