//! Formats an explanation as text for people.
//!
//! The output contains colour codes, so it cannot be escaped as a whole: each text from the agent is escaped by itself.

use super::Colours;
use crate::local_time::sentence;
use crate::output::{escaped, escaped_json};
use crate::wording::part_of;
use api::{
    Edge, ExplainedInstance, Gone, NameKind, Origin, Protocol, ProtocolName, RemedyRequest, Trace,
    Verdict,
};
use std::fmt::{self, Display, Formatter};

/// The maximum number of instances that are printed; JSON has more.
const MAX_INSTANCES: usize = 50;

/// The maximum number of checks that are printed for an instance.
const MAX_CHECKS: usize = 8;

/// The most clients that are printed; those that are behind come first.
const MAX_CLIENTS: usize = 10;

/// The maximum length of a request body that is printed; JSON has all requests.
const MAX_BODY_LENGTH: usize = 1_000;

/// Follows the crashes, because an exit status seldom tells their cause and the cluster has nothing more.
const WHERE_THE_OUTPUT_IS: &str = "For a program's output, read the log of `rutter run` on its node; \
                                   under systemd: journalctl -u rutter-run@NAME";

/// An explanation; its `Display` is the text.
pub struct Explanation<'f> {
    /// The agent's response.
    pub response: &'f api::Explanation,
    /// Whether and how to colour the text.
    pub colours: Colours,
    /// The current time, to print ages.
    pub now: jiff::Timestamp,
    /// The agent's URL, for the printed requests; empty if it was queried through a Unix socket.
    pub url: &'f str,
    /// Whether the command was given a token, so that the printed requests need one too.
    pub has_token: bool,
}

/// Writes which permission a token lacks, and the deciding rule if the response has it.
fn lacking_permission(
    f: &mut Formatter<'_>,
    whose: &str,
    right: &str,
    reason: &str,
) -> fmt::Result {
    write!(f, "  withheld: {whose} lacks {}", escaped(right))?;

    if !reason.is_empty() {
        write!(f, ": {}", escaped(reason))?;
    }
    writeln!(f)
}

fn label(protocol: &ProtocolName) -> String {
    match protocol {
        ProtocolName::Dns | ProtocolName::Http => protocol.as_str().to_uppercase(),
        ProtocolName::Catalog | ProtocolName::Other(_) => escaped(protocol.as_str()).into_owned(),
    }
}

impl Display for Explanation<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.head(f)?;
        for protocol in &self.response.protocols {
            self.protocol(f, protocol)?;
        }
        for denied in &self.response.denied {
            let whose = if denied.protocol == ProtocolName::Dns {
                "the token of DNS"
            } else {
                "this token"
            };
            lacking_permission(f, whose, &denied.right, &denied.reason)?;
        }
        for denied in &self.response.denied_to_proxies {
            lacking_permission(
                f,
                &format!("the token of {}", escaped(&denied.sink)),
                &denied.right,
                &denied.reason,
            )?;
        }
        self.losses(f)?;
        for warning in &self.response.warnings {
            writeln!(f, "  warning: {}", escaped(warning))?;
        }
        let clients = &self.response.clients;
        for client in clients.iter().take(MAX_CLIENTS) {
            writeln!(f, "  {:<5} {}", escaped(&client.protocol), escaped(&client.text))?;
        }
        let more = clients.len().saturating_sub(MAX_CLIENTS) + self.response.more_clients;
        if more > 0 {
            writeln!(f, "        … and {more} more clients")?;
        }
        if self.response.may_hide && self.response.absence.is_none() {
            writeln!(f, "  ACLs may hide other services or nodes")?;
        }
        // Withheld instances first: they are what the user is looking for.
        let mut instances: Vec<_> = self.response.instances.iter().collect();
        instances.sort_by_key(|instance| is_served(instance));
        for instance in instances.iter().take(MAX_INSTANCES) {
            self.instance(f, instance)?;
        }
        self.omitted(f, instances.len())?;
        let unsynced = &self.response.unsynced;
        for instance in unsynced.iter().take(MAX_INSTANCES) {
            self.instance(f, instance)?;
        }
        let more = unsynced.len().saturating_sub(MAX_INSTANCES) + self.response.more_unsynced;
        if more > 0 {
            writeln!(
                f,
                "\n… and {more} more that are registered with the agent but not in the catalog"
            )?;
        }
        for gone in &self.response.gone {
            self.gone(f, gone)?;
        }
        Ok(())
    }
}

fn is_served(instance: &ExplainedInstance) -> bool {
    instance.verdicts.iter().all(|verdict| verdict.served || is_only_a_note(verdict))
        && instance.edges.iter().all(|edge| edge.served)
}

/// Whether a protocol returns an instance although a check is critical, as the HTTP API does without `?passing`.
fn is_listed_as_critical(instance: &ExplainedInstance, protocol: &ProtocolName) -> bool {
    *protocol == ProtocolName::Http
        && instance.verdicts.iter().any(|verdict| verdict.protocol == *protocol && verdict.served)
        && instance.checks.iter().any(|check| check.status == "critical")
}

/// Whether a verdict follows from this agent's token for DNS, and so says nothing about the instance.
fn is_only_a_note(verdict: &Verdict) -> bool {
    matches!(verdict.causes.as_slice(), [cause] if cause.name == "unseen")
}

/// What to do about a service below its minimum. If its instances fail their checks, further ones would probably fail too.
fn remedy_for_too_few(instances: &[ExplainedInstance]) -> &'static str {
    let mut checks = instances.iter().flat_map(|instance| &instance.checks);

    if checks.any(|check| check.status == "critical") {
        "begin with the withheld instances below, which do not count"
    } else {
        "start more, or change the minimum with `rutter services min-healthy`"
    }
}

impl Explanation<'_> {
    /// Prints how many instances and services are not printed. `returned` is the number of instances in the response.
    fn omitted(&self, f: &mut Formatter<'_>, returned: usize) -> fmt::Result {
        let beyond = self.response.more_instances;
        let more = returned.saturating_sub(MAX_INSTANCES) + beyond;
        match (more, beyond) {
            (0, _) => {}
            (_, 0) => writeln!(f, "\n… and {more} more: -format=json has them all")?,
            _ => writeln!(f, "\n… and {more} more: -format=json has {returned} in all")?,
        }
        match self.response.more_services {
            0 => Ok(()),
            1 => writeln!(f, "\n… and 1 more service: query SERVICE@NODE"),
            services => writeln!(f, "\n… and {services} more services: query SERVICE@NODE"),
        }
    }

    fn head(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = escaped(self.response.kind.as_str());
        let name = escaped(&self.response.name);
        write!(f, "{} {}", kind, self.colours.strong(name))?;
        let tag = escaped(&self.response.tag);
        let node = escaped(&self.response.node);
        if !tag.is_empty() {
            write!(f, " with tag {tag}")?;
        }
        if self.response.kind == NameKind::Service && !node.is_empty() {
            write!(f, " on {node}")?;
        }
        if let Some(absence) = &self.response.absence {
            write!(f, ": {}", self.colours.bad(escaped(&absence.text)))?;
        }
        writeln!(f)?;
        if let Some(nearest) = &self.response.nearest {
            writeln!(f, "  did you mean {}?", self.colours.strong(escaped(nearest)))?;
        }
        self.elsewhere(f)?;
        self.registration(f, self.response.registered.as_ref(), &self.response.owner)
    }

    /// Prints who registered a node or an instance, and who owns it.
    fn registration(
        &self,
        f: &mut Formatter<'_>,
        registered: Option<&Trace>,
        owner: &str,
    ) -> fmt::Result {
        let Some(registered) = registered else { return Ok(()) };

        writeln!(f, "  registered {}; owner: {}", self.trace(registered), escaped(owner))
    }

    /// Prints the nodes where the service is registered, if it is not on the requested one.
    fn elsewhere(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some(api::Elsewhere { nodes, count }) = &self.response.elsewhere else { return Ok(()) };

        writeln!(f, "  it is on {}", escaped(&part_of(nodes, *count)))
    }

    fn protocol(&self, f: &mut Formatter<'_>, protocol: &Protocol) -> fmt::Result {
        write!(f, "  {:<5} ", label(&protocol.protocol))?;

        let served = protocol.served;
        let all = protocol.instances;
        let instances = self.response.instances.iter();
        let critical = instances.filter(|it| is_listed_as_critical(it, &protocol.protocol)).count();

        if self.response.kind == NameKind::Service && critical > 0 {
            let count = format!("lists {served} of {all}, {critical} as critical");
            write!(f, "{}", self.colours.bad(count))?;
        } else if self.response.kind == NameKind::Service {
            let count = format!("serves {served} of {all}");
            let all_served = served == all && served > 0;
            let count = if all_served { self.colours.good(count) } else { self.colours.bad(count) };
            write!(f, "{count}")?;
        } else if let Some(records) = protocol.records {
            write!(f, "{} with {records} record{}", escaped(&protocol.code), plural(records))?;
        } else {
            write!(f, "no response of its own")?;
        }
        let asked = escaped(&protocol.asked);
        let reason = escaped(&protocol.reason);
        if !reason.is_empty() {
            write!(f, " ({reason})")?;
        }
        match asked.is_empty() {
            true => writeln!(f)?,
            false => writeln!(f, "  {}", self.colours.faint(asked))?,
        }
        match &protocol.preference {
            None => Ok(()),
            Some(preference) => writeln!(f, "        {}", escaped(&preference.text)),
        }
    }

    fn instance(&self, f: &mut Formatter<'_>, instance: &ExplainedInstance) -> fmt::Result {
        let id = escaped(&instance.id);
        let node = escaped(&instance.node);
        let served = is_served(instance);
        let name = format!("{id} on {node}");
        let name = if served { self.colours.good(name) } else { self.colours.bad(name) };
        write!(f, "\n{name}, {}:{}", escaped(&instance.address), instance.port)?;
        let ports = instance.ports.iter();
        let ports: Vec<String> =
            ports.map(|port| format!("{} {}", escaped(&port.name), port.port)).collect();
        if !ports.is_empty() {
            write!(f, ", ports {}", ports.join(", "))?;
        }
        let tags = &instance.tags;
        if !tags.is_empty() {
            write!(f, ", tags {}", escaped(&tags.join(" ")))?;
        }
        if let Some(is_near) = instance.near {
            let distance = if is_near { "near" } else { "far" };
            match escaped(instance.availability_zone.as_deref().unwrap_or_default()).as_ref() {
                "" => write!(f, ", {distance} (no zone)")?,
                zone => write!(f, ", {distance} (zone {zone})")?,
            }
        }
        writeln!(f)?;
        self.registration(f, instance.registered.as_ref(), &instance.owner)?;
        if let Some(retention) = &instance.retained {
            writeln!(f, "  held: {}", sentence(&escaped(&retention.text)))?;
        }
        let checks = instance.checks.iter().take(MAX_CHECKS).map(|check| {
            let of = if check.of_node { " of the node" } else { "" };
            format!("{}{of} {}", escaped(&check.id), escaped(&check.status))
        });
        let checks: Vec<String> = checks.collect();
        if !checks.is_empty() {
            writeln!(f, "  checks: {}", checks.join(", "))?;
        }
        for verdict in &instance.verdicts {
            if is_listed_as_critical(instance, &verdict.protocol) {
                let state = self.colours.bad("listed as critical");
                writeln!(f, "  HTTP  {state}: clients that ask for passing instances skip it")?;
            } else {
                self.verdict(f, verdict)?;
            }
        }
        for policy in &instance.policies {
            writeln!(f, "  policy of {}: {}", escaped(&policy.title), escaped(&policy.text))?;
        }
        instance.edges.iter().try_for_each(|edge| self.edge(f, edge))
    }

    fn edge(&self, f: &mut Formatter<'_>, edge: &Edge) -> fmt::Result {
        let state = escaped(&edge.state);
        let state = if edge.served { self.colours.good(state) } else { self.colours.bad(state) };
        writeln!(f, "  {}: {state}", escaped(&edge.sink))?;
        let details =
            [("server", escaped(&edge.server)), ("last check", escaped(&edge.last_check))]
                .into_iter();
        let details = details.chain(edge.diagnostics.iter().map(|it| ("complaint", escaped(it))));
        details
            .filter(|it| !it.1.is_empty())
            .try_for_each(|(name, value)| writeln!(f, "        {name}: {value}"))
    }

    fn verdict(&self, f: &mut Formatter<'_>, verdict: &Verdict) -> fmt::Result {
        let label = label(&verdict.protocol);
        let causes = &verdict.causes;
        let Some((first, others)) = causes.split_first() else {
            return writeln!(f, "  {label:<5} {}", self.colours.good("served"));
        };
        let cause = sentence(&escaped(&first.text));
        let kind = if is_only_a_note(verdict) {
            self.colours.faint("note")
        } else {
            self.colours.bad("withheld")
        };
        writeln!(f, "  {label:<5} {kind}: {cause}")?;
        if let Some(output) = &first.output {
            let line = output.lines().next().unwrap_or_default();
            writeln!(f, "        output: {}", sentence(&escaped(line)))?;
        }
        let remedy = sentence(&escaped(&first.remedy));
        if !remedy.is_empty() {
            writeln!(f, "        remedy: {remedy}")?;
        }
        for request in &first.requests {
            self.request(f, request)?;
        }
        for other in others {
            writeln!(f, "        also: {}", sentence(&escaped(&other.text)))?;
        }
        Ok(())
    }

    /// Prints a request as a `curl` command, unless it is long. A request that only the agent of another node accepts is
    /// not printed: the remedy describes it.
    fn request(&self, f: &mut Formatter<'_>, request: &RemedyRequest) -> fmt::Result {
        let body = &request.body;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        if self.url.is_empty() || !request.node.is_empty() || body.len() > MAX_BODY_LENGTH {
            return Ok(());
        }
        let method = escaped(&request.method);
        let path = escaped(&request.path);
        let body = escaped_json(&body).replace('\'', r"'\''");

        // People paste this output into tickets, so it names a variable instead of the secret.
        let token = if self.has_token { r#" -H "X-Consul-Token: $CONSUL_HTTP_TOKEN""# } else { "" };
        writeln!(f, "        curl -X {method} '{}{path}' -d '{body}'{token}", self.url)
    }

    /// Prints how many instances the service needs, and how its latest programs have ended.
    fn losses(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(api::Minimum { needed, healthy }) = self.response.minimum {
            let counts = format!("{healthy} healthy, minimum {needed}");
            if healthy < needed {
                writeln!(f, "  {}", self.colours.bad(format!("too few instances: {counts}")))?;
                writeln!(f, "        {}", remedy_for_too_few(&self.response.instances))?;
            } else {
                writeln!(f, "  enough instances: {counts}")?;
            }
        }

        for ending in &self.response.endings {
            let mut text = format!("{} on {} {}", ending.id, ending.node, ending.text);
            if let Some(age) = self.age(&ending.recorded) {
                text += &format!(", {age}");
            }

            if ending.is_crash {
                writeln!(f, "  {}", self.colours.bad(format!("crash: {}", escaped(&text))))?;
            } else {
                writeln!(f, "  ended: {}", escaped(&text))?;
            }
        }

        if self.response.endings.iter().any(|ending| ending.is_crash) {
            writeln!(f, "  {WHERE_THE_OUTPUT_IS}")?;
        }
        Ok(())
    }

    fn gone(&self, f: &mut Formatter<'_>, gone: &Gone) -> fmt::Result {
        let name = format!("{} on {}", escaped(&gone.id), escaped(&gone.node));
        let removed = self.trace(&gone.removed);
        writeln!(f, "\n{}\n  deregistered {removed}", self.colours.bad(name))
    }

    /// Formats when, by whom and through which API a change was made; or how far back the history reaches.
    fn trace(&self, change: &Trace) -> String {
        let index = change.index;
        if let Some(beyond) = &change.beyond {
            return format!("at index {index}; details are no longer stored ({})", escaped(beyond));
        }

        let mut trace = self.age(change).unwrap_or_default();
        if let Some(actor) = change.actor.as_deref().filter(|actor| !actor.is_empty()) {
            trace += &format!(" by {actor}");
        }
        if let Some(description) = &change.actor_description {
            trace += &format!(" (\"{description}\")");
        }
        match change.origin {
            Some(Origin::Http) => trace += " through HTTP",
            Some(Origin::Agent) => trace += " through its agent",
            Some(Origin::Leader | Origin::Other(_)) | None => {}
        }
        if let Some(remote) = change.remote.as_deref().filter(|remote| !remote.is_empty()) {
            trace += &format!(" from {remote}");
        }

        format!("{} (index {index})", escaped(&trace))
    }

    /// How long ago a change was made, if its time is known.
    fn age(&self, change: &Trace) -> Option<String> {
        let then: jiff::Timestamp = change.time.as_deref()?.parse().ok()?;
        Some(ago(self.now.as_second().saturating_sub(then.as_second())))
    }
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Formats an age in its largest suitable unit.
fn ago(seconds: i64) -> String {
    let (count, unit) = match seconds {
        ..5 => return "just now".to_owned(),
        5..120 => (seconds, "second"),
        120..7_200 => (seconds / 60, "minute"),
        7_200..172_800 => (seconds / 3_600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    format!("{count} {unit}s ago")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn withheld_instances_are_printed_first_with_their_remedy() {
        let found = json!({
            "Kind": "service", "Name": "web", "Tag": "v1", "Node": "", "Nearest": "webs",
            "Doors": [
                {"Door": "dns", "Asked": "web.service.consul. SRV", "Served": 1, "Instances": 2},
            ],
            "Instances": [
                {"ID": "a", "Node": "n1", "Address": "10.0.0.1", "Port": 80, "Tags": ["v1"],
                 "Ports": [{"Name": "http", "Port": 80}, {"Name": "metrics", "Port": 90}],
                 "Owner": "http", "Held": {"Text": "for now"}, "Registered": {"Index": 7, "Beyond": "history reaches from index 8 to 9"},
                 "Verdicts": [{"Door": "dns", "Served": true, "Causes": []}]},
                {"ID": "b", "Node": "n2", "Address": "10.0.0.2", "Port": 80, "Tags": [],
                 "Owner": "http",
                 "Registered": {"Index": 9, "Time": "2026-01-01T00:00:00Z", "Actor": "anonymous",
                                "Door": "http", "Remote": "127.0.0.1:9"},
                 "Verdicts": [{"Door": "dns", "Served": false, "Causes": [
                     {"Text": "check \"m\" is critical", "Remedy": "it passes", "Output": "full\nx"},
                     {"Text": "it has no tag \"v1\"", "Remedy": "x"}]}]},
            ],
        });
        let found = serde_json::from_value(found).unwrap();
        let now = "2026-01-01T00:03:00Z".parse().expect("a time");
        let text = Explanation {
            response: &found,
            colours: Colours(false),
            now,
            url: "",
            has_token: false,
        }
        .to_string();
        let expected = "service web with tag v1\n  did you mean webs?\n  \
            DNS   serves 1 of 2  web.service.consul. SRV\n\n\
            b on n2, 10.0.0.2:80\n  registered 3 minutes ago by anonymous through HTTP from \
            127.0.0.1:9 (index 9); owner: http\n  DNS   withheld: check \"m\" is critical\n        \
            output: full\n        remedy: it passes\n        also: it has no tag \"v1\"\n\n\
            a on n1, 10.0.0.1:80, ports http 80, metrics 90, tags v1\n  registered at index 7; details are no longer stored (history \
            reaches from index 8 to 9); owner: http\n  held: for now\n  DNS   served\n";
        assert_eq!(text, expected);
        let coloured = Explanation {
            response: &found,
            colours: Colours(true),
            now,
            url: "",
            has_token: false,
        }
        .to_string();
        assert!(coloured.contains("\u{1b}[32ma on n1\u{1b}[0m"), "{coloured:?}");
    }

    #[test]
    fn texts_are_escaped_and_requests_can_be_pasted() {
        let evil = "e\u{1b}[2J\u{9b}1m\nforged";
        let found = json!({
            "Kind": "service", "Name": evil, "Tag": evil, "Node": evil, "Nearest": evil,
            "Absence": {"Text": evil}, "Elsewhere": {"Nodes": [evil], "Count": 3},
            "Doors": [{"Door": "dns", "Asked": evil, "Served": 1, "Instances": 2, "Reason": evil,
                       "Preference": {"Text": evil}}],
            "Instances": [{
                "ID": evil, "Node": evil, "Address": evil, "Port": 80, "Tags": [evil], "Owner": evil,
                "Registered": {"Index": 9, "Actor": evil, "Door": evil, "Remote": evil},
                "Near": false, "AvailabilityZone": evil,
                "Checks": [{"CheckID": evil, "Status": evil}],
                "Verdicts": [{"Door": evil, "Served": false, "Causes": [
                    {"Text": evil, "Remedy": evil, "Output": format!("{evil}\u{7}"), "Requests": [
                        {"Method": "PUT", "Path": "/v1/x", "Body": {"ID": "it's\u{9b}"}},
                        {"Method": "PUT", "Path": "/v1/agent/x", "Node": "n1"},
                    ]},
                    {"Text": evil}]}],
            }],
            "Gone": [{"ID": evil, "Node": evil, "Removed": {"Index": 1, "Beyond": evil}}],
        });
        let found = serde_json::from_value(found).unwrap();
        let now = jiff::Timestamp::UNIX_EPOCH;
        let url = "http://localhost:8500";
        let text =
            Explanation { response: &found, colours: Colours(false), now, url, has_token: true }
                .to_string();
        assert!(
            !text.contains(|character: char| character.is_control() && character != '\n'),
            "{text:?}"
        );
        assert!(!text.lines().any(|line| line.starts_with("forged")), "{text}");
        assert!(text.contains("output: e\\x1b[2J\\u009b1m\n"), "{text}");
        let request = r#"curl -X PUT 'http://localhost:8500/v1/x' -d '{"ID":"it'\''s\u009b"}'"#;
        assert!(text.contains(request) && !text.contains("agent/x"), "{text}");
        assert!(text.contains(r#"' -H "X-Consul-Token: $CONSUL_HTTP_TOKEN""#), "{text}");
    }

    #[test]
    fn what_is_not_returned_is_counted() {
        let instances = |count| vec![json!({"ID": "a", "Node": "n1", "Port": 80}); count];
        for (returned, beyond, services, expected) in [
            (50, 0, 0, ""),
            (51, 0, 0, "… and 1 more: -format=json has them all\n"),
            (1_000, 7, 0, "… and 957 more: -format=json has 1000 in all\n"),
            (1, 0, 2, "… and 2 more services: query SERVICE@NODE\n"),
        ] {
            let found = json!({
                "Kind": "service", "Name": "web", "Instances": instances(returned),
                "MoreInstances": beyond, "MoreServices": services,
            });
            let found = serde_json::from_value(found).unwrap();
            let now = jiff::Timestamp::UNIX_EPOCH;
            let text = Explanation {
                response: &found,
                colours: Colours(false),
                now,
                url: "",
                has_token: false,
            }
            .to_string();
            let notes: String = text
                .lines()
                .filter(|line| line.starts_with('…'))
                .map(|line| format!("{line}\n"))
                .collect();
            assert_eq!(notes, expected);
        }
    }

    #[test]
    fn an_age_is_formatted_in_its_largest_unit() {
        for (seconds, expected) in [
            (-3, "just now"),
            (4, "just now"),
            (119, "119 seconds ago"),
            (120, "2 minutes ago"),
            (7_200, "2 hours ago"),
            (172_800, "2 days ago"),
        ] {
            assert_eq!(ago(seconds), expected);
        }
    }
}
