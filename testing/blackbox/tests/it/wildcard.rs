//! An agent that listens on a wildcard address serves IPv4 and IPv6, and sees the clients' real addresses.

use anyhow::{Result, ensure};
use blackbox::expect::lacks;
use blackbox::netns::Host;
use blackbox::server::Launch;
use blackbox::tools::{require, skip};
use blackbox::wait::{SOON, until};

#[test]
#[ignore = "full tier: other programs"]
fn both_wildcards_serve_both_families() -> Result<()> {
    require(&["curl", "dig", "ip", "unshare", "nsenter"]);
    let host = match Host::alone("host1") {
        Ok(host) => host,
        Err(error) => {
            skip(format!("no namespace: {error:#}"));
        }
    };
    let writers = r#"http_config { allow_write_http_from = ["127.0.0.0/8"] }"#;
    for client in ["0.0.0.0", "::", "0.0.0.0 ::"] {
        let words = ["agent", "-dev", "-node", "n1", "-log-level", "debug", "-client", client];
        let launch = Launch::bare(&words).args(&["-advertise", "127.0.0.1", "-hcl", writers]);
        let agent = launch.under(&host.enter()).spawn()?;
        until("an agent that answers", SOON, || {
            let leader = host.curl(&["http://127.0.0.1:8500/v1/status/leader"])?;
            ensure!(leader.contains(':'), "{leader}");
            Ok(())
        })?;
        let write = |address: &str| {
            host.curl(&["-X", "PUT", "-d", "1", &format!("http://{address}:8500/v1/kv/a")])
        };
        // An IPv4 client is matched as IPv4, although its address on the socket is ::ffff:127.0.0.1.
        write("127.0.0.1")?;
        ensure!(write("[::1]").is_err(), "{client}: a write from ::1 was accepted");
        host.curl(&["http://[::1]:8500/v1/kv/a?raw"])?;
        for server in ["@127.0.0.1", "@127.0.0.2", "@::1"] {
            for way in ["+notcp", "+tcp"] {
                // `dig` ignores a response from another address than it queried.
                let words = ["dig", server, "-p", "8600", "+short", way, "n1.node.consul"];
                let found = host.run(&[&words[..], &["+tries=1"]].concat())?;
                ensure!(found.trim() == "127.0.0.1", "{client} {server} {way}: {found}");
            }
        }
        lacks(&agent.wait_for_output(&["peer=127.0.0.1:", "peer=[::1]:"])?, "::ffff:")?;
    }
    Ok(())
}
