//! When a server without a cluster creates one, and of which servers.
//!
//! Each waiting server decides for itself from the members that it knows. Only one server may
//! create the cluster: among the servers with `-bootstrap-expect`, the server with the lowest Raft
//! ID. The others wait until it adds them.
//!
//! | the alive servers of the datacenter | this server |
//! |---|---|
//! | fewer than expected | waits |
//! | one is in a cluster, or creates one of itself (`-bootstrap`) | waits until that one's leader adds it |
//! | one expects another number | waits, and reports it |
//! | enough | creates the cluster, or waits for the one that does |
//!
//! Source: Consul, "Bootstrapping a datacenter": servers without an expectation count and are included; another
//! non-zero expectation or a server with `-bootstrap` stops it.

use crate::tags::ServerTags;

/// A server that is alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Candidate {
    /// The node's name.
    pub name: String,
    /// Its address for other servers, as `ip:port`.
    pub address: String,
    /// What it publishes about itself by gossip.
    pub tags: ServerTags,
}

/// What a waiting server does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Wait for more servers.
    Wait {
        /// How many servers it expects; 0 if no server was started with `-bootstrap-expect`.
        expected: u32,
        /// How many servers are alive, including this one.
        found: u32,
    },
    /// Wait to be added to the cluster that the named server is in, or is going to create.
    Join(String),
    /// Wait until an operator has corrected the configuration.
    Blocked(String),
    /// Create a cluster of these servers.
    Found(Vec<Candidate>),
}

/// Decides what the server `own`, which is in no cluster, does next. `servers` includes that server.
pub(crate) fn next_step(own: u64, servers: &[Candidate]) -> Step {
    let of_cluster = servers.iter().find(|server| server.tags.cluster.is_some());
    if let Some(server) = of_cluster.or_else(|| servers.iter().find(|one| one.tags.bootstrap)) {
        return Step::Join(server.name.clone());
    }

    let found = u32::try_from(servers.len()).unwrap_or(u32::MAX);
    let own_tags = servers.iter().find(|server| server.tags.log == own).map(|server| &server.tags);
    let expecting = || servers.iter().filter_map(|server| Some((server, server.tags.expect?)));
    let founder = expecting().map(|(server, _)| server).min_by_key(|server| server.tags.log);

    let Some(expected) = own_tags.and_then(|tags| tags.expect) else {
        return match founder {
            Some(founder) => Step::Join(founder.name.clone()),
            None => Step::Wait { expected: 0, found },
        };
    };

    if let Some((other, theirs)) = expecting().find(|(_, theirs)| *theirs != expected) {
        let name = &other.name;
        return Step::Blocked(format!(
            "this server expects {expected} servers and {name} expects {theirs}; start all servers with the same \
             -bootstrap-expect, or only one with it"
        ));
    }
    if found < expected {
        return Step::Wait { expected, found };
    }

    match founder {
        Some(founder) if founder.tags.log != own => Step::Join(founder.name.clone()),
        _ => Step::Found(servers.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server as `NAME EXPECT [bootstrap|member]`: its ID in the log is the position in the alphabet.
    fn server(text: &str) -> Candidate {
        let mut words = text.split(' ');
        let name = words.next().expect("a name").to_owned();
        let mut tags =
            ServerTags { log: u64::from(name.as_bytes()[0] - b'a'), ..Default::default() };
        for word in words {
            match word {
                "bootstrap" => tags.bootstrap = true,
                "member" => tags.cluster = Some(7),
                number => tags.expect = Some(number.parse().expect("a number")),
            }
        }
        Candidate { address: format!("{name}:8300"), name, tags }
    }

    /// What each of these servers does, in their order.
    #[track_caller]
    fn check(servers: &[&str], expected: &[&str]) {
        let servers: Vec<Candidate> = servers.iter().map(|text| server(text)).collect();
        let shown = |own: &Candidate| match next_step(own.tags.log, &servers) {
            Step::Wait { expected, found } => format!("waits {found}/{expected}"),
            Step::Join(name) => format!("joins {name}"),
            Step::Blocked(_) => "blocked".to_owned(),
            Step::Found(all) => {
                let names: Vec<&str> = all.iter().map(|one| one.name.as_str()).collect();
                format!("founds {}", names.join(" "))
            }
        };
        assert_eq!(servers.iter().map(shown).collect::<Vec<_>>(), expected, "{servers:?}");
    }

    #[test]
    fn one_server_creates_the_cluster_when_all_are_there() {
        check(&["a 3"], &["waits 1/3"]);
        check(&["a 3", "b 3"], &["waits 2/3", "waits 2/3"]);
        check(&["a 3", "b 3", "c 3"], &["founds a b c", "joins a", "joins a"]);
        check(&["c 2", "b 2"], &["joins b", "founds c b"]);
    }

    #[test]
    fn it_is_enough_that_one_server_has_the_expectation() {
        check(&["a", "b", "c 3"], &["joins c", "joins c", "founds a b c"]);
        check(&["a", "c 3"], &["joins c", "waits 2/3"]);
        check(&["a", "b 3", "c 3"], &["joins b", "founds a b c", "joins b"]);
        check(&["a", "b"], &["waits 2/0", "waits 2/0"]);
    }

    #[test]
    fn more_servers_than_expected_are_all_included() {
        check(&["a 3", "b", "c", "d"], &["founds a b c d", "joins a", "joins a", "joins a"]);
    }

    #[test]
    fn different_expectations_create_no_cluster() {
        check(&["a 3", "b 5", "c"], &["blocked", "blocked", "joins a"]);
        check(&["a 3", "b 2"], &["blocked", "blocked"]);
    }

    #[test]
    fn nothing_is_created_beside_an_existing_cluster() {
        check(&["a 3", "b 3", "c member"], &["joins c", "joins c", "joins c"]);
        check(&["a 3", "b", "c bootstrap"], &["joins c", "joins c", "joins c"]);
        check(&["a 3", "b bootstrap", "c member"], &["joins c", "joins c", "joins c"]);
        check(&["a 3", "b 3 member"], &["joins b", "joins b"]);
    }
}
