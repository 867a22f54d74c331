//! `examples/edge/play` moves two nginx behind HAProxy while clients send requests.

use anyhow::{Context, Result, ensure};
use blackbox::example::{PLAY, Play};

const TOOLS: &[&str] =
    &["curl", "dig", "haproxy", "ip", "nginx", "nsenter", "setpriv", "unshare", "wrk"];

#[test]
#[ignore = "full tier: other programs"]
fn h4_two_nginx_move_between_ports_and_no_request_fails() -> Result<()> {
    let play = Play::start("examples/edge/play", TOOLS, |launch| launch)?;
    let output = play.finish(PLAY)?;
    let moves = output.lines().filter(|line| line.starts_with("the ports were "));
    ensure!(moves.count() == 5, "{output}");
    let result = output.lines().find_map(|line| line.strip_suffix(" requests, none has failed"));
    let requests: u64 = result.with_context(|| output.clone())?.parse()?;
    ensure!(requests > 100, "{output}");
    Ok(())
}
