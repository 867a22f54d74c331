//! Commands that query or control an agent: `members`, `info`, `version`, `leave`, `reload` and others.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent, without_ids};
use blackbox::server::Launch;
use blackbox::wait::SOON;
use serde_json::{Value, json};

#[test]
fn members_are_a_table() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let at = server.gossip.to_string();
    let address = format!("{:1$}", "Address", at.len());
    let expected = format!(
        "Node  {address}  Status  Type    Build   Protocol  DC   Partition  Segment\n\
         n1    {at}  alive   server  1.22.0  2         dc1  default    <all>\n"
    );
    cli.prints(&["members"], &expected)?;
    cli.prints(&["members", "-status=^al"], &expected)?;
    cli.fails(&["members", "-status=failed"], 2, "")?;
    let ran = cli.run(&["members", "-status=("])?;
    ensure!(
        ran.code == 1 && ran.err.starts_with("Error: Failed to compile status regexp: "),
        "{ran:?}"
    );
    let wide = cli.output(&["members", "-wan"])?;
    ensure!(wide.lines().nth(1).is_some_and(|l| l.starts_with("n1.dc1  127.0.0.1:")), "{wide}");
    let output = without_ids(&cli.output(&["members", "-detailed"])?);
    let second = format!("n1    {at}  alive   acls=0,ap=default,bootstrap=1,build=1.22.0:,dc=dc1,");
    ensure!(output.starts_with(&format!("Node  {address}  Status  Tags\n")), "{output}");
    ensure!(output.lines().nth(1).is_some_and(|l| l.starts_with(&second)), "{output}");
    ensure!(output.contains("id=<uuid>,") && output.contains("segment=<all>,"), "{output}");
    let rows: Value = serde_json::from_str(&cli.output(&["members", "-format", "json"])?)?;
    ensure!(rows[0]["Name"] == "n1", "{rows}");
    server.stop()
}

#[test]
fn info_prints_groups_of_numbers() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let output = cli.output(&["info"])?;
    let groups: Vec<&str> = output.lines().filter(|l| !l.starts_with('\t')).collect();
    let mut sorted = groups.clone();
    sorted.sort_unstable();
    ensure!(groups == sorted && groups.contains(&"raft:") && groups[0] == "agent:", "{output}");
    for line in ["\tleader = true", "\tserver = true", "\tstate = Leader", "\tservices = 0"] {
        ensure!(output.lines().any(|l| l == line), "no {line:?} in\n{output}");
    }
    server.stop()
}

#[test]
fn the_version_is_printed_under_both_names() -> Result<()> {
    let own = env!("CARGO_PKG_VERSION");
    let cli = Cli::new();
    let version: Value = serde_json::from_str(&cli.output(&["version", "-format=json"])?)?;
    let commit = version["Commit"].as_str().filter(|it| !it.is_empty());
    ensure!(commit.is_some() || !blackbox::binary::workspace().join(".git").exists(), "{version}");
    let commit = commit.unwrap_or("unknown");
    let expected = format!("rutter v{own}\nspeaks the API of Consul v1.22.0\ncommit {commit}\n");
    for words in [&["version"][..], &["-v"], &["--version"], &["-version"]] {
        cli.prints(words, &expected)?;
    }
    let dir = tempfile::tempdir()?;
    let link = dir.path().join("consul");
    std::os::unix::fs::symlink(blackbox::binary::rutter(), &link)?;
    let expected = format!(
        "Consul v1.22.0\nRevision rutter-{own}\nBuild Date 1970-01-01T00:00:00Z\nProtocol 2 spoken by \
         default, understands 2 to 3 (agent will automatically use protocol >2 when speaking to \
         compatible agents)\n"
    );
    let consul = cli.clone().program(&link);
    consul.prints(&["version"], &expected)?;
    consul.prints(&["--version"], &expected)?;
    ensure!(
        version["Version"] == "1.22.0"
            && version["RPC"] == json!({"Default": 2, "Min": 2, "Max": 3}),
        "{version}"
    );
    Ok(())
}

#[test]
fn a_key_for_gossip_is_32_bytes() -> Result<()> {
    use base64::Engine;
    let decode = |text: &str| base64::engine::general_purpose::STANDARD.decode(text.trim_end());
    let one = Cli::new().output(&["keygen"])?;
    let other = Cli::new().output(&["keygen"])?;
    ensure!(
        decode(&one)?.len() == 32 && decode(&other)?.len() == 32 && one != other,
        "{one}{other}"
    );
    Ok(())
}

#[test]
fn raft_peers_are_a_table() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let rows = server.client().get_json("/v1/operator/raft/configuration")?;
    let own = &rows["Servers"][0];
    let address = own["Address"].as_str().unwrap_or_default();
    let output = without_ids(&cli.output(&["operator", "raft", "list-peers"])?);
    let mut lines = output.lines();
    let header: Vec<&str> = lines.next().unwrap_or_default().split_whitespace().collect();
    let expected = "Node ID Address State Voter RaftProtocol Commit Index Trails Leader By";
    ensure!(header.join(" ") == expected, "{output}");
    let row: Vec<&str> = lines.next().unwrap_or_default().split_whitespace().collect();
    ensure!(
        row[..6] == ["n1", "<uuid>", address, "leader", "true", "3"] && row[7] == "-",
        "{output}"
    );
    let index: u64 = row[6].parse()?;
    ensure!(index > 0 && lines.next().is_none(), "{output}");
    let rows: Value =
        serde_json::from_str(&cli.output(&["operator", "raft", "list-peers", "-format=json"])?)?;
    ensure!(rows[0]["Node"] == "n1", "{rows}");
    server.stop()
}

#[test]
fn reload_reloads_the_configuration() -> Result<()> {
    let launch = Launch::dev().config(&json!({ "log_level": "warn" }));
    let server = launch.start()?;
    let cli = server.cli();
    cli.prints(&["reload"], "Configuration reload triggered\n")?;
    std::fs::write(launch.dir().join("config.json"), "{\"nonsense\": 1}")?;
    let ran = cli.run(&["reload"])?;
    let begins = "Error: cannot reload: Unexpected response code: 500 (";
    ensure!(
        ran.code == 1 && ran.err.starts_with(begins) && ran.err.contains("nonsense"),
        "{ran:?}"
    );
    server.stop()
}

#[test]
fn leave_ends_the_agent() -> Result<()> {
    let (mut server, cli) = dev_agent()?;
    cli.prints(&["leave"], "Graceful leave complete\n")?;
    let status = server.process.wait_end(SOON)?;
    ensure!(status.success(), "{status}");
    let ran = cli.run(&["leave"])?;
    let expected = format!(
        "Error: cannot leave: Put \"http://{0}/v1/agent/leave\": dial tcp {0}: connect: connection refused\n",
        server.http
    );
    ensure!(ran.code == 1 && ran.err.starts_with(&expected), "{ran:?}");
    Ok(())
}

#[test]
fn join_prints_how_many_nodes_were_contacted() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let joined = "Successfully joined cluster by contacting 1 nodes.\n";
    cli.prints(&["join", "127.0.0.1"], joined)?;
    cli.prints(&["join", &server.gossip.to_string()], joined)?;
    let ran = cli.run(&["join", "127.0.0.1:1"])?;
    let begins = "Error: cannot join address '127.0.0.1:1': Unexpected response code: 500 (";
    ensure!(ran.code == 1 && ran.err.starts_with(begins), "{ran:?}");
    ensure!(ran.err.ends_with("Failed to join any nodes.\n"), "{ran:?}");
    cli.fails(&["join"], 1, "At least one address to join must be specified.\n")?;
    cli.prints(&["force-leave", "n1"], "")?;
    let diagnostic = "cannot force the node to leave: Unexpected response code: 500 (agent: No node found with \
                     name 'nobody')\n";
    cli.fails(&["force-leave", "nobody"], 1, diagnostic)?;
    let diagnostic = "A single node name must be specified to force leave.\n";
    cli.fails(&["force-leave"], 1, diagnostic)?;
    server.stop()
}

#[test]
fn a_single_server_is_neither_removed_nor_replaced() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let remove = ["operator", "raft", "remove-peer"];
    let removing = |flags: &[&str], why: &str| {
        let words = [&remove, flags].concat();
        cli.fails(&words, 1, &format!("cannot remove peer: {why}\n"))
    };
    removing(&[], "an address or id is required for the peer to remove")?;
    removing(&["-id=a", "-address=b"], "cannot give both an address and id")?;
    let refused = |why: &str| format!("Unexpected response code: 500 ({why})");
    removing(&["-id=a"], &refused("id \"a\" was not found in the Raft configuration"))?;
    let only = format!("address \"{}\" is the only server, which cannot be removed", server.server);
    removing(&[&format!("-address={}", server.server)], &refused(&only))?;
    let diagnostic = format!("Failed to transfer leadership {}\n", refused("cannot find peer"));
    cli.fails(&["operator", "raft", "transfer-leader"], 1, &diagnostic)?;
    cli.prints(&["operator", "allow-join"], "Other servers may join this one\n")?;
    server.stop()
}

#[test]
fn an_event_is_fired_and_its_id_printed() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let output = cli.output(&["event", "-name=deploy", "1.2.3"])?;
    ensure!(without_ids(&output) == "Event ID: <uuid>\n", "{output}");
    let events = server.client().get_json("/v1/event/list?name=deploy")?;
    ensure!(output.contains(events[0]["ID"].as_str().unwrap_or("none")), "{events}");
    ensure!(events[0]["Payload"] == "MS4yLjM=", "{events}");
    cli.fails(&["event"], 1, "Event name must be specified\n")?;
    let diagnostic = "Cannot provide tag filter without service filter.\n";
    cli.fails(&["event", "-name=x", "-tag=y"], 1, diagnostic)?;
    cli.fails(&["event", "-name=x", "a", "b"], 1, "Too many command line arguments.\n")?;
    server.stop()
}
