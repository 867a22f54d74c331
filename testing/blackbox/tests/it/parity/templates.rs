//! Each function that reads the cluster, in a sink of the server, in sinks of both agents, and in `rutter template`.

use super::stage::{Node, Rights, Stage, Token};
use Rights::{Broad, OneService, SomeNodes, Unrelated};
use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::commands::Cli;
use blackbox::expect::{contains, equals};
use blackbox::own_machine::on_own_machine;
use blackbox::wait::{SOON, until};
use regex::Regex;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;

struct Template {
    /// The name of its file, whose ending selects the syntax.
    file: &'static str,
    /// Its text, or `builtin:NAME`.
    text: &'static str,
    /// The tokens that are denied one of its reads, with the permission that the finding must name.
    denied: &'static [(Rights, &'static str)],
}

const NO_SERVICE: &[(Rights, &str)] = &[(Unrelated, "service:read")];
const NO_NODE: &[(Rights, &str)] = &[(Unrelated, "node:read")];
const NO_KEY: &[(Rights, &str)] = &[(Unrelated, "key:read")];
const NO_APP_KEY: &[(Rights, &str)] = &[(Unrelated, "key:read"), (SomeNodes, "key:read")];
const ONLY_BROAD: &[(Rights, &str)] =
    &[(Unrelated, "key:read"), (OneService, "key:read"), (SomeNodes, "key:read")];

/// Each group gets a cold cache, because the rows of another group could make up for rows that it fails to fetch.
#[rustfmt::skip]
const GROUPS: &[&[Template]] = &[
    &[
        Template { file: "services.ctmpl", text: "{{ services | toJSON }}", denied: NO_SERVICE },
    ],
    &[
        Template { file: "nginx.j2", text: "builtin:nginx-services", denied: NO_SERVICE },
    ],
    &[
        Template { file: "web.ctmpl", text: r#"{{ service "web~app-1|any" | toJSON }}"#, denied: NO_SERVICE },
        Template { file: "db.j2", text: r#"{{ service("db") }}"#, denied: &[(Unrelated, "service:read"), (OneService, r#"service:read on "db""#)] },
        Template { file: "key.ctmpl", text: r#"{{ key "app/mode" }}"#, denied: NO_APP_KEY },
        Template { file: "exists.ctmpl", text: r#"{{ keyExists "app/sub/key-1" }}"#, denied: NO_KEY },
        Template { file: "default.ctmpl", text: r#"{{ keyOrDefault "app/secret/mode" "none" }}"#, denied: ONLY_BROAD },
    ],
    &[
        Template { file: "nodes.ctmpl", text: "{{ nodes | toJSON }}", denied: NO_NODE },
        Template { file: "tree.ctmpl", text: r#"{{ tree "app" | toJSON }}"#, denied: NO_KEY },
        Template { file: "ls.ctmpl", text: r#"{{ ls "app/secret" | toJSON }}"#, denied: ONLY_BROAD },
    ],
    &[
        Template { file: "node.ctmpl", text: r#"{{ node "hidden-1" | toJSON }}"#, denied: &[(Unrelated, "node:read"), (SomeNodes, r#"node:read on "hidden-1""#)] },
        Template { file: "safe-ls.ctmpl", text: r#"{{ safeLs "app/sub/" | toJSON }}"#, denied: NO_KEY },
        Template { file: "safe-tree.ctmpl", text: r#"{{ safeTree "app/secret/" | toJSON }}"#, denied: ONLY_BROAD },
        Template { file: "bamboo-services.j2", text: "{{ bamboo_services() | list }}", denied: ONLY_BROAD },
        Template { file: "datacenters.ctmpl", text: "{{ datacenters }}", denied: &[] },
        Template { file: "roots.ctmpl", text: "{{ caRoots | toJSON }}", denied: &[] },
        Template { file: "leaf.ctmpl", text: r#"{{ (caLeaf "web").ServiceURI }}"#, denied: &[(Unrelated, "service:write"), (SomeNodes, "service:write")] },
    ],
    &[
        Template { file: "connect.ctmpl", text: r#"{{ connect "web|any" | toJSON }}"#, denied: NO_SERVICE },
        Template { file: "connect-db.ctmpl", text: r#"{{ connect "db" }}"#, denied: &[(Unrelated, "service:read"), (OneService, "service:read")] },
        // An agent that caches all instances may derive the names from them.
        Template { file: "names.ctmpl", text: r#"{{ len (connect "web") }} {{ services | toJSON }}"#, denied: NO_SERVICE },
        Template { file: "nixy.j2", text: "{{ nixy_apps() | list }}", denied: NO_SERVICE },
        Template { file: "bamboo.j2", text: r#"{{ bamboo_apps() | map(attribute="Id") | list }}"#, denied: NO_SERVICE },
        Template { file: "merged.tmpl", text: r#"{{ .MergeAppsByLabel "team" }}"#, denied: NO_SERVICE },
        Template { file: "subdomains.j2", text: "builtin:nginx-subdomains", denied: NO_SERVICE },
        Template { file: "paths.j2", text: "builtin:nginx-paths", denied: NO_SERVICE },
        Template { file: "streams.j2", text: "builtin:nginx-streams", denied: NO_SERVICE },
    ],
];

/// The keys of each sink. By default, nixy's `xproxy` is the name of the host.
const SETTINGS: &str = r#"reload_interval = "0s" xproxy = "any""#;

/// The functions that the template engines leave to the agent, but that do not read the cluster.
const OF_THIS_MACHINE: &str = "addresses endpoint env envOrDefault file getenv hmacSHA256Hex mustEnv \
                               sha1sum sha256Hex sha256sum timestamp warn";

/// The functions that are implemented by the agent. All others are pure, and cannot read anything.
fn functions_of_the_agent() -> Result<Vec<String>> {
    let tables = fs::read_dir(workspace().join("base/gocompat/src/template/functions"))?;
    let mut files = tables.map(|entry| Ok(entry?.path())).collect::<Result<Vec<PathBuf>>>()?;
    for name in ["jinja.rs", "marathon/nixy.rs", "marathon/bamboo.rs"] {
        files.push(workspace().join("integrations/template/src").join(name));
    }

    let definition = Regex::new(r#"(?:of_host|add_function)\(\s*"(\w+)""#)?;
    let mut names = Vec::new();
    for file in files.iter().filter(|file| file.is_file()) {
        let code = fs::read_to_string(file)?;
        names.extend(definition.captures_iter(&code).map(|found| found[1].to_owned()));
    }

    ensure!(names.len() > 30, "the tables of functions have moved: {names:?}");
    Ok(names)
}

#[test]
fn every_function_and_built_in_template_is_compared() -> Result<()> {
    let texts = Vec::from_iter(GROUPS.iter().copied().flatten().map(|template| template.text));

    for name in functions_of_the_agent()? {
        let call = Regex::new(&format!(r"[ (.]{name}[ (]"))?;
        let is_compared = texts.iter().any(|text| call.is_match(text));
        let is_local = OF_THIS_MACHINE.split(' ').any(|local| local == name);
        ensure!(is_compared || is_local, "add a template that calls `{name}` to GROUPS");
    }

    let refusal = Cli::new().run(&["template", "-parse-only", "builtin:?"])?.err;
    let (_, built_in) = refusal.split_once("there are only ").context("no list of templates")?;
    for name in built_in.trim().split(", ") {
        let source = format!("builtin:{name}");
        ensure!(texts.contains(&source.as_str()), "add {source} to GROUPS");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_template_gives_the_same_text_or_the_same_denial_everywhere() -> Result<()> {
    on_own_machine(&[], || {
        let mut stage = Stage::start()?;

        let mut readers = Vec::new();
        for rights in [OneService, SomeNodes, Broad] {
            readers.push(Reader { token: stage.issue_for(rights)?, first: rights, second: rights });
        }
        for (name, first, second) in
            [("revoked", OneService, Unrelated), ("granted", Unrelated, SomeNodes)]
        {
            readers.push(Reader { token: stage.issue(name, "")?, first, second });
        }

        testkit::scheduled::sample(3, GROUPS)
            .try_for_each(|group| compare_group(&mut stage, group, &readers))
    })
}

/// A token, with its rights before and after the changes.
struct Reader {
    token: Token,
    first: Rights,
    second: Rights,
}

/// The sink of one template with one token, which runs on several nodes.
struct Sink<'s> {
    template: &'s Template,
    reader: &'s Reader,
    /// The text of the last rendering that was permitted.
    last_text: Option<String>,
}

/// What a node's sink has made of a template.
#[derive(Debug, PartialEq)]
struct Outcome {
    file: Option<String>,
    is_current: bool,
    findings: Value,
}

fn compare_group(stage: &mut Stage, group: &[Template], readers: &[Reader]) -> Result<()> {
    let mut sinks = Vec::new();
    for reader in readers {
        stage.set_rules(&reader.token, reader.first.rules())?;
        sinks.extend(group.iter().map(|template| Sink { template, reader, last_text: None }));
    }

    for node in [&stage.server, &stage.joined, &stage.narrow] {
        let own = sinks.iter().filter(|sink| sink.runs_on(node));
        node.configure(&own.map(|sink| sink.block(node)).collect::<Result<String>>()?)?;
    }
    stage.reload_server()?;
    stage.restart_agents_cold()?;

    for sink in &mut sinks {
        let rights = sink.reader.first;
        sink.compare(stage, rights)
            .with_context(|| format!("{} with a cold cache", sink.name()))?;
    }

    for reader in readers.iter().filter(|reader| reader.first != reader.second) {
        stage.set_rules(&reader.token, reader.second.rules())?;
    }
    stage.change_catalog()?;

    for sink in &mut sinks {
        let rights = sink.reader.second;
        sink.compare(stage, rights).with_context(|| format!("{} after changes", sink.name()))?;
    }
    Ok(())
}

impl Sink<'_> {
    fn name(&self) -> String {
        format!(
            "{}-{}",
            self.template.file.replace('.', "-"),
            self.reader.token.name.to_lowercase()
        )
    }

    /// With a broad token, the narrow agent would get all rows.
    fn runs_on(&self, node: &Node) -> bool {
        node.name != "narrow" || self.reader.first != Broad
    }

    /// Writes the template's file on a machine, and returns the value for `source`.
    fn source(&self, node: &Node) -> Result<String> {
        if self.template.text.starts_with("builtin:") {
            return Ok(self.template.text.to_owned());
        }

        // A running sink would render a rewritten file again, which could hide a missed change of the catalog.
        let path = node.machine.home().join(self.template.file);
        if !path.exists() {
            fs::write(&path, self.template.text)?;
        }
        Ok(self.template.file.to_owned())
    }

    fn block(&self, node: &Node) -> Result<String> {
        let name = self.name();
        let source = self.source(node)?;
        let token = &self.reader.token.secret;

        let keys = format!("source = {source:?} destination = {name:?} token = {token:?}");
        Ok(format!("sink \"template\" {name:?} {{ {keys} {SETTINGS} }}\n"))
    }

    fn outcome(&self, stage: &Stage, node: &Node) -> Result<Outcome> {
        let name = self.name();
        let reports = stage.observe(node, "/v1/rutter/sinks")?.json()?;
        let mut reports = reports.as_array().into_iter().flatten();
        let report = reports.find(|report| report["Name"] == name).context("no such sink")?;

        Ok(Outcome {
            file: fs::read_to_string(node.machine.home().join(&name)).ok(),
            is_current: report["State"] == "current",
            findings: report["Complaints"].clone(),
        })
    }

    fn compare(&mut self, stage: &Stage, rights: Rights) -> Result<()> {
        let denial = self.template.denied.iter().find(|(denied, _)| *denied == rights);
        let missing = denial.map(|(_, permission)| *permission);

        // A sink may lag behind, but the command reads the present catalog. So it says which text to wait for.
        if let Some(text) = self.render_once(&stage.server, missing)? {
            self.last_text = Some(text);
        }

        let expected = until("the server's sink", SOON, || {
            let outcome = self.outcome(stage, &stage.server)?;
            ensure!(outcome.file == self.last_text, "{outcome:?} instead of {:?}", self.last_text);
            ensure!(outcome.is_current == missing.is_none(), "{outcome:?}");

            if let Some(permission) = missing {
                // The findings are in JSON, so their quotes are escaped.
                contains(&outcome.findings.to_string(), &[&permission.replace('"', "\\\"")])?;
            }
            Ok(outcome)
        })?;

        for agent in stage.agents().into_iter().filter(|agent| self.runs_on(agent)) {
            until(&format!("the sink of the agent `{}`", agent.name), SOON, || {
                equals(&self.outcome(stage, agent)?, &expected)
            })?;
        }

        // The command at an agent comes last, because it fills the cache too.
        if self.reader.first == SomeNodes {
            let text = self.render_once(&stage.narrow, missing)?;
            ensure!(
                text == self.last_text,
                "the command prints {text:?} instead of {:?}",
                self.last_text
            );
        }
        Ok(())
    }

    /// The output of `rutter template`; `None` if it has failed, as it must for a missing permission.
    fn render_once(&self, node: &Node, missing: Option<&str>) -> Result<Option<String>> {
        let mut command =
            node.machine.command(&["template", "-dry", "-set=xproxy=any", &self.source(node)?]);
        let output = command.env("CONSUL_HTTP_TOKEN", &self.reader.token.secret).output()?;
        let errors = String::from_utf8(output.stderr)?;

        let Some(permission) = missing else {
            ensure!(output.status.success(), "the command has failed: {errors}");
            return Ok(Some(String::from_utf8(output.stdout)?));
        };

        let right = permission.split(' ').next().unwrap_or(permission);
        ensure!(
            !output.status.success() && output.stdout.is_empty(),
            "the command is not denied {right}"
        );
        contains(&errors, &[right])?;
        Ok(None)
    }
}
