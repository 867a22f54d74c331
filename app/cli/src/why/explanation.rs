//! Formats an explanation as text for people.
//!
//! The output contains colour codes, so it cannot be escaped as a whole: each text from the agent is escaped by itself.

use super::Colours;
use crate::local_time::sentence;
use crate::output::{escaped, escaped_json, items};
use serde_json::Value;
use std::borrow::Cow;
use std::fmt::{self, Display, Formatter};

/// The maximum number of instances that are printed; JSON has more.
const MAX_INSTANCES: usize = 50;

/// The maximum number of checks that are printed for an instance.
const MAX_CHECKS: usize = 8;

/// The most clients that are printed; those that are behind come first.
const MAX_CLIENTS: usize = 10;

/// The maximum length of a request body that is printed; JSON has all requests.
const MAX_BODY_LENGTH: usize = 1_000;

/// An explanation; its `Display` is the text.
pub struct Explanation<'f> {
    /// The agent's response.
    pub response: &'f Value,
    /// Whether and how to colour the text.
    pub colours: Colours,
    /// The current time, to print ages.
    pub now: jiff::Timestamp,
    /// The agent's URL, for the printed requests; empty if it was queried through a Unix socket.
    pub url: &'f str,
}

fn text<'v>(value: &'v Value, key: &str) -> Cow<'v, str> {
    escaped(value[key].as_str().unwrap_or_default())
}

fn texts<'v>(value: &'v Value, key: &str) -> Vec<Cow<'v, str>> {
    list(value, key).iter().filter_map(Value::as_str).map(escaped).collect()
}

fn list<'v>(value: &'v Value, key: &str) -> &'v [Value] {
    items(&value[key])
}

fn count(value: &Value, key: &str) -> usize {
    value[key].as_u64().and_then(|count| usize::try_from(count).ok()).unwrap_or(0)
}

/// Writes which permission a token lacks, and the deciding rule if the response has it.
fn lacking_permission(f: &mut Formatter<'_>, whose: &str, denied: &Value) -> fmt::Result {
    write!(f, "  withheld: {whose} lacks {}", text(denied, "Right"))?;

    let reason = text(denied, "Reason");
    if !reason.is_empty() {
        write!(f, ": {reason}")?;
    }
    writeln!(f)
}

impl Display for Explanation<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.head(f)?;
        for protocol in list(self.response, "Doors") {
            self.protocol(f, protocol)?;
        }
        for denied in list(self.response, "Denied") {
            let whose = if denied["Protocol"] == "dns" { "the token of DNS" } else { "this token" };
            lacking_permission(f, whose, denied)?;
        }
        for denied in list(self.response, "DeniedToProxies") {
            lacking_permission(f, &format!("the token of {}", text(denied, "Sink")), denied)?;
        }
        for warning in list(self.response, "Warnings") {
            writeln!(f, "  warning: {}", escaped(warning.as_str().unwrap_or_default()))?;
        }
        let clients = list(self.response, "Clients");
        for client in clients.iter().take(MAX_CLIENTS) {
            writeln!(f, "  {:<5} {}", text(client, "Protocol"), text(client, "Text"))?;
        }
        let more = clients.len().saturating_sub(MAX_CLIENTS) + count(self.response, "MoreClients");
        if more > 0 {
            writeln!(f, "        … and {more} more clients")?;
        }
        if self.response["MayHide"] == true && self.response["Absence"].is_null() {
            writeln!(f, "  ACLs may hide other services or nodes")?;
        }
        // Withheld instances first: they are what the user is looking for.
        let mut instances: Vec<&Value> = list(self.response, "Instances").iter().collect();
        instances.sort_by_key(|instance| is_served(instance));
        for instance in instances.iter().take(MAX_INSTANCES) {
            self.instance(f, instance)?;
        }
        self.omitted(f, instances.len())?;
        let unsynced = list(self.response, "Unsynced");
        for instance in unsynced.iter().take(MAX_INSTANCES) {
            self.instance(f, instance)?;
        }
        let more =
            unsynced.len().saturating_sub(MAX_INSTANCES) + count(self.response, "MoreUnsynced");
        if more > 0 {
            writeln!(
                f,
                "\n… and {more} more that are registered with the agent but not in the catalog"
            )?;
        }
        for gone in list(self.response, "Gone") {
            self.gone(f, gone)?;
        }
        Ok(())
    }
}

fn is_served(instance: &Value) -> bool {
    list(instance, "Verdicts")
        .iter()
        .chain(list(instance, "Edges"))
        .all(|verdict| verdict["Served"] == true || is_only_a_note(verdict))
}

/// Whether a verdict follows from this agent's token for DNS, and so says nothing about the instance.
fn is_only_a_note(verdict: &Value) -> bool {
    matches!(list(verdict, "Causes"), [cause] if cause["Name"] == "unseen")
}

impl Explanation<'_> {
    /// Prints how many instances and services are not printed. `returned` is the number of instances in the response.
    fn omitted(&self, f: &mut Formatter<'_>, returned: usize) -> fmt::Result {
        let beyond = count(self.response, "MoreInstances");
        let more = returned.saturating_sub(MAX_INSTANCES) + beyond;
        match (more, beyond) {
            (0, _) => {}
            (_, 0) => writeln!(f, "\n… and {more} more: -format=json has them all")?,
            _ => writeln!(f, "\n… and {more} more: -format=json has {returned} in all")?,
        }
        match count(self.response, "MoreServices") {
            0 => Ok(()),
            1 => writeln!(f, "\n… and 1 more service: query SERVICE@NODE"),
            services => writeln!(f, "\n… and {services} more services: query SERVICE@NODE"),
        }
    }

    fn head(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = text(self.response, "Kind");
        let name = text(self.response, "Name");
        write!(f, "{} {}", kind, self.colours.strong(name))?;
        let tag = text(self.response, "Tag");
        let node = text(self.response, "Node");
        if !tag.is_empty() {
            write!(f, " with tag {tag}")?;
        }
        if kind == "service" && !node.is_empty() {
            write!(f, " on {node}")?;
        }
        if self.response["Absence"].is_object() {
            write!(f, ": {}", self.colours.bad(text(&self.response["Absence"], "Text")))?;
        }
        writeln!(f)?;
        if self.response["Nearest"].is_string() {
            writeln!(f, "  did you mean {}?", self.colours.strong(text(self.response, "Nearest")))?;
        }
        self.elsewhere(f)?;
        self.registration(f, self.response)
    }

    /// Prints who registered a node or an instance, and who owns it.
    fn registration(&self, f: &mut Formatter<'_>, row: &Value) -> fmt::Result {
        if row["Registered"].is_null() {
            return Ok(());
        }
        writeln!(
            f,
            "  registered {}; owner: {}",
            self.trace(&row["Registered"]),
            text(row, "Owner")
        )
    }

    /// Prints the nodes where the service is registered, if it is not on the requested one.
    fn elsewhere(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let elsewhere = &self.response["Elsewhere"];
        let nodes = texts(elsewhere, "Nodes");
        if nodes.is_empty() {
            return Ok(());
        }
        let named = u64::try_from(nodes.len()).unwrap_or(u64::MAX);
        let more = elsewhere["Count"].as_u64().unwrap_or(0).saturating_sub(named);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        writeln!(f, "  it is on {}{more}", nodes.join(", "))
    }

    fn protocol(&self, f: &mut Formatter<'_>, protocol: &Value) -> fmt::Result {
        let label = if protocol["Door"] == "dns" { "DNS" } else { "HTTP" };
        write!(f, "  {label:<5} ")?;
        let served = protocol["Served"].as_u64();
        let all = protocol["Instances"].as_u64();
        if text(self.response, "Kind") == "service" {
            let count = format!("serves {} of {}", served.unwrap_or(0), all.unwrap_or(0));
            let all_served = served == all && served > Some(0);
            let count = if all_served { self.colours.good(count) } else { self.colours.bad(count) };
            write!(f, "{count}")?;
        } else if let Some(records) = protocol["Records"].as_u64() {
            write!(f, "{} with {records} record{}", text(protocol, "Code"), plural(records))?;
        } else {
            write!(f, "no response of its own")?;
        }
        let asked = text(protocol, "Asked");
        let reason = text(protocol, "Reason");
        if !reason.is_empty() {
            write!(f, " ({reason})")?;
        }
        match asked.is_empty() {
            true => writeln!(f)?,
            false => writeln!(f, "  {}", self.colours.faint(asked))?,
        }
        match &protocol["Preference"] {
            Value::Null => Ok(()),
            preference => writeln!(f, "        {}", text(preference, "Text")),
        }
    }

    fn instance(&self, f: &mut Formatter<'_>, instance: &Value) -> fmt::Result {
        let id = text(instance, "ID");
        let node = text(instance, "Node");
        let served = is_served(instance);
        let name = format!("{id} on {node}");
        let name = if served { self.colours.good(name) } else { self.colours.bad(name) };
        write!(f, "\n{name}, {}:{}", text(instance, "Address"), instance["Port"])?;
        let ports = list(instance, "Ports").iter();
        let ports: Vec<String> =
            ports.map(|port| format!("{} {}", text(port, "Name"), port["Port"])).collect();
        if !ports.is_empty() {
            write!(f, ", ports {}", ports.join(", "))?;
        }
        let tags = texts(instance, "Tags");
        if !tags.is_empty() {
            write!(f, ", tags {}", tags.join(" "))?;
        }
        if let Some(is_near) = instance["Near"].as_bool() {
            let distance = if is_near { "near" } else { "far" };
            match text(instance, "AvailabilityZone").as_ref() {
                "" => write!(f, ", {distance} (no zone)")?,
                zone => write!(f, ", {distance} (zone {zone})")?,
            }
        }
        writeln!(f)?;
        self.registration(f, instance)?;
        if !instance["Held"].is_null() {
            writeln!(f, "  held: {}", sentence(&text(&instance["Held"], "Text")))?;
        }
        let checks = list(instance, "Checks").iter().take(MAX_CHECKS).map(|check| {
            let of = if check["OfNode"] == true { " of the node" } else { "" };
            format!("{}{of} {}", text(check, "CheckID"), text(check, "Status"))
        });
        let checks: Vec<String> = checks.collect();
        if !checks.is_empty() {
            writeln!(f, "  checks: {}", checks.join(", "))?;
        }
        for verdict in list(instance, "Verdicts") {
            self.verdict(f, verdict)?;
        }
        list(instance, "Edges").iter().try_for_each(|edge| self.edge(f, edge))
    }

    fn edge(&self, f: &mut Formatter<'_>, edge: &Value) -> fmt::Result {
        let state = text(edge, "State");
        let state =
            if edge["Served"] == true { self.colours.good(state) } else { self.colours.bad(state) };
        writeln!(f, "  {}: {state}", text(edge, "Sink"))?;
        let details =
            [("server", text(edge, "Server")), ("last check", text(edge, "LastCheck"))].into_iter();
        let details =
            details.chain(texts(edge, "Complaints").into_iter().map(|it| ("complaint", it)));
        details
            .filter(|it| !it.1.is_empty())
            .try_for_each(|(name, value)| writeln!(f, "        {name}: {value}"))
    }

    fn verdict(&self, f: &mut Formatter<'_>, verdict: &Value) -> fmt::Result {
        let protocol = text(verdict, "Door");
        let label = match protocol.as_ref() {
            "dns" => "DNS",
            "http" => "HTTP",
            other => other,
        };
        let causes = list(verdict, "Causes");
        let Some((first, others)) = causes.split_first() else {
            return writeln!(f, "  {label:<5} {}", self.colours.good("served"));
        };
        let cause = sentence(&text(first, "Text"));
        let kind = if is_only_a_note(verdict) {
            self.colours.faint("note")
        } else {
            self.colours.bad("withheld")
        };
        writeln!(f, "  {label:<5} {kind}: {cause}")?;
        if let Some(output) = first["Output"].as_str() {
            let line = output.lines().next().unwrap_or_default();
            writeln!(f, "        output: {}", sentence(&escaped(line)))?;
        }
        let remedy = sentence(&text(first, "Remedy"));
        if !remedy.is_empty() {
            writeln!(f, "        remedy: {remedy}")?;
        }
        for request in list(first, "Requests") {
            self.request(f, request)?;
        }
        for other in others {
            writeln!(f, "        also: {}", sentence(&text(other, "Text")))?;
        }
        Ok(())
    }

    /// Prints a request as a `curl` command, unless it is long. A request that only the agent of another node accepts is
    /// not printed: the remedy describes it.
    fn request(&self, f: &mut Formatter<'_>, request: &Value) -> fmt::Result {
        let body = &request["Body"];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        if self.url.is_empty() || request["Node"].is_string() || body.len() > MAX_BODY_LENGTH {
            return Ok(());
        }
        let method = text(request, "Method");
        let path = text(request, "Path");
        let body = escaped_json(&body).replace('\'', r"'\''");
        writeln!(f, "        curl -X {method} '{}{path}' -d '{body}'", self.url)
    }

    fn gone(&self, f: &mut Formatter<'_>, gone: &Value) -> fmt::Result {
        let name = format!("{} on {}", text(gone, "ID"), text(gone, "Node"));
        let removed = self.trace(&gone["Removed"]);
        writeln!(f, "\n{}\n  deregistered {removed}", self.colours.bad(name))
    }

    /// Formats when, by whom and through which API a change was made; or how far back the history reaches.
    fn trace(&self, change: &Value) -> String {
        let index = &change["Index"];
        if change["Beyond"].is_string() {
            let beyond = text(change, "Beyond");
            return format!("at index {index}; details are no longer stored ({beyond})");
        }
        let ago = text(change, "Time").parse().map_or(String::new(), |then: jiff::Timestamp| {
            ago(self.now.as_second().saturating_sub(then.as_second()))
        });
        let mut trace = ago;
        let actor = text(change, "Actor");
        if !actor.is_empty() {
            trace += &format!(" by {actor}");
        }
        if change["ActorDescription"].is_string() {
            trace += &format!(" (\"{}\")", text(change, "ActorDescription"));
        }
        match text(change, "Door").as_ref() {
            "http" => trace += " through HTTP",
            "agent" => trace += " through its agent",
            _ => {}
        }
        let remote = text(change, "Remote");
        if !remote.is_empty() {
            trace += &format!(" from {remote}");
        }
        trace + &format!(" (index {index})")
    }
}

fn plural(count: u64) -> &'static str {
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
        let now = "2026-01-01T00:03:00Z".parse().expect("a time");
        let text =
            Explanation { response: &found, colours: Colours(false), now, url: "" }.to_string();
        let expected = "service web with tag v1\n  did you mean webs?\n  \
            DNS   serves 1 of 2  web.service.consul. SRV\n\n\
            b on n2, 10.0.0.2:80\n  registered 3 minutes ago by anonymous through HTTP from \
            127.0.0.1:9 (index 9); owner: http\n  DNS   withheld: check \"m\" is critical\n        \
            output: full\n        remedy: it passes\n        also: it has no tag \"v1\"\n\n\
            a on n1, 10.0.0.1:80, ports http 80, metrics 90, tags v1\n  registered at index 7; details are no longer stored (history \
            reaches from index 8 to 9); owner: http\n  held: for now\n  DNS   served\n";
        assert_eq!(text, expected);
        let coloured =
            Explanation { response: &found, colours: Colours(true), now, url: "" }.to_string();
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
        let now = jiff::Timestamp::UNIX_EPOCH;
        let url = "http://localhost:8500";
        let text = Explanation { response: &found, colours: Colours(false), now, url }.to_string();
        assert!(
            !text.contains(|character: char| character.is_control() && character != '\n'),
            "{text:?}"
        );
        assert!(!text.lines().any(|line| line.starts_with("forged")), "{text}");
        assert!(text.contains("output: e\\x1b[2J\\u009b1m\n"), "{text}");
        let request = r#"curl -X PUT 'http://localhost:8500/v1/x' -d '{"ID":"it'\''s\u009b"}'"#;
        assert!(text.contains(request) && !text.contains("agent/x"), "{text}");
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
            let now = jiff::Timestamp::UNIX_EPOCH;
            let text =
                Explanation { response: &found, colours: Colours(false), now, url: "" }.to_string();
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
