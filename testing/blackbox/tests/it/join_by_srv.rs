//! `retry_join = ["provider=srv …"]`, on a host whose name server is the DNS of the cluster to join.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::netns::Host;
use blackbox::server::Launch;
use serde_json::json;

#[test]
#[ignore = "full tier: root"]
fn an_agent_joins_the_targets_of_srv_records() -> Result<()> {
    let host = Host::alone("srv")?;
    // Nothing listens at the first name server, and the entry needs the search domain.
    host.resolv_conf("nameserver 127.0.0.9\nnameserver 127.0.0.1\nsearch consul\n")?;

    host.in_its_network(|| {
        let server = Launch::durable().args(&["-dns-port=53"]).under(&host.enter()).start()?;
        let entry = "-retry-join=provider=srv service=seed domain=service";
        let launch =
            Launch::client().args(&["-node=n2", "-bind=127.0.0.2", "-retry-interval=1s", entry]);
        let agent = launch.under(&host.enter()).spawn()?;
        agent.wait_for_output(&["_seed._tcp.service.consul has no SRV record"])?;

        let seed = json!({ "Name": "seed", "Port": server.gossip.port() });
        server.client().register_service(&seed)?;

        eventually("the join", || {
            let node = server.client().get_json("/v1/catalog/node/n2")?;
            ensure!(node.is_object(), "{}", agent.output());
            Ok(())
        })
    })
}
