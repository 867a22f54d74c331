//! The examples with proxies in front of Marathon: `examples/edge` and `examples/service-ports`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use blackbox::example::{PLAY, Play, outputs_of};

const TOOLS: &[&str] = &[
    "curl", "dig", "haproxy", "ip", "nginx", "nsenter", "openssl", "python3", "setpriv", "unshare",
    "wrk",
];

#[test]
#[ignore = "full tier: other programs"]
fn two_nginx_move_between_ports_and_no_request_fails() -> Result<()> {
    let play = Play::start("examples/edge/play", TOOLS, |launch| launch)?;
    let output = play.finish(PLAY)?;
    let moves = output.lines().filter(|line| line.starts_with("the ports were "));
    ensure!(moves.count() == 5, "{output}");
    let result = output.lines().find_map(|line| line.strip_suffix(" requests, none has failed"));
    let requests: u64 = result.with_context(|| output.clone())?.parse()?;
    ensure!(requests > 100, "{output}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn every_host_offers_the_service_port_with_and_without_marathon() -> Result<()> {
    let play = Play::start("examples/service-ports/play", TOOLS, |launch| launch)?;
    let output = play.finish(PLAY)?;

    for host in ["host1", "host2"] {
        let responses = outputs_of(&output, &format!("on {host} ./ask"));
        let instances = responses.iter().map(|text| text.matches("Hello from").count());
        // Through the bridge, through servicerouter after scaling, and through rutter's own proxy.
        ensure!(instances.eq([2, 3, 2]), "{output}");
    }

    // By the virtual host, with a sticky session, and over TLS.
    for (command, requests, tasks) in
        [("curl -H \"Host:", 4, 2), ("curl --cookie-jar", 4, 1), ("curl --cacert", 1, 1)]
    {
        let text = outputs_of(&output, command).concat();
        let responses = Vec::from_iter(text.split("Hello from").skip(1).map(str::trim));
        let different = BTreeSet::from_iter(&responses);
        ensure!(responses.len() == requests && different.len() == tasks, "{command}: {output}");
    }
    ensure!(!output.contains("curl: ("), "a request has failed:\n{output}");
    Ok(())
}
