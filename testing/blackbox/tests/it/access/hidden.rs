//! For random rules and catalogs, nothing shows a row that the rules deny, and everything else is shown.
//!
//! Each row has a mark that no request contains: its address, value or tag. The rules are evaluated here by a search of
//! all of them, independently of the program.

use super::{Caller, ROOT, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::rng::Rng;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};
use std::fmt::Write;
use testkit::scheduled;

/// How many catalogs there are, and how many sets of rules for each; `RUTTER_SEEDS` raises the first.
const SEEDS: u64 = 1;
const RULE_SETS: usize = 5;

/// Names of which some are prefixes of others.
const NAMES: [&str; 4] = ["xa", "xab", "xb", "xbb"];
const KINDS: [&str; 6] = ["node", "service", "key", "session", "event", "query"];

/// A row's mark, and the names that a token must be allowed to read to see it.
struct Row {
    mark: String,
    needs: Vec<(&'static str, &'static str)>,
}

/// A kind, whether the rule is for a prefix, a name, and an access by its precedence.
struct Rules(Vec<(&'static str, bool, &'static str, usize)>);

impl Rules {
    fn random(rng: &mut Rng) -> Rules {
        let mut rules = Vec::new();
        for kind in KINDS {
            rules.extend((rng.below(4) > 0).then_some((kind, true, "", 0)));
            for _ in 0..rng.below(4) {
                rules.push((kind, rng.below(2) == 0, rng.pick(&NAMES), rng.pick(&[0, 1, 2, 2])));
            }
        }
        Rules(rules)
    }

    fn text(&self) -> String {
        let mut text = "operator = \"read\" agent_prefix \"\" { policy = \"read\" }\n".to_owned();
        for (kind, is_prefix, name, access) in &self.0 {
            let suffix = if *is_prefix { "_prefix" } else { "" };
            let access = ["read", "write", "deny"][*access];
            writeln!(text, "{kind}{suffix} {name:?} {{ policy = {access:?} }}").expect("a string");
        }
        text
    }

    fn show(&self, row: &Row) -> bool {
        row.needs.iter().all(|(kind, name)| {
            let rules = self.0.iter().filter(|(of, is_prefix, rule, _)| {
                of == kind && if *is_prefix { name.starts_with(rule) } else { name == rule }
            });
            rules
                .max_by_key(|(_, is_prefix, rule, access)| (!is_prefix, rule.len(), access))
                .is_some_and(|rule| rule.3 < 2)
        })
    }
}

/// Fills the catalog.
fn fill(root: &Caller, rng: &mut Rng) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut add = |mark: String, needs: &[_]| {
        rows.push(Row { mark: mark.clone(), needs: needs.to_vec() });
        mark
    };
    for (n, name) in NAMES.into_iter().enumerate() {
        let node =
            json!({ "Node": name, "Address": add(format!("10.77.0.{n}"), &[("node", name)]) });
        let with = |field: &str, value: Value| {
            let mut body = node.clone();
            body[field] = value;
            body
        };
        let output = add(format!("out-{n}-"), &[("node", name)]);
        root.put(
            "/v1/catalog/register",
            &with("Check", json!({ "CheckID": "own", "Status": "passing", "Output": output })),
        )?;
        for (s, service) in NAMES.into_iter().enumerate().filter(|_| rng.below(3) > 0) {
            let needs = [("node", name), ("service", service)];
            let address = add(format!("10.88.{n}.{s}"), &needs);
            // As in Consul, the list of services has the tags of all instances.
            let tags = [add(format!("tag-{n}-{s}-"), &needs[1..])];
            let mut body = with(
                "Service",
                json!({ "Service": service, "Address": address, "Port": 80, "Tags": tags }),
            );
            let output = add(format!("out-{n}.{s}-"), &needs);
            body["Check"] = json!({ "CheckID": service, "ServiceID": service, "Status": "passing", "Output": output });
            root.put("/v1/catalog/register", &body)?;
        }
        let flags = add(format!("9977{n}7799"), &[("key", name)]);
        root.put(
            &format!("/v1/kv/{name}?flags={flags}"),
            &json!(add(format!("value-{n}-"), &[("key", name)])),
        )?;
        let session = add(format!("session-{n}-"), &[("session", name)]);
        root.put(
            "/v1/session/create",
            &json!({ "Node": name, "Name": session, "NodeChecks": [] }),
        )?;
        let filter = add(format!("event-{n}-"), &[("event", name)]);
        root.put(&format!("/v1/event/fire/{name}?node=.*%7C{filter}"), &Value::Null)?;
        let ttl = add(format!("7{n}777s"), &[("query", name)]);
        root.ok(
            "POST",
            "/v1/query",
            &json!({ "Name": name, "Service": { "Service": name }, "DNS": { "TTL": ttl } }),
        )?;
    }
    Ok(rows)
}

const LISTS: &str = "catalog/nodes catalog/services health/state/any kv/?recurse kv/?keys session/list event/list \
    query internal/ui/nodes internal/ui/services operator/usage agent/members agent/services agent/checks \
    coordinate/nodes connect/intentions rutter/vips rutter/quotas rutter/audit";

const BY_NAME: &str = "catalog/service/_ catalog/node/_ catalog/node-services/_ health/service/_ health/node/_ \
    health/service/_?passing&cached health/service/_?near=_ health/checks/_ health/connect/_ kv/_ kv/_?raw kv/_?recurse \
    session/node/_ query/_/execute query/_/explain internal/ui/node/_ coordinate/node/_ event/list?name=_ \
    agent/health/service/name/_ rutter/why/_ rutter/why/_x rutter/why/_@xa rutter/why/_@xbb rutter/why/_.node.consul \
    rutter/why/_.service.consul rutter/why/_.query.consul rutter/drain/_@xa catalog/service/_?filter=Node%3D%3Dxa";

const TEMPLATE: &str = "{{ range nodes }}{{ .Address }} {{ end }}{{ range tree \"\" }}{{ .Value }} {{ end }}\
    {{ range services }}{{ .Tags }} {{ range service .Name }}{{ .Address }} {{ .Checks | toJSON }}{{ end }}{{ end }}";

/// All that a token gets by HTTP, each with its request.
fn by_http(reader: &Caller) -> Result<Vec<(String, String)>> {
    let named = NAMES
        .iter()
        .flat_map(|name| BY_NAME.split_whitespace().map(|path| path.replace('_', name)));
    let reverse = (0..NAMES.len()).map(|n| format!("rutter/why/{n}.0.77.10.in-addr.arpa"));
    let paths = LISTS.split_whitespace().map(str::to_owned).chain(named).chain(reverse);
    let mut all = Vec::new();
    for path in paths {
        let text = reader.get(&format!("/v1/{path}"))?.text();
        // A reverse name is an address, and executing a query shows its TTL to everyone who knows its name.
        let is_echo = |word: &&str| {
            path.contains("arpa") && word.starts_with("10.77")
                || word.ends_with("777s") && path.ends_with("execute")
        };
        all.push((
            text.split('"').filter(|word| !is_echo(word)).collect::<Vec<_>>().join(" "),
            path,
        ));
    }
    for name in NAMES {
        for operation in [
            json!({ "KV": { "Verb": "get-tree", "Key": name } }),
            json!({ "Node": { "Verb": "get", "Node": { "Node": name } } }),
            json!({ "Service": { "Verb": "get", "Node": "xa", "Service": { "ID": name } } }),
            json!({ "Check": { "Verb": "get", "Check": { "Node": "xb", "CheckID": name } } }),
        ] {
            all.push((
                reader.send("PUT", "/v1/txn", &json!([operation]))?.text(),
                operation.to_string(),
            ));
        }
    }
    Ok(all)
}

/// All that it gets by DNS and through commands.
fn by_others(server: &Server, reader: &Caller) -> Result<Vec<(String, String)>> {
    let names = NAMES.iter().enumerate().map(|(n, name)| {
        format!("{name}.node.consul ANY {name}.service.consul SRV {name}.service.consul A {name}.query.consul SRV -x 10.77.0.{n} ")
    });
    let port = server.dns.port().to_string();
    let names = names.collect::<String>();
    let dig = ["dig", "@127.0.0.1", "-p", &port, "+noall", "+answer", "+additional", "+nottlid"];
    let dig: Vec<&str> = dig.into_iter().chain(names.split_whitespace()).collect();
    let mut all = vec![(blackbox::tools::run(&dig)?, "DNS".to_owned())];
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", &reader.secret);
    let template = tempfile::NamedTempFile::new()?;
    std::fs::write(&template, TEMPLATE)?;
    let template = template.path().display().to_string();
    for words in [
        &["watch", "-type=checks"][..],
        &["watch", "-type=event"],
        &["template", "-dry", &template],
    ] {
        let ran = cli.run(words)?;
        ensure!(ran.code == 0 || ran.err.contains("Permission denied"), "{words:?}: {}", ran.err);
        all.push((ran.out + &ran.err, words.join(" ")));
    }
    Ok(all)
}

fn holds(seed: u64) -> Result<()> {
    let mut rng = Rng::new(seed);
    let server = start(&protected(Launch::dev(), ""))?;
    let joining = Launch::client_of(&server, "c1");
    let client = start(&joining)?;
    let root = Caller::new(&server, ROOT);
    let rows = fill(&root, &mut rng)?;
    let reader = root.issue("reader", "")?;
    for agent in [&server, &client] {
        root.at(agent).assign("dns", &reader)?;
        eventually("the events", || {
            ensure!(
                root.at(agent).ok("GET", "/v1/event/list", &Value::Null)?[NAMES.len() - 1]
                    .is_object()
            );
            Ok(())
        })?;
    }
    for (_, agent) in (0..RULE_SETS).zip([&server, &client].into_iter().cycle()) {
        let rules = Rules::random(&mut rng);
        root.at(agent).change(&reader, &rules.text())?;
        let reader = reader.at(agent);
        let seen = [by_http(&reader)?, by_others(agent, &reader)?].concat();
        for row in &rows {
            let showing = seen.iter().find(|(text, _)| text.contains(&row.mark));
            let mark = &row.mark;
            let needs = &row.needs;
            ensure!(
                showing.is_some() == rules.show(row),
                "seed {seed}: {mark} of {needs:?} in {showing:?} with\n{}",
                rules.text()
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn exactly_the_rows_that_the_rules_allow_are_shown() -> Result<()> {
    let seeds = std::env::var("RUTTER_SEEDS").map_or(Ok(SEEDS), |text| text.parse())?;
    scheduled::seeds(1..seeds + 1, 4).try_for_each(holds)
}
