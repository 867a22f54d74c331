//! Which agent gets the certificate of a name, and how a node is shut out.

use super::Authority;
use super::nodes::{KEY, STRICT, agent};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::replicates;
use blackbox::server::{Launch, Server};

const ID: &str = "-node-id=7a1c0e52-0000-4000-8000-000000000001";

/// A server that issues certificates to agents.
struct Issuer(Authority, Server);

impl Issuer {
    fn start(more: &str) -> Result<Issuer> {
        let authority = Authority::new()?;
        let settings = format!("-hcl=auto_encrypt {{ allow_tls = true }} {more}");
        let launch = Launch::durable().args(&KEY).args(&[settings]);
        let server =
            authority.configure(launch, &authority.issue(&["-server"])?, STRICT).start()?;
        Ok(Issuer(authority, server))
    }

    /// An agent that has only the gossip key.
    fn applicant(&self, name: &str) -> Launch {
        self.applicant_through(name, &self.1)
    }

    fn applicant_through(&self, name: &str, member: &Server) -> Launch {
        let settings = format!(
            "-hcl=ca_file = {:?} verify_server_hostname = true auto_encrypt {{ tls = true }} service {{ name = \"web\" }}",
            self.0.file()
        );
        agent(name, member).args(&KEY).args(&[settings])
    }

    fn serves(&self, launch: &Launch) -> Result<Server> {
        let agent = launch.listen()?;
        replicates(&agent, &self.1, &agent.http.to_string())?;
        Ok(agent)
    }

    fn has(&self, path: &str, words: &str, expected: bool) -> Result<()> {
        eventually(words, || {
            let text = self.1.client().get(path)?.text();
            ensure!(text.contains(words) == expected, "{path}: {text}");
            Ok(())
        })
    }

    fn run(&self, line: &str) -> Result<String> {
        self.1.cli().output(&line.split(' ').collect::<Vec<_>>())
    }
}

#[test]
#[ignore = "full tier: slow"]
fn the_gossip_key_gets_no_certificate_for_the_name_of_another_node() -> Result<()> {
    for has_file in [false, true] {
        let issuer = Issuer::start("")?;
        let first = match has_file {
            false => issuer.applicant("c1"),
            true => issuer.0.configure(
                agent("c1", &issuer.1).args(&KEY),
                &issuer.0.issue(&["-client"])?,
                STRICT,
            ),
        };
        let first = issuer.serves(&first.args(&[ID]))?;
        issuer.has("/v1/catalog/node/c1", "lan", true)?;
        first.kill()?;

        let second = issuer.applicant("c1").args(&[ID]);
        let refused = second.listen()?;
        issuer.has("/v1/rutter/health", "c1 gets no certificate", true)?;
        refused.kill()?;
        ensure!(!second.dir().join("data/tls/node.json").exists());

        issuer.has("/v1/health/node/c1", "critical", true)?;
        issuer.run("force-leave c1")?;
        issuer.has("/v1/catalog/nodes", "\"c1\"", false)?;
        issuer.serves(&second)?;
    }
    Ok(())
}

#[test]
fn a_name_stays_with_its_data_directory_until_the_agent_leaves() -> Result<()> {
    let issuer = Issuer::start("")?;
    let launch = issuer.applicant("c1");
    issuer.serves(&launch)?.kill()?;
    std::fs::remove_file(launch.dir().join("data/tls/node.json"))?;
    issuer.serves(&launch)?.stop()?;
    issuer.serves(&issuer.applicant("c1")).map(drop)
}

#[test]
#[ignore = "full tier: slow"]
fn a_new_machine_takes_over_the_name_of_a_dead_one_without_an_operator() -> Result<()> {
    let issuer = Issuer::start("")?;
    let dead =
        issuer.serves(&issuer.applicant("c1").args(&[r#"-hcl=service { name = "old" }"#]))?;
    issuer.has("/v1/catalog/service/old", "\"c1\"", true)?;
    dead.kill()?;
    issuer.has("/v1/health/node/c1", "critical", true)?;

    let _new = issuer.serves(&issuer.applicant("c1"))?;
    issuer.has("/v1/health/service/web?passing", "\"c1\"", true)?;
    issuer.has("/v1/catalog/service/old", "\"c1\"", false)
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_replaces_a_certificate_that_rebuilt_servers_refuse() -> Result<()> {
    let issuer = Issuer::start("")?;
    let agent = issuer.serves(&issuer.applicant("c1"))?;

    let Issuer(authority, lost) = issuer;
    let ports = [
        format!("-server-port={}", lost.server.port()),
        format!("-serf-lan-port={}", lost.gossip.port()),
    ];
    lost.kill()?;
    let launch =
        Launch::durable().args(&KEY).args(&["-hcl=auto_encrypt { allow_tls = true }"]).args(&ports);
    let rebuilt = authority.configure(launch, &authority.issue(&["-server"])?, STRICT).start()?;

    replicates(&agent, &rebuilt, "after the loss")
}

#[test]
fn an_agent_without_a_certificate_joins_through_another_agent() -> Result<()> {
    let issuer = Issuer::start("")?;
    let first = issuer.serves(&issuer.applicant("c1"))?;

    issuer.serves(&issuer.applicant_through("c2", &first)).map(drop)
}

#[test]
fn a_file_that_names_a_node_is_of_no_use_to_another() -> Result<()> {
    let issuer = Issuer::start("")?;
    let pair = issuer.0.issue(&["-client", "-additional-dnsname=c1.client.dc1.consul"])?;
    let named = |name| issuer.0.configure(agent(name, &issuer.1).args(&KEY), &pair, STRICT);
    let _own = issuer.serves(&named("c1"))?;
    let _other = named("c2").listen()?;
    issuer.has("/v1/rutter/health", "this agent is c2, and has the certificate of c1", true)
}

#[test]
#[ignore = "full tier: slow"]
fn a_node_that_is_shut_out_stays_out_until_it_is_admitted() -> Result<()> {
    let issuer = Issuer::start("")?;
    let launch = issuer.applicant("c1");
    let agent = issuer.serves(&launch)?;
    issuer.has("/v1/catalog/service/web", "\"c1\"", true)?;
    let backup = issuer.0.path("before.snap");
    issuer.run(&format!("snapshot save {backup}"))?;
    ensure!(
        issuer.run("operator shut-out n1").is_err() && issuer.run("operator shut-out c2").is_err()
    );

    for line in ["operator shut-out C1".to_owned(), format!("snapshot restore {backup}")] {
        issuer.run(&line)?;
        issuer.has("/v1/catalog/nodes", "\"c1\"", false)?;
        ensure!(agent.client().put("/v1/kv/late", "")?.status != 200);
    }
    agent.process.wait_for_output(&["has shut c1 out"])?;
    agent.kill()?;

    // A node drops a certificate that is refused, and that must not let this one in again.
    std::fs::remove_file(launch.dir().join("data/tls/node.json"))?;
    let applicant = launch.listen()?;
    applicant.process.wait_for_output(&["has shut c1 out"])?;
    ensure!(!launch.dir().join("data/tls/node.json").exists(), "it has a certificate");
    applicant.kill()?;

    issuer.run("operator shut-out -undo c1")?;
    let _agent = issuer.serves(&launch)?;
    issuer.has("/v1/catalog/service/web", "\"c1\"", true)
}

#[test]
#[ignore = "full tier: slow"]
fn a_root_is_replaced_before_it_ends() -> Result<()> {
    let short = r#"connect { ca_config { root_cert_ttl = "15s" leaf_cert_ttl = "4s" SkipValidate = true } }"#;
    let issuer = Issuer::start(short)?;
    let agent = issuer.serves(&issuer.applicant("c1"))?;
    let first = issuer.1.client().get_json("/v1/connect/ca/roots")?["ActiveRootID"].to_string();
    eventually("the first root to leave the list", || {
        let leaf = agent.client().get("/v1/agent/connect/ca/leaf/web")?;
        assert_eq!(leaf.status, 200, "{}", leaf.text());
        let roots = issuer.1.client().get_json("/v1/connect/ca/roots")?;
        ensure!(!roots.to_string().contains(&first), "it is still listed");
        Ok(())
    })?;
    replicates(&agent, &issuer.1, "rotated")
}
