//! TLS between servers and agents, with certificates in files and from `auto_encrypt`.

use super::{Authority, curl};
use anyhow::{Result, ensure};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::expect::replicates;
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use std::os::unix::fs::PermissionsExt;

pub(super) const STRICT: &str =
    "internal_rpc { verify_incoming = true verify_server_hostname = true }";
pub(super) const KEY: [&str; 2] = ["-encrypt", "i0P+gFTkLPg0h53eNYjydg=="];

pub(super) fn agent(name: &str, server: &Server) -> Launch {
    Launch::client().args(&[
        "-node",
        name,
        "-retry-interval=200ms",
        "-retry-join",
        &server.gossip.to_string(),
    ])
}

#[test]
fn only_nodes_with_a_certificate_of_the_authority_join() -> Result<()> {
    let authority = Authority::new()?;
    let other = Authority::new()?;
    let pair = authority.issue(&["-server"])?;
    let client = authority.issue(&["-client"])?;
    let [leader, follower, _third] =
        three_on_loopback_with(|launch| authority.configure(launch, &pair, STRICT))?;
    let accepted = authority.configure(agent("c1", &leader), &client, STRICT).listen()?;
    replicates(&accepted, &follower, "with TLS")?;

    let stranger = other.issue(&["-client"])?;
    let trusting = format!("-hcl=ca_file = {:?} verify_outgoing = true", authority.file());
    for (launch, cause) in [
        (agent("plain", &leader), "it sends plain text, and this port needs TLS; give it TLS"),
        (
            agent("bare", &leader).args(&[&trusting]),
            "it has no certificate, and this port has verify_incoming",
        ),
        (
            other.configure(agent("distrusting", &leader), &stranger, STRICT),
            "signed by an unknown authority",
        ),
        (
            authority.configure(agent("stranger", &leader), &stranger, STRICT),
            "it does not accept our certificate",
        ),
    ] {
        launch.listen()?.process.wait_for_output(&[cause])?;
    }
    let members = leader.client().get_json("/v1/agent/members")?;
    ensure!(members[3].is_object() && members[4].is_null(), "{members}");
    Ok(())
}

#[test]
fn the_certificate_of_an_agent_makes_no_server() -> Result<()> {
    let authority = Authority::new()?;
    let client = authority.issue(&["-client"])?;
    let outgoing = "internal_rpc { verify_outgoing = true }";
    let false_server = authority.configure(Launch::durable(), &client, outgoing).start()?;
    let careful = authority.configure(agent("c1", &false_server), &client, STRICT).listen()?;
    careful
        .process
        .wait_for_output(&["is valid for [client.dc1.consul, localhost], not server.dc1.consul"])?;
    let plain = Launch::durable().start()?;
    let joining = authority.configure(agent("c2", &plain), &client, STRICT).listen()?;
    joining.process.wait_for_output(&["it has no TLS, and this node has verify_outgoing"]).map(drop)
}

#[test]
fn an_agent_without_a_certificate_is_reached_by_the_gossip_key() -> Result<()> {
    let authority = Authority::new()?;
    let outgoing = "internal_rpc { verify_server_hostname = true }";
    let server = authority
        .configure(Launch::durable().args(&KEY), &authority.issue(&["-server"])?, outgoing)
        .start()?;
    let trusting = format!("-hcl=ca_file = {:?} verify_server_hostname = true", authority.file());
    let client = agent("c1", &server).args(&KEY).args(&[trusting]).listen()?;
    replicates(&client, &server, "no certificate")?;
    ensure!(server.cli().output(&["keyring", "-list"])?.contains("[2/2]"));
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn auto_encrypt_gives_an_agent_a_certificate_and_one_of_each_new_root() -> Result<()> {
    require(&["curl"]);
    let authority = Authority::new()?;
    let launch = Launch::durable().args(&KEY).args(&["-hcl=auto_encrypt { allow_tls = true }"]);
    let server = authority.configure(launch, &authority.issue(&["-server"])?, STRICT).start()?;
    let settings = format!(
        "-hcl=ca_file = {:?} verify_server_hostname = true auto_encrypt {{ tls = true dns_san = [\"a.test\"] }}",
        authority.file()
    );
    let launch = agent("c1", &server).args(&KEY).args(&[&settings, "-https-port=0"]);
    let file = launch.dir().join("data/tls/node.json");
    let roots = authority.path("roots.pem");
    // Verified by the active root alone.
    let serves = |client: &Server| {
        let https = client.address_of("https")?.port();
        eventually("HTTPS with the issued certificate", || {
            let listed = server.client().get_json("/v1/connect/ca/roots")?;
            let active = listed["Roots"]
                .as_array()
                .into_iter()
                .flatten()
                .find(|root| root["Active"] == true);
            std::fs::write(
                &roots,
                active.and_then(|root| root["RootCert"].as_str()).unwrap_or_default(),
            )?;
            let resolve = format!("a.test:{https}:127.0.0.1");
            curl(
                &format!("https://a.test:{https}/v1/agent/self"),
                &["--cacert", &roots, "--resolve", &resolve],
            )
        })
    };
    let client = launch.listen()?;
    replicates(&client, &server, "first")?;
    serves(&client)?;
    ensure!(std::fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);
    server.cli().output(&["connect", "ca", "rotate"])?;
    serves(&client)?;
    replicates(&client, &server, "rotated")?;
    client.kill()?;
    replicates(&launch.listen()?, &server, "restarted")
}
