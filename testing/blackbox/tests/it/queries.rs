//! Prepared queries in DNS and in `why`, `near`, and the commands `rtt` and `config`.

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

/// A server with `web` on the nodes a to e, at 10.0.0.1 to 5. They are on a line, 1, 4, 9, 16 and 25 ms from its
/// start; the instance on e is critical.
fn start() -> Result<(Server, Cli)> {
    let server = Launch::dev().start()?;
    let mut http = server.client();
    for (number, node) in (1..).zip(["a", "b", "c", "d", "e"]) {
        let status = if node == "e" { "critical" } else { "passing" };
        let row = json!({ "Node": node, "Address": format!("10.0.0.{number}"),
            "Service": { "Service": "web", "Port": 80, "Tags": [node] },
            "Check": { "Name": "up", "ServiceID": "web", "Status": status } });
        http.register_in_catalog(&row)?;
        place(&server, node, number * number)?;
    }
    let cli = server.cli();
    Ok((server, cli))
}

fn place(server: &Server, node: &str, ms: i32) -> Result<()> {
    let vec = [f64::from(ms) / 1000.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
    let update = json!({ "Node": node, "Coord": { "Vec": vec, "Error": 0.2 } });
    server.client().put_ok("/v1/coordinate/update", update.to_string()).map(drop)
}

fn create(server: &Server, query: &Value) -> Result<String> {
    let response = server.client().send("POST", "/v1/query", query.to_string().as_bytes())?;
    Ok(response.expect_status(200)?.json()?["ID"].as_str().unwrap_or_default().to_owned())
}

/// The status, and the first character of each target or the last of each address, in the order of the answer.
fn dug(server: &Server, words: &str) -> Result<String> {
    let dug = server.dig(words)?;
    let data = dug.answer.iter().filter_map(|record| record.rsplit(' ').next());
    let short = |data: &str| data.chars().nth(if data.ends_with('.') { 0 } else { data.len() - 1 });
    Ok(format!("{} {}", dug.status, data.filter_map(short).collect::<String>()))
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_returns_the_nearest_instances_first() -> Result<()> {
    let (server, _) = start()?;
    create(&server, &json!({ "Name": "by.ip", "Service": { "Service": "web", "Near": "_ip" } }))?;
    let service = json!({ "Service": "web", "Near": "${name.suffix}", "Tags": ["!a"] });
    let kind = json!({ "Type": "name_prefix_match" });
    let template =
        create(&server, &json!({ "Name": "from-", "Template": kind, "Service": service }))?;
    create(&server, &json!({ "Name": "none", "Service": { "Service": "web", "Tags": ["e"] } }))?;
    for (words, expected) in [
        ("by.ip.query.consul A +subnet=10.0.0.4", "NOERROR 4321"),
        ("by.ip.query.dc1.consul SRV +tcp +subnet=10.0.0.2/32", "NOERROR bacd"),
        ("_from-d._tcp.query.consul SRV", "NOERROR dcb"),
        ("from-a.query.consul A +noedns", "NOERROR 234"),
        ("from-a.query.consul AAAA", "NOERROR "),
        ("ip.query.consul A", "NOERROR "),
        ("_tcp.query.consul A", "NOERROR "),
        ("none.query.consul A", "NXDOMAIN "),
        ("other.query.consul A", "NXDOMAIN "),
        (&format!("{template}.query.consul A"), "SERVFAIL "),
    ] {
        // A random order would be the expected one too rarely.
        for _ in 0..3 {
            let got = dug(&server, words)?;
            ensure!(got == expected, "{words}: {got}");
        }
    }
    server.stop()
}

#[test]
fn why_explains_the_name_of_a_query() -> Result<()> {
    let (server, cli) = start()?;
    let service = json!({ "Service": "web", "Tags": ["!a"], "NodeMeta": { "rack": "1" } });
    create(&server, &json!({ "Name": "racked", "Service": service }))?;
    let service = json!({ "Service": "web", "IgnoreCheckIDs": ["up"] });
    create(&server, &json!({ "Name": "all", "Service": service }))?;
    for (name, code, parts) in [
        (
            "racked",
            2,
            &["it has the tag \"a\"", "its node has no metadata rack=1", "is critical"][..],
        ),
        ("all", 0, &["NOERROR with 5 records"]),
        ("other", 2, &["no prepared query has this name"]),
    ] {
        let ran = cli.run(&["why", &format!("{name}.query.consul")])?;
        ensure!(ran.code == code && parts.iter().all(|part| ran.out.contains(part)), "{ran:?}");
    }
    server.stop()
}

#[test]
fn lists_follow_the_coordinates() -> Result<()> {
    let (server, cli) = start()?;
    create(
        &server,
        &json!({ "Name": "q", "Service": { "Service": "web", "IgnoreCheckIDs": ["up"] } }),
    )?;
    let lists = [
        "catalog/nodes",
        "catalog/service/web",
        "health/service/web",
        "health/checks/web",
        "health/state/any",
        "query/q/execute",
    ];
    for (ms, expected) in [(1, "cbdae"), (10, "cabde")] {
        place(&server, "a", ms)?;
        for list in lists {
            let rows = server.client().get_json(&format!("/v1/{list}?near=C"))?;
            let rows = rows.get("Nodes").unwrap_or(&rows).as_array().into_iter().flatten();
            let nodes =
                rows.filter_map(|row| row["Node"].as_str().or(row["Node"]["Node"].as_str()));
            let nodes: String = nodes.filter(|node| *node != "n1").collect();
            ensure!(nodes == expected, "{list}: {nodes}");
        }
    }
    let table = cli.output(&["catalog", "nodes", "-near=e"])?;
    ensure!(table.lines().nth(2).is_some_and(|row| row.starts_with("d ")), "{table}");
    cli.prints(&["rtt", "b", "E"], "Estimated b <-> E rtt: 21.000 ms (using LAN coordinates)\n")?;
    cli.fails(&["rtt", "b", "x"], 1, "Could not find a coordinate for node \"x\"\n")?;
    ensure!(
        cli.output(&["rtt", "-wan", "n1.dc1"])?.starts_with("Estimated n1.dc1 <-> n1.dc1 rtt: ")
    );
    server.stop()
}

#[test]
fn config_entries_are_written_from_hcl_and_json() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli();
    let hcl = r#"kind = "service-resolver"
        name = "web"
        connect_timeout = "90s"
        subsets "v1" { only_passing = true }
        subsets "v2" { filter = "Service.Meta.v == 2" }
        load_balancer {
          policy = "maglev"
          hash_policies { source_ip = true }
          hash_policies { field = "header", field_value = "x" }
        }"#;
    let ran = cli.run_with(&["config", "write", "-"], hcl)?;
    ensure!(ran.out == "Config entry written: service-resolver/web\n", "{ran:?}");
    server.process.wait_for_output(&["has no effect", "service-resolver"])?;
    let named = ["-kind=service-resolver", "-name=web"];
    let printed = cli.output(&[&["config", "read"], &named[..]].concat())?;
    let read: Value = serde_json::from_str(&printed)?;
    ensure!(
        read["ConnectTimeout"] == "1m30s" && read["Subsets"]["v1"]["OnlyPassing"] == true,
        "{read}"
    );
    ensure!(read["LoadBalancer"]["HashPolicies"][1]["FieldValue"] == "x", "{read}");
    let ran = cli.run_with(&["config", "write", "-cas", "-"], &printed.replace("1m30s", "1s"))?;
    ensure!(
        ran.code == 1 && ran.err == "Error: Config entry not updated: service-resolver/web\n",
        "{ran:?}"
    );
    cli.prints(&["config", "list", named[0]], "web\n")?;
    let delete = [&["config", "delete"], &named[..]].concat();
    let stale = [&delete[..], &["-cas", "-modify-index=1"]].concat();
    cli.fails(&stale, 1, "Config entry not deleted: service-resolver/web\n")?;
    cli.prints(&delete, "Config entry deleted: service-resolver/web\n")?;
    cli.prints(&["config", "list", named[0]], "")?;
    cli.fails(&["config", "read", named[0]], 1, "Must specify the -name parameter\n")?;
    server.stop()
}
