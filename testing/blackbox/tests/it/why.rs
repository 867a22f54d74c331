//! Faults created on purpose: `rutter why` gives the right reason for each, and DNS the short form.

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::server::{Launch, Server};
use blackbox::tools::{printed, require};
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};
use std::process::Command;

/// Writes to the server.
type Seed = &'static [(&'static str, &'static str)];

const CATALOG: &str = "/v1/catalog/register";
const AGENT: &str = "/v1/agent/service/register";

struct Fault {
    what: &'static str,
    seed: Seed,
    /// Arguments of `rutter why`.
    query: &'static str,
    /// Texts that its output must contain, in this order.
    expected: &'static [&'static str],
    /// Arguments of `dig`, and the text of the extended error in the response.
    dug: Option<(&'static str, &'static str)>,
    /// How the fault is corrected; then all instances are served.
    undo: Undo,
}

enum Undo {
    /// There is nothing to correct except the query.
    Nothing,
    /// Requests to the server.
    By(Seed),
    /// The requests that `rutter why -format=json` recommends.
    Remedy,
}

const FAULTS: &[Fault] = &[
    Fault {
        what: "a misspelt name",
        seed: &[(
            CATALOG,
            r#"{"Node":"m1","Address":"10.0.1.1","Service":{"Service":"payments","Port":1}}"#,
        )],
        query: "paymetns",
        expected: &["no instance is registered under this name", "did you mean payments?"],
        dug: Some(("paymetns.service.consul", "no instance is registered under this name")),
        undo: Undo::Nothing,
    },
    Fault {
        what: "a critical check",
        seed: &[(
            CATALOG,
            r#"{"Node":"m2","Address":"10.0.1.2","Service":{"ID":"a1","Service":"api"},
            "Check":{"CheckID":"mem","Status":"critical","ServiceID":"a1","Output":"97 % used"}}"#,
        )],
        query: "-passing api",
        expected: &[
            "a1 on m2",
            "through HTTP from 127.0.0.1:",
            "owner: http",
            "withheld: check \"mem\" is critical",
            "output: 97 % used",
            "register it again with Status passing",
            "curl -X PUT 'http://127.0.0.1:",
        ],
        dug: Some(("api.service.consul", "a1 on m2: check \"mem\" is critical")),
        undo: Undo::Remedy,
    },
    Fault {
        what: "a critical check of the node",
        seed: &[(
            CATALOG,
            r#"{"Node":"m3","Address":"10.0.1.3","Service":{"Service":"disks"},
            "Check":{"CheckID":"disk","Status":"critical"}}"#,
        )],
        query: "-as=dns disks",
        expected: &["withheld: check \"disk\" of node m3 is critical"],
        dug: Some((
            "disks.service.consul SRV",
            "disks on m3: check \"disk\" of node m3 is critical",
        )),
        undo: Undo::Remedy,
    },
    Fault {
        what: "an instance in maintenance",
        seed: &[
            (AGENT, r#"{"ID":"shop 1","Name":"shop","Port":80}"#),
            ("/v1/agent/service/maintenance/shop%201?enable=true&reason=new+till", ""),
        ],
        query: "-as=dns shop",
        expected: &[
            "withheld: it is in maintenance",
            "output: new till",
            "`rutter maint -disable -service='shop 1'` on node n1",
        ],
        dug: Some(("shop.service.consul", "shop 1 on n1: it is in maintenance")),
        undo: Undo::Remedy,
    },
    Fault {
        what: "a node in maintenance",
        seed: &[(AGENT, r#"{"Name":"till","Port":80}"#), ("/v1/agent/maintenance?enable=true", "")],
        query: "-as=dns till",
        expected: &["withheld: node n1 is in maintenance", "`rutter maint -disable` on node n1"],
        dug: Some(("till.service.consul", "till on n1: node n1 is in maintenance")),
        undo: Undo::Remedy,
    },
    Fault {
        what: "a warning with -passing",
        seed: &[(
            CATALOG,
            r#"{"Node":"m4","Address":"10.0.1.4","Service":{"Service":"slow"},
            "Check":{"CheckID":"lag","Status":"warning","ServiceID":"slow"}}"#,
        )],
        query: "-passing slow",
        expected: &["withheld: check \"lag\" warns, and only passing instances are served"],
        dug: None,
        undo: Undo::Remedy,
    },
    Fault {
        what: "a missing tag",
        seed: &[(
            CATALOG,
            r#"{"Node":"m5","Address":"10.0.1.5","Service":{"Service":"tagged","Tags":["blue"]}}"#,
        )],
        query: "-tag=primary tagged",
        expected: &[
            "with tag primary",
            "withheld: it has no tag \"primary\"",
            "register it with the tag \"primary\"",
        ],
        dug: Some(("primary.tagged.service.consul", "no instance has this tag")),
        undo: Undo::Remedy,
    },
    Fault {
        what: "a misspelt tag",
        seed: &[(
            CATALOG,
            r#"{"Node":"m6","Address":"10.0.1.6","Service":{"Service":"spelt","Tags":["primary"]}}"#,
        )],
        query: "prinary.spelt.service.consul",
        expected: &["withheld: it has no tag \"prinary\"", "query the tag \"primary\""],
        dug: None,
        undo: Undo::Nothing,
    },
    Fault {
        what: "a removed instance",
        seed: &[
            (
                CATALOG,
                r#"{"Node":"m7","Address":"10.0.1.7","Service":{"ID":"g1","Service":"gone"}}"#,
            ),
            ("/v1/catalog/deregister", r#"{"Node":"m7","ServiceID":"g1"}"#),
        ],
        query: "gone",
        expected: &[
            "no instance is registered",
            "g1 on m7",
            "by anonymous through HTTP from 127.0.0.1:",
        ],
        dug: Some(("gone.service.consul", "no instance is registered under this name")),
        undo: Undo::By(&[(
            CATALOG,
            r#"{"Node":"m7","Address":"10.0.1.7","Service":{"ID":"g1","Service":"gone"}}"#,
        )]),
    },
    Fault {
        what: "a missing report on a TTL check",
        seed: &[(AGENT, r#"{"Name":"beat","Port":80,"Check":{"TTL":"100ms","Status":"passing"}}"#)],
        query: "-passing beat",
        expected: &[
            "withheld: check \"service:beat\" is critical",
            "output: TTL expired",
            "report it as passing: `PUT /v1/agent/check/pass/service:beat` to the agent on n1",
        ],
        dug: Some(("beat.service.consul", "beat on n1: check \"service:beat\" is critical")),
        undo: Undo::By(&[
            (AGENT, r#"{"Name":"beat","Port":80,"Check":{"TTL":"1h","Status":"passing"}}"#),
            ("/v1/agent/check/pass/service:beat", ""),
        ]),
    },
    Fault {
        what: "a check that follows another instance",
        seed: &[
            (AGENT, r#"{"Name":"lead","Port":80,"Check":{"TTL":"1h","Status":"critical"}}"#),
            (AGENT, r#"{"Name":"follow","Port":80,"Check":{"AliasService":"lead"}}"#),
        ],
        query: "-as=dns follow",
        expected: &[
            "withheld: check \"service:follow\" is critical",
            "wait until the checks that it depends on pass",
        ],
        dug: Some(("follow.service.consul", "follow on n1: check \"service:follow\" is critical")),
        undo: Undo::By(&[("/v1/agent/check/pass/service:lead", "")]),
    },
    Fault {
        what: "an id that another owner's row has",
        seed: &[(AGENT, r#"{"ID":"consul","Name":"squat","Port":80}"#)],
        query: "squat",
        expected: &[
            "consul on n1",
            "its id is taken in the catalog by leader, for service consul",
            "register it under another id",
        ],
        dug: Some(("squat.service.consul", "no instance is registered under this name")),
        undo: Undo::By(&[
            ("/v1/agent/service/deregister/consul", ""),
            (AGENT, r#"{"ID":"own","Name":"squat","Port":80}"#),
        ]),
    },
    Fault {
        what: "a_record_limit",
        seed: MANY,
        query: "-as=dns -type=A many",
        expected: &["serves 6 of 6 (4 of 6 returned: a_record_limit)"],
        dug: Some(("many.service.consul", "4 of 6 returned: a_record_limit")),
        undo: Undo::Nothing,
    },
    Fault {
        what: "udp_answer_limit",
        seed: MANY,
        query: "-as=dns -edns=512 many",
        expected: &["of 6 returned: udp_answer_limit)"],
        dug: Some((
            "+bufsize=512 +ignore many.service.consul SRV",
            "of 6 returned: udp_answer_limit",
        )),
        undo: Undo::Nothing,
    },
    Fault {
        what: "a response larger than the client accepts",
        seed: MANY,
        query: "-as=dns -edns=560 long.many.service.consul",
        expected: &["of 6 returned: response size limit"],
        dug: Some(("+bufsize=560 +ignore long.many.service.consul SRV", "response size limit")),
        undo: Undo::Nothing,
    },
    Fault {
        what: "an unknown datacenter",
        seed: &[(CATALOG, r#"{"Node":"m8","Address":"10.0.1.8","Service":{"Service":"far"}}"#)],
        query: "far.service.dc2.consul",
        expected: &["no such datacenter", "did you mean dc1?"],
        dug: Some(("far.service.dc2.consul", "no such datacenter")),
        undo: Undo::Nothing,
    },
    Fault {
        what: "an address of the wrong family",
        seed: &[(CATALOG, r#"{"Node":"m9","Address":"10.0.1.9","Service":{"Service":"four"}}"#)],
        query: "-as=dns -type=AAAA four",
        expected: &["withheld: it has no IPv6 address"],
        dug: Some(("four.service.consul AAAA", "none of its addresses is IPv6")),
        undo: Undo::By(&[(
            CATALOG,
            r#"{"Node":"m9","Address":"10.0.1.9","Service":{"Service":"four","Address":"fd00::9"}}"#,
        )]),
    },
    Fault {
        what: "a host name among IP addresses",
        seed: &[
            (CATALOG, r#"{"Node":"m10","Address":"10.0.1.10","Service":{"Service":"mixed"}}"#),
            (
                CATALOG,
                r#"{"Node":"m11","Address":"10.0.1.11","Service":{"Service":"mixed","Address":"db.example.test"}}"#,
            ),
        ],
        query: "-as=dns -type=A mixed@m11",
        expected: &["withheld: its address is the host name db.example.test, and IP addresses win"],
        dug: None,
        undo: Undo::By(&[("/v1/catalog/deregister", r#"{"Node":"m10"}"#)]),
    },
    Fault {
        what: "a name that DNS cannot carry",
        seed: &[(
            CATALOG,
            r#"{"Node":"m12","Address":"10.0.1.12","Service":{"Service":"a.dotted"}}"#,
        )],
        query: "a.dotted",
        expected: &["DNS", "DNS cannot carry this name", "HTTP  serves 1 of 1"],
        dug: None,
        undo: Undo::Nothing,
    },
    Fault {
        what: "maintenance that no agent holds",
        seed: &[(
            CATALOG,
            r#"{"Node":"m13","Address":"10.0.1.13","Service":{"ID":"x1","Service":"held"},
            "Check":{"CheckID":"_service_maintenance:x1","Status":"critical","ServiceID":"x1"}}"#,
        )],
        query: "-as=dns held",
        expected: &["withheld: it is in maintenance", "no agent has it: deregister check"],
        dug: Some(("held.service.consul", "x1 on m13: it is in maintenance")),
        undo: Undo::Remedy,
    },
    Fault {
        what: "a critical report",
        seed: &[
            (
                AGENT,
                r#"{"Name":"ill","Port":80,"Check":{"CheckID":"is it?","TTL":"1h","Status":"passing"}}"#,
            ),
            ("/v1/agent/check/fail/is%20it%3F?note=no%1B%5B2J", ""),
        ],
        query: "-passing ill",
        expected: &[
            "withheld: check \"is it?\" is critical",
            r"output: no\x1b[2J",
            "report it as passing: `PUT /v1/agent/check/pass/is%20it%3F` to the agent on n1",
        ],
        dug: None,
        undo: Undo::Remedy,
    },
    Fault {
        what: "a missing tag of an agent's instance",
        seed: &[(
            AGENT,
            r#"{"Name":"lone","Port":80,"Tags":["a"],"Meta":{"k":"v"},"Check":{"TTL":"1h","Status":"passing"}}"#,
        )],
        query: "-tag=edge lone.service.consul",
        expected: &[
            "with tag edge",
            "edge.lone.service.consul SRV",
            "/v1/health/service/lone?tag=edge",
            "withheld: it has no tag \"edge\"",
        ],
        dug: Some(("edge.lone.service.consul", "no instance has this tag")),
        undo: Undo::Remedy,
    },
    Fault {
        what: "the wrong node",
        seed: &[(CATALOG, r#"{"Node":"m14","Address":"10.0.1.14","Service":{"Service":"there"}}"#)],
        query: "there@n1",
        expected: &["service there on n1: not registered on this node", "it is on m14"],
        dug: None,
        undo: Undo::By(&[(AGENT, r#"{"Name":"there","Port":1}"#)]),
    },
    Fault {
        what: "a record type that names of this form do not have",
        seed: &[(CATALOG, r#"{"Node":"m15","Address":"10.0.1.15","Service":{"Service":"form"}}"#)],
        query: "-type=A _form._tcp.consul",
        expected: &["name _form._tcp.consul: no records of this type", "DNS   NOERROR"],
        dug: Some(("_form._tcp.consul A", "no records of this type")),
        undo: Undo::Nothing,
    },
    Fault {
        what: "a record type that only the zone has",
        seed: &[(
            CATALOG,
            r#"{"Node":"m16","Address":"10.0.1.16","Service":{"Service":"soa"},
            "Check":{"CheckID":"ill","Status":"critical"}}"#,
        )],
        query: "-as=dns -type=SOA soa",
        expected: &[
            "serves 0 of 1",
            "withheld: it has no record of this type: it is the zone's own",
            "query A, AAAA or SRV",
            "also: check \"ill\"",
        ],
        dug: None,
        undo: Undo::Nothing,
    },
    Fault {
        what: "an unknown address",
        seed: &[],
        query: "9.8.7.6.in-addr.arpa",
        expected: &["no node or service has this address", "NXDOMAIN", "9.8.7.6.in-addr.arpa PTR"],
        dug: Some(("-x 6.7.8.9", "no node or service has this address")),
        undo: Undo::Nothing,
    },
    Fault {
        what: "a node's host name among IP addresses",
        seed: &[
            (
                CATALOG,
                r#"{"Node":"m17","Address":"m17.example.test","Service":{"Service":"both"}}"#,
            ),
            (CATALOG, r#"{"Node":"m18","Address":"10.0.1.18","Service":{"Service":"both"}}"#),
        ],
        query: "-as=dns -type=A both@m17",
        expected: &[
            "withheld: its address is the host name m17.example.test, and IP addresses win",
        ],
        dug: None,
        undo: Undo::By(&[("/v1/catalog/deregister", r#"{"Node":"m18"}"#)]),
    },
];

const MANY: Seed = &[
    (
        CATALOG,
        r#"{"Node":"o1","Address":"10.0.2.1","Service":{"Service":"many","Tags":["long"],"Port":1}}"#,
    ),
    (
        CATALOG,
        r#"{"Node":"o2","Address":"10.0.2.2","Service":{"Service":"many","Tags":["long"],"Port":1}}"#,
    ),
    (
        CATALOG,
        r#"{"Node":"o3","Address":"10.0.2.3","Service":{"Service":"many","Tags":["long"],"Port":1}}"#,
    ),
    (
        CATALOG,
        r#"{"Node":"o4","Address":"10.0.2.4","Service":{"Service":"many","Tags":["long"],"Port":1}}"#,
    ),
    (
        CATALOG,
        r#"{"Node":"o5","Address":"10.0.2.5","Service":{"Service":"many","Tags":["long"],"Port":1}}"#,
    ),
    (
        CATALOG,
        r#"{"Node":"o6","Address":"10.0.2.6","NodeMeta":{"much":"LONG"},"Service":{"Service":"many","Tags":["long"],"Port":1}}"#,
    ),
];

fn write(server: &Server, seed: Seed) -> Result<()> {
    for (path, body) in seed {
        // A long text, so that one record does not fit into the response.
        server.client().put_ok(path, body.replace("LONG", &"x".repeat(250)))?;
    }
    Ok(())
}

/// The output of `rutter why`, and whether something is served.
fn why(cli: &Cli, query: &str) -> Result<(String, bool)> {
    let words: Vec<&str> = ["why"].into_iter().chain(query.split(' ')).collect();
    let ran = cli.run(&words)?;
    ensure!(ran.err.is_empty() && [0, 2].contains(&ran.code), "{query}: {ran:?}");
    Ok((ran.out, ran.code == 0))
}

fn check(server: &Server, cli: &Cli, fault: &Fault) -> Result<()> {
    let what = fault.what;
    write(server, fault.seed)?;
    until(what, SOON, || {
        let (output, _) = why(cli, fault.query)?;
        let mut rest = output.as_str();
        for part in fault.expected {
            let Some(at) = rest.find(part) else {
                anyhow::bail!("{what}: {part:?} is missing or in the wrong place:\n{output}")
            };
            rest = &rest[at + part.len()..];
        }
        let Some((question, expected)) = fault.dug else { return Ok(()) };
        let mut dig = Command::new("dig");
        dig.arg(format!("@{}", server.dns.ip())).args(["-p", &server.dns.port().to_string()]);
        dig.args(question.split(' '));
        let dug = printed(dig)?;
        let error = dug.lines().find(|line| line.contains("EDE: "));
        ensure!(error.is_some_and(|error| error.contains(expected)), "{what}: {error:?} in {dug}");
        Ok(())
    })?;
    match fault.undo {
        Undo::Nothing => return Ok(()),
        Undo::By(seed) => write(server, seed)?,
        Undo::Remedy => remedy(server, cli, fault)?,
    }
    until(what, SOON, || {
        let (output, served) = why(cli, fault.query)?;
        ensure!(served && !output.contains("withheld"), "{what} was undone:\n{output}");
        Ok(())
    })
}

/// Executes the recommended requests.
fn remedy(server: &Server, cli: &Cli, fault: &Fault) -> Result<()> {
    let words: Vec<&str> =
        ["why", "-format=json"].into_iter().chain(fault.query.split(' ')).collect();
    let response: Value = serde_json::from_str(&cli.run(&words)?.out)?;
    let causes = response["Instances"][0]["Verdicts"][0]["Causes"].as_array();
    let requests = causes.into_iter().flatten().flat_map(|cause| cause["Requests"].as_array());
    let requests: Vec<&Value> = requests.flatten().collect();
    ensure!(!requests.is_empty(), "{}: {response}", fault.what);
    for request in requests {
        let text = |key: &str| request[key].as_str().unwrap_or_default();
        ensure!(["", "n1"].contains(&text("Node")), "{request}");
        let body =
            if request["Body"].is_null() { String::new() } else { request["Body"].to_string() };
        let sent = server.client().send(text("Method"), text("Path"), body.as_bytes())?;
        sent.expect_status(200)?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn each_fault_is_explained_correctly() -> Result<()> {
    require(&["dig"]);
    assert!(FAULTS.len() >= 14);
    let limits = json!({ "dns_config": { "a_record_limit": 4 } });
    let server = Launch::dev().config(&limits).start()?;
    let cli = server.cli();
    let wrong: Vec<String> = FAULTS
        .iter()
        .filter_map(|fault| check(&server, &cli, fault).err())
        .map(|error| format!("{error:#}"))
        .collect();
    ensure!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    server.stop()
}

#[test]
fn served_names_are_explained_too() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli();
    let body =
        r#"{"Node":"m1","Address":"10.0.1.1","Service":{"Service":"web","Port":1,"Tags":["v1"]}}"#;
    server.client().put_ok(CATALOG, body)?;
    for (query, expected) in [
        ("consul", "service consul\n  DNS   serves 1 of 1"),
        ("-tag=v1 web.service.consul", "serves 1 of 1  v1.web.service.consul SRV"),
        ("-tag=V1 v1.web.service.consul", "serves 1 of 1  v1.web.service.consul SRV"),
        ("-tag=v1 _web._tcp.service.consul", "serves 1 of 1  v1.web.service.consul. SRV"),
        ("_web._tcp.consul", "serves 1 of 1  _web._tcp.consul SRV"),
        ("1.1.0.10.in-addr.arpa", "DNS   NOERROR with 1 record  1.1.0.10.in-addr.arpa PTR"),
        ("-type=ANY web", "serves 1 of 1  web.service.consul. ANY"),
        ("-type=TXT web", "serves 1 of 1  web.service.consul. TXT"),
        ("-type=SOA m1", "(no records of this type)  m1.node.consul. SOA"),
        ("-type=NS @m1", "(no records of this type)  m1.node.consul. NS"),
    ] {
        let (output, served) = why(&cli, query)?;
        ensure!(served && output.contains(expected), "{query}: {expected:?} is missing:\n{output}");
    }
    for (query, expected) in [
        ("-tag=v2 v1.web.service.consul", "Invalid tag: the name contains the tag \"v1\" already"),
        ("-tag=v1 1.1.0.10.in-addr.arpa", "Invalid tag or node"),
        (
            "-tag=a.b _web._tcp.service.dc1.consul",
            "Invalid tag: this form of DNS name cannot contain a tag",
        ),
    ] {
        let words: Vec<&str> = ["why"].into_iter().chain(query.split(' ')).collect();
        let ran = cli.run(&words)?;
        ensure!(ran.code == 1 && ran.err.contains(expected), "{query}: {ran:?}");
    }
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn extended_errors_need_edns_and_json_has_the_same_reasons() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli();
    let ran = cli.run(&["why", "-format=json", "nope"])?;
    let response: Value = serde_json::from_str(&ran.out)?;
    ensure!(ran.code == 2 && response["Absence"]["Name"] == "no_such_service", "{response}");
    require(&["dig"]);
    let mut dig = Command::new("dig");
    dig.arg(format!("@{}", server.dns.ip())).args(["-p", &server.dns.port().to_string()]);
    dig.args(["+noedns", "nope.service.consul"]);
    let dug = printed(dig)?;
    ensure!(dug.contains("NXDOMAIN") && !dug.contains("EDE"), "{dug}");
    let query = ["why", "-as=smtp", "web"];
    ensure!(cli.run(&query)?.code == 1);
    ensure!(cli.run(&["why"])?.code == 1);
    server.stop()
}
