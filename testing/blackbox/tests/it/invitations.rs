//! What invitations grant, whom they refuse, and what they survive.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use blackbox::clock::{DAY, WallClock};
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::expect::{contains, fails_with};
use blackbox::server::Launch;
use blackbox::setup::{Machine, Site};
use blackbox::tools::{printed, require, run};

/// Runs a Python statement on the `fields` of an invitation. Returns its output, and then the new invitation.
fn with_fields(invitation: &str, statement: &str) -> Result<String> {
    const SCRIPT: &str = "
import base64, sys, zlib
mark, digits = sys.argv[1].split('_')
data = base64.b32decode(digits.upper() + '=' * (-len(digits) % 8))
fields = bytearray(data[2:-4])
exec(sys.argv[2])
data = data[:2] + fields + zlib.crc32(fields).to_bytes(4, 'big')
print(mark + '_' + base64.b32encode(data).decode().rstrip('='))";

    require(&["python3"]);
    run(&["python3", "-c", SCRIPT, invitation, statement])
}

#[test]
#[ignore = "full tier: namespaces"]
fn each_bad_invitation_names_its_cause_and_takes_no_use() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut stranger = site.machine("other", 2)?;
    let laptop = site.machine("laptop", 3)?;
    server.init(&["-log-level=debug"])?;
    stranger.init(&[])?;

    for (flag, cause) in [
        ("-ttl=1ms", "expired"),
        ("-address=10.0.0.2", "another cluster"),
        ("-address=10.0.0.1:1", "10.0.0.1:1: Connection refused"),
    ] {
        fails_with(
            laptop.rutter(&["join", &server.rutter(&["invite", "-operator", flag])?]),
            cause,
        )?;
    }
    ensure!(!stranger.log().contains("wrong secret"), "the other cluster has received the secret");

    let promoted = with_fields(&server.rutter(&["invite"])?, "fields[0] = 3")?;
    fails_with(laptop.rutter(&["join", &promoted]), "only for the role agent")?;

    let invitation = server.rutter(&["invite", "-operator"])?;
    fails_with(laptop.rutter(&["join", &invitation[..70]]), "truncated")?;

    let clock = WallClock::new()?;
    for (days, cause) in [(-9, "9 days behind"), (9, "9 days ahead")] {
        clock.set(days * DAY)?;
        let mut join = laptop.command(&["join", &invitation]);
        join.envs(clock.env()?);
        fails_with(printed(join), cause)?;
    }

    let wrong = with_fields(&invitation, "fields[10] ^= 1")?;
    for _ in 0..5 {
        fails_with(laptop.rutter(&["join", &wrong]), "its secret is wrong")?;
    }
    fails_with(laptop.rutter(&["join", &wrong]), "too many wrong secrets")?;

    // The right secret passes from the throttled address, and so does a retry.
    for _ in 0..2 {
        laptop.rutter(&["join", &invitation[..50], &invitation[50..]])?;
    }
    let tokens = laptop.rutter(&["acl", "token", "list"])?;
    ensure!(tokens.matches("by invitation").count() == 1, "{tokens}");
    fails_with(stranger.rutter(&["join", &invitation]), "used up: laptop")?;

    laptop.rutter(&["invite", "revoke", &invitation])?;
    fails_with(laptop.rutter(&["join", &invitation]), "was revoked")?;

    let history = server.rutter(&["history"])?;
    for change in ["+ invitation", "LastUsedBy: (none) -> laptop", "Revoked: (none) -> true"] {
        ensure!(history.contains(change), "{history}");
    }

    // The server's home has its log and its data directory.
    fs::write(server.home().join("history"), history)?;
    let secret = with_fields(&invitation, "print(fields[10:26].hex())")?;
    let home = server.home().to_str().context("the path is not UTF-8")?;
    fails_with(run(&["grep", "-rilF", secret.trim(), home]), "exit status: 1")
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_name_goes_to_one_machine_at_a_time() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut twins = [site.machine("a1", 2)?, site.machine("A1", 3)?];
    server.init(&[])?;
    let invitation = server.rutter(&["invite", "-service=web", "-uses=2"])?;

    twins.iter_mut().try_for_each(|twin| twin.spawn(&["join", &invitation]))?;
    match twins.each_mut().map(Machine::wait_until_ready) {
        [Ok(()), Err(_)] => {}
        [Err(_), Ok(())] => twins.reverse(),
        both => bail!("{both:?}"),
    }
    let [first, second] = &mut twins;
    ensure!(second.log().contains("in use"), "{}", second.log());

    for words in
        ["services register -name=web -port=80", "why web", "status", "drain web@a1", "reload"]
    {
        eventually(words, || first.rutter(&Vec::from_iter(words.split(' '))))?;
    }
    for words in ["services register -name=db", "invite", "invite list", "keyring -list"] {
        fails_with(first.rutter(&Vec::from_iter(words.split(' '))), "denied")?;
    }

    server.rutter(&["operator", "shut-out", "-force", "stolen"])?;
    for (flag, cause) in [
        ("-node=A1", "living node"),
        ("-node=S1", "in use by a server"),
        ("-node=Stolen", "shut it out"),
    ] {
        fails_with(second.join(&invitation, &[flag]), cause)?;
    }
    let as_server = r#"-hcl=auto_encrypt { dns_san = ["server.dc1.consul"] }"#;
    fails_with(second.join(&invitation, &["-node=a2", as_server]), "that of a server")?;

    let old_token = format!("-token={}", first.rutter(&["credentials", "-token"])?);
    server.rutter(&["acl", "token", "read", "-self", &old_token])?;
    first.kill();
    second.join(&invitation, &[])?;
    fails_with(server.rutter(&["acl", "token", "read", "-self", &old_token]), "not found")
}

#[test]
#[ignore = "full tier: namespaces"]
fn the_other_servers_admit_the_replacement_of_the_first() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.machine("s1", 1)?;
    let mut others = [site.machine("s2", 2)?, site.machine("s3", 3)?];
    first.init(&[])?;
    for other in &mut others {
        other.join(&first.rutter(&["invite", "-server"])?, &[])?;
    }
    has_three_voters(&first, "10.0.0.1:")?;

    let for_server = first.rutter(&["invite", "-server"])?;
    first.kill();

    let mut replacement = site.machine("new", 4)?;
    let for_agent = eventually("a leader", || others[0].rutter(&["invite"]))?;
    fails_with(replacement.join(&for_agent, &["-node=s1"]), "in use by a server")?;
    replacement.join(&for_server, &["-node=s1"])?;
    has_three_voters(&replacement, "10.0.0.4:")
}

#[test]
#[ignore = "full tier: namespaces"]
fn the_port_closes_each_conversation_that_leaves_the_protocol() -> Result<()> {
    // For each input, prints how many messages arrive until the server closes the connection.
    const SCRIPT: &str = r"
import socket, ssl
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE
for sent in [b'invited9', b'invited1\xff\xff\xff\xff', b'invited1' + bytes(4), b'invited1' + bytes(40)]:
    stream = context.wrap_socket(socket.create_connection(('10.0.0.1', 8300), 40))
    stream.sendall(sent)
    reader, count = stream.makefile('rb'), 0
    while length := reader.read(4):
        reader.read(int.from_bytes(length, 'big'))
        count += 1
    print(count, end=' ')";

    require(&["python3"]);
    let site = Site::new()?;
    let server = site.first_server()?;

    let counts = printed(server.host.command(&["python3", "-c", SCRIPT]))?;
    ensure!(counts.trim() == "0 0 1 2", "{counts}");
    Ok(())
}

fn has_three_voters(server: &Machine, address: &str) -> Result<()> {
    eventually("three voters", || {
        let peers = server.rutter(&["operator", "raft", "list-peers"])?;
        let voters = Vec::from_iter(peers.lines().filter(|line| line.contains("true")));
        ensure!(voters.len() == 3 && voters.concat().contains(address), "{peers}");
        Ok(())
    })
}

/// Runs a command at a node, with the management token if this directory has one.
fn manage(node: &Node, directory: &Path, words: &str) -> Result<String> {
    let token = fs::read_to_string(directory.join("management.token")).unwrap_or_default();

    let mut command = node.cli().command(&Vec::from_iter(words.split(' ')));
    command.current_dir(directory).env("CONSUL_HTTP_TOKEN", token.trim());
    Ok(printed(command)?.trim().to_owned())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_long_invitation_outlives_its_root_and_the_gossip_key() -> Result<()> {
    on_hosts(2, |cluster| {
        let directory = tempfile::tempdir()?;
        let here = directory.path();
        let [server, agent] = &mut cluster.nodes[..] else { unreachable!("two hosts") };
        let clock = server.use_clock()?;
        server.start_with(&["-bootstrap"])?;

        fails_with(manage(server, here, "invite"), "not secured")?;
        manage(server, here, "operator secure")?;
        let invitation = manage(server, here, "invite -uses=unlimited -ttl=unlimited")?;

        let old: Vec<String> =
            serde_json::from_slice(&fs::read(server.data().join("serf/local.keyring"))?)?;
        let new = manage(server, here, "keygen")?;
        for (action, key) in [("install", &new), ("use", &new), ("remove", &old[0])] {
            manage(server, here, &format!("keyring -{action}={key}"))?;
        }
        for _ in 0..2 {
            manage(server, here, "connect ca rotate")?;
        }

        server.take().kill()?;
        clock.set(20 * DAY)?;
        server.start()?;
        eventually("the removal of the former roots", || {
            let own: serde_json::Value =
                serde_json::from_slice(&fs::read(server.data().join("tls/node.json"))?)?;
            ensure!(
                own["roots"].to_string().matches("BEGIN CERTIFICATE").count() == 1,
                "more than one root"
            );
            Ok(())
        })?;

        let mut join = Launch::bare(&["join", &invitation, "-dir"]).args(&[here.join("node")]);
        join = join.env("HOME", here).env("XDG_CONFIG_HOME", here);
        for (name, value) in clock.env()? {
            join = join.env(name, value);
        }

        let join = join.under(&agent.host.enter());
        join.spawn()?.wait_for_output(&[" is ready as "]).map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_prepared_machine_takes_over_the_name_of_a_lost_agent() -> Result<()> {
    on_hosts(3, |cluster| {
        let directory = tempfile::tempdir()?;
        let here = directory.path();
        let [server, agents @ ..] = &mut cluster.nodes[..] else { unreachable!("three hosts") };
        server.start_with(&["-bootstrap"])?;
        manage(server, here, "operator secure")?;

        for agent in agents {
            manage(server, here, &format!("operator secure -prepare={}", agent.data().display()))?;
            agent.use_client_agent();
            agent.start_with(&["-node=a1", "-retry-join=10.0.77.1", "-retry-interval=200ms"])?;
            eventually("a write", || agent.http().put_ok("/v1/kv/key", "value"))?;

            let tokens = manage(server, here, "acl token list")?;
            ensure!(!tokens.contains("prepared machine"), "the voucher remains: {tokens}");

            agent.take().kill()?;
            eventually("the failure", || contains(&manage(server, here, "members")?, &["failed"]))?;
        }

        fails_with(
            manage(server, here, "operator secure -prepare=new -http-addr=10.0.77.1:1"),
            "rutter invite",
        )
    })
}
