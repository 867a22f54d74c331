//! `examples/cluster/play` prints what its README says. It runs once, and each claim is a function.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::docker::{TOOLS, require_docker};
use blackbox::example::Play;
use blackbox::expect::contains;
use blackbox::tools::clients;

/// How long the script may take on a busy machine.
const PLAY: Duration = Duration::from_secs(600);

/// The hosts of the application, with their addresses.
const HOSTS: [(&str, &str); 2] = [("host1", "10.0.77.22"), ("host2", "10.0.77.16")];

/// What the script printed.
struct Played(String);

impl Played {
    /// The output of the command whose line begins with this text, with single spaces.
    fn after(&self, command: &str) -> Result<String> {
        let (_, rest) = self.0.split_once(&format!("\n{command}")).context(command.to_owned())?;
        let is_output = |line: &&str| !(line.starts_with("host") && line.get(5..7) == Some("$ "));
        let lines = rest.lines().skip(1).take_while(is_output);
        let lines = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        Ok(lines.collect::<Vec<_>>().join("\n").trim().to_owned())
    }

    /// The published ports carry a cluster.
    fn forms_a_cluster(&self) -> Result<()> {
        let peers = self.after("host1$ docker exec host1_agent consul operator raft list-peers")?;
        for address in ["10.0.77.22", "10.0.77.16", "10.0.77.17"] {
            ensure!(peers.contains(&format!("{address}:8300")), "{peers}");
        }
        ensure!(peers.matches(" leader ").count() == 1, "{peers}");
        Ok(())
    }

    /// A container finds a service by its bare name, and other names too.
    fn resolves_bare_names(&self) -> Result<()> {
        let getent = "host3$ docker exec host3_distributed getent hosts";
        let found = self.after(&format!("{getent} distributed_app"))?;
        for (_, address) in HOSTS {
            ensure!(
                found.contains(&format!("{address} distributed_app.service.consul")),
                "{found}"
            );
        }
        ensure!(self.after(&format!("{getent} www.example.com"))? == "192.0.2.7 www.example.com");
        ensure!(
            self.after("host3$ dig @172.17.0.1 +short www.example.com")?.starts_with("192.0.2.7")
        );
        Ok(())
    }

    /// Each host resolves the three servers. The only additional record is that of EDNS, which today's dig uses.
    fn resolves_the_servers(&self) -> Result<()> {
        for host in ["host1", "host2", "host3"] {
            let dug = self.after(&format!("{host}$ dig @172.17.0.1 consul.service.consul"))?;
            ensure!(dug.contains("flags: qr aa rd ra; QUERY: 1, ANSWER: 3, AUTHORITY: 0"), "{dug}");
            ensure!(!dug.contains("ADDITIONAL SECTION"), "{dug}");
            for last in [22, 16, 17] {
                ensure!(
                    dug.contains(&format!("consul.service.consul. 0 IN A 10.0.77.{last}")),
                    "{dug}"
                );
            }
        }
        Ok(())
    }

    /// Two elements on each of two hosts register.
    fn registers_all_elements(&self) -> Result<()> {
        let found = self.after("host3$ docker exec host3_agent consul services find")?;
        let mut expected = Vec::new();
        for (host, address) in HOSTS {
            let log = self.after(&format!("{host}$ docker logs {host}_distributed"))?;
            ensure!(
                log.matches("[consul] service distributed_app registered successfully").count()
                    == 2,
                "{log}"
            );
            expected.extend([1, 2].map(|n| format!("{address}:200{n}")));
        }
        ensure!(found.split_whitespace().eq(&expected), "{found}");
        Ok(())
    }

    /// The client prints two sentences for each element.
    fn finds_all_elements(&self) -> Result<()> {
        let log = self.after("host3$ docker logs --tail 8")?;
        let log = log.replace("10.0.77.16 and 10.0.77.22", "10.0.77.22 and 10.0.77.16");
        let lines = HOSTS.into_iter().flat_map(|(host, address)| {
            [1, 2].map(|n| {
                format!(
                    "Application distributed_app with element server{n} on port 200{n} found on node {host} ({address}).\n\
                     We can also resolve DNS - distributed_app resolves to 10.0.77.22 and 10.0.77.16."
                )
            })
        });
        // The lines may be the end of one round and the beginning of the next.
        let twice = format!("{log}\n{log}");
        ensure!(twice.contains(&lines.collect::<Vec<_>>().join("\n")), "{log}");
        Ok(())
    }

    /// Two hosts go on without the third, and the client notices.
    fn survives_a_host(&self) -> Result<()> {
        let is_left = |(host, _): &(&str, &str)| !self.0.contains(&format!("\n{host} is killed\n"));
        let [(_, address)] = HOSTS.into_iter().filter(is_left).collect::<Vec<_>>()[..] else {
            anyhow::bail!("not exactly one host was killed");
        };
        let get = "host3$ docker exec host3_agent consul kv get";
        ensure!(self.after(&format!("{get} motd"))? == "acknowledged");
        ensure!(self.after(&format!("{get} after"))? == "again");
        let log = self.after("host3$ docker logs --tail 4")?;
        contains(&log, &[&format!("distributed_app resolves to {address}.")])
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn the_example_runs_on_three_docker_hosts() -> Result<()> {
    require_docker();
    let tools = [TOOLS, &["dnsmasq", "ip", "setpriv", "unshare", "uwsgi_python3"]].concat();
    let play = Play::start("examples/cluster/play", &tools, |launch| {
        launch.env("RUTTER_CLIENTS", clients(""))
    })?;
    let played = Played(play.finish(PLAY)?);
    let claims = [
        Played::forms_a_cluster,
        Played::resolves_bare_names,
        Played::resolves_the_servers,
        Played::registers_all_elements,
        Played::finds_all_elements,
        Played::survives_a_host,
    ];
    for claim in claims {
        claim(&played).with_context(|| played.0.clone())?;
    }
    Ok(())
}
