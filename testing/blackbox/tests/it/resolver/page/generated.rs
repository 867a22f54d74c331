//! Generated catalogs through each caching resolver, with the lines of the manual. Whatever a resolver has cached from
//! earlier queries, it must return what the agent does.
//!
//! The resolver is also the agent's recursor, so reverse look-ups of unknown addresses go round in a circle.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::netns::Host;
use blackbox::rng::Rng;
use blackbox::tools::require;
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};

use super::super::{dnsmasq, host, put, rutter};
use super::{UPSTREAM, dnsmasq_configuration, printed, start, unbound_configuration};

/// The names outside our zones: with an address of each family, with both, and behind two aliases.
const HOSTS: [&str; 4] = ["four.example", "six.example", "both.example", "cluster.example"];
const RECORDS: [&str; 7] = [
    "--local=/example/",
    "--host-record=known.example,192.0.2.7",
    "--host-record=four.example,192.0.2.4,60",
    "--host-record=six.example,2001:db8::6,60",
    "--host-record=both.example,192.0.2.5,2001:db8::5,60",
    "--cname=writer.example,both.example,60",
    "--cname=cluster.example,writer.example,60",
];

const NODES: u8 = 8;
const SERVICES: usize = 24;

/// A name and a type.
type Query = (String, &'static str);

/// The response code, and the data of the records that have the queried type.
type Outcome = (String, BTreeSet<String>);

fn register(host: &Host, registration: &Value) -> Result<()> {
    put(host, "/v1/catalog/register", &registration.to_string())
}

/// Registers nodes and services, and returns queries for all of them.
fn generate(host: &Host, dice: &mut Rng) -> Result<Vec<Query>> {
    let mut queries = Vec::new();

    for number in 0..NODES {
        let address = match number % 2 {
            0 => format!("10.1.0.{number}"),
            _ => dice.pick(&HOSTS).to_owned(),
        };
        let meta = if dice.one_in(2) { json!({ "rack": "r1" }) } else { json!({}) };
        register(
            host,
            &json!({ "Node": format!("m{number}"), "Address": address, "NodeMeta": meta }),
        )?;

        queries.extend(
            ["A", "AAAA", "TXT", "MX"].map(|qtype| (format!("m{number}.node.consul"), qtype)),
        );
        queries.push((format!("{number}.0.1.10.in-addr.arpa"), "PTR"));
    }

    let mut names: Vec<String> = Vec::new();
    for number in 0..SERVICES {
        let service = format!("{}-{number}", if dice.one_in(2) { "kept" } else { "brief" });

        // With different host names, each response would have another one.
        let host_name = match dice.below(3) {
            0 if number > 0 => names[dice.below(number as u64) as usize].clone(),
            1 => format!("m{}.node.consul", dice.below(NODES.into())),
            _ => dice.pick(&HOSTS).to_owned(),
        };
        for port in 1..=1 + dice.below(3) {
            let address = match dice.below(5) {
                0 => format!("10.2.{number}.{port}"),
                1 => format!("fd00::{number}:{port}"),
                _ => host_name.clone(),
            };
            let instance = json!({ "ID": format!("{service}-{port}"), "Service": service, "Address": address, "Port": port });
            register(host, &json!({ "Node": "m0", "SkipNodeUpdate": true, "Service": instance }))?;
        }

        let name = format!("{service}.service.consul");
        queries.extend(["A", "AAAA", "SRV", "MX"].map(|qtype| (name.clone(), qtype)));
        names.push(name);
    }

    Ok(queries)
}

/// Sends the queries one after the other.
fn outcomes(host: &Host, port: &str, queries: &[Query]) -> Result<Vec<Outcome>> {
    let mut words = vec!["dig", "@127.0.0.1", "-p", port, "+noall", "+comments", "+answer"];
    words.extend(queries.iter().flat_map(|(name, qtype)| [name.as_str(), qtype]));
    let output = host.run(&words)?;

    let outcome = |(response, (_, qtype)): (&str, &Query)| {
        let code = response.split(',').next().unwrap_or_default().to_owned();
        let records = response.lines().skip(1).filter(|line| !line.starts_with(';'));
        let fields = records.map(|line| Vec::from_iter(line.split_whitespace()));
        (code, fields.filter(|it| it.get(3) == Some(qtype)).map(|it| it[4..].join(" ")).collect())
    };
    let outcomes = Vec::from_iter(output.split("status: ").skip(1).zip(queries).map(outcome));
    ensure!(outcomes.len() == queries.len(), "{output}");
    Ok(outcomes)
}

fn check(seed: u64, words: &[&str], configuration: &str) -> Result<()> {
    require(&words[..1]);
    let host = host()?;
    host.run(&["ip", "address", "add", UPSTREAM, "dev", "lo"])?;
    let _upstream = dnsmasq(&host, UPSTREAM, &RECORDS)?;

    let ttls = r#"-hcl=dns_config { node_ttl = "30s" service_ttl = { "kept-*" = "30s" } }"#;
    let _agent = rutter(&host, &["-recursor=127.0.0.1", ttls])?;
    let mut dice = Rng::new(seed);
    let mut queries = generate(&host, &mut dice)?;

    let _resolver = start(&host, words, configuration)?;
    until("the resolver", SOON, || {
        contains(&host.run(&["dig", "@127.0.0.1", "+short", "known.example"])?, &["192.0.2.7"])
    })?;

    // The second round finds most responses in the cache.
    for round in 1..=2 {
        dice.shuffle(&mut queries);
        let resolved = outcomes(&host, "53", &queries)?;
        let direct = outcomes(&host, "8600", &queries)?;

        let all = queries.iter().zip(resolved.iter().zip(&direct));
        let differences = Vec::from_iter(all.filter(|(_, (resolved, direct))| resolved != direct));
        ensure!(differences.is_empty(), "seed {seed}, round {round}: {differences:#?}");

        let with_records = direct.iter().filter(|(_, records)| !records.is_empty()).count();
        ensure!(with_records > 2 * SERVICES, "only {with_records} responses have records");

        let answered = queries.iter().zip(&direct);
        let failed = Vec::from_iter(answered.filter(|(_, (code, _))| code == "SERVFAIL"));
        ensure!(failed.is_empty(), "seed {seed}, round {round}: {failed:?}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn dnsmasq_returns_what_the_agent_does() -> Result<()> {
    check(1, &["dnsmasq", "--no-daemon", "-C"], &dnsmasq_configuration()?)
}

#[test]
#[ignore = "full tier: other programs"]
fn unbound_returns_what_the_agent_does() -> Result<()> {
    check(2, &["unbound", "-d", "-c"], &unbound_configuration(r#"module-config: "iterator""#)?)
}

#[test]
#[ignore = "full tier: other programs"]
fn bind_returns_what_the_agent_does() -> Result<()> {
    let zones = printed("/etc/bind/named.conf.local")?;
    let configuration = format!(
        r#"options {{ directory "/tmp"; pid-file none; session-keyfile none; listen-on {{ 127.0.0.1; }};
        listen-on-v6 {{ none; }}; forward only; forwarders {{ {UPSTREAM}; }}; dnssec-validation no; }};
        controls {{ }};
        {zones}"#
    );

    check(3, &["named", "-g", "-n", "1", "-c"], &configuration)
}
