//! `rutter members`.

use super::failure::{CommandFailure, Outcome};
use super::output::{self, Format, cell};
use super::requests::Common;
use clap::Args;
use client::Query;
use regex::Regex;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};

/// The value of `segment` that selects all segments.
const ALL_SEGMENTS: &str = "_all";

/// Lists the members of the cluster.
#[derive(Args)]
#[command(
    long_about = "Lists the members of the cluster as this agent sees them. Exits with 2 if no member matches.",
    after_help = "Examples:\n  $ rutter members\n  $ rutter members -detailed\n  $ rutter members -status=alive"
)]
pub struct Members {
    /// Show all tags of each member
    #[arg(long)]
    detailed: bool,
    /// List the WAN pool, which has the servers of all datacenters
    #[arg(long)]
    wan: bool,
    /// List only members whose status matches a regular expression
    #[arg(long, value_name = "REGEX", default_value = ".*")]
    status: String,
    /// Segment to send with the request; segments are not supported
    #[arg(long, value_name = "NAME", default_value = ALL_SEGMENTS, hide_default_value = true)]
    segment: String,
    /// List only members that match a filter expression
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl Members {
    /// Prints a table; exits with 2 if no member matches.
    pub async fn run(self) -> Outcome {
        let status = Regex::new(&self.status)
            .map_err(|error| format!("Failed to compile status regexp: {error}"))?;
        let client = self.common.client()?;
        let query = match self.wan {
            true => Query::new().with("wan", "1"),
            false => Query::new().with("segment", &self.segment),
        };
        let query = query.with_some("filter", self.filter.as_deref());
        let found = client.get_json("/v1/agent/members", &query).await;
        let found = found.map_err(|error| format!("cannot retrieve members: {error}"))?;
        let Value::Array(mut members) = found else {
            return Err("cannot retrieve members: the response is not a list".into());
        };
        members.retain(|member| status.is_match(status_of(member)));
        if members.is_empty() {
            return Err(CommandFailure::silent(2));
        }
        members.sort_by_key(|member| (tag(member, "role") != "consul", cell(&member["Name"])));
        match self.common.format {
            Format::Json => return output::print_json(&Value::Array(members), "    "),
            Format::Pretty if self.detailed => output::print(&detailed(&members)),
            Format::Pretty => output::print(&standard(&members, self.segment == ALL_SEGMENTS)),
        }
        Ok(())
    }
}

fn tag<'m>(member: &'m Value, name: &str) -> &'m str {
    member["Tags"][name].as_str().unwrap_or_default()
}

fn status_of(member: &Value) -> &'static str {
    match member["Status"].as_u64() {
        Some(0) => "none",
        Some(1) => "alive",
        Some(2) => "leaving",
        Some(3) => "left",
        Some(4) => "failed",
        _ => "unknown",
    }
}

fn address(member: &Value) -> String {
    let ip = cell(&member["Addr"]);
    let port = member["Port"].as_u64().unwrap_or(0);
    match (ip.parse::<IpAddr>(), u16::try_from(port)) {
        (Ok(ip), Ok(port)) => SocketAddr::new(ip, port).to_string(),
        _ => format!("{ip}:{port}"),
    }
}

fn partition(member: &Value) -> String {
    let named = tag(member, "ap");
    if named.is_empty() { "default" } else { named }.to_owned()
}

fn segment(member: &Value, all: bool) -> String {
    match tag(member, "segment") {
        _ if partition(member) != "default" => "",
        _ if all && tag(member, "role") == "consul" => "<all>",
        "" => "<default>",
        named => named,
    }
    .to_owned()
}

fn standard(members: &[Value], all: bool) -> String {
    let header =
        ["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for member in members {
        let mut row = vec![cell(&member["Name"]), address(member), status_of(member).to_owned()];
        let kind = match tag(member, "role") {
            "consul" => "server",
            "node" => "client",
            _ => {
                row.push("unknown".to_owned());
                row.extend(std::iter::repeat_n(String::new(), 5));
                rows.push(row);
                continue;
            }
        };
        let build = tag(member, "build").split(':').next().unwrap_or_default();
        row.extend([kind, build, tag(member, "vsn"), tag(member, "dc")].map(str::to_owned));
        row.extend([partition(member), segment(member, all)]);
        rows.push(row);
    }
    output::columns(&rows)
}

fn detailed(members: &[Value]) -> String {
    let mut rows = vec![["Node", "Address", "Status", "Tags"].map(str::to_owned).to_vec()];
    for member in members {
        let mut shown = member["Tags"].clone();
        if let Some(tags) = shown.as_object_mut() {
            tags.insert("ap".to_owned(), partition(member).into());
            tags.insert("segment".to_owned(), segment(member, true).into());
        }
        let tags = output::map(&shown).replace(", ", ",");
        let name = cell(&member["Name"]);
        rows.push(vec![name, address(member), status_of(member).to_owned(), tags]);
    }
    output::columns(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn member(name: &str, role: &str, status: u64) -> Value {
        json!({
            "Name": name, "Addr": "10.0.0.1", "Port": 8301, "Status": status,
            "Tags": { "role": role, "build": "1.22.0:abc", "vsn": "2", "dc": "dc1", "segment": "" },
        })
    }

    #[test]
    fn servers_belong_to_all_segments_and_clients_to_the_default_one() {
        let members = [member("s1", "consul", 1), member("c1", "node", 4), member("x", "", 3)];
        let expected = [
            "Node  Address        Status  Type     Build   Protocol  DC   Partition  Segment",
            "s1    10.0.0.1:8301  alive   server   1.22.0  2         dc1  default    <all>",
            "c1    10.0.0.1:8301  failed  client   1.22.0  2         dc1  default    <default>",
            "x     10.0.0.1:8301  left    unknown                                    ",
        ];
        assert_eq!(standard(&members, true), expected.join("\n"));
    }

    #[test]
    fn tags_are_sorted() {
        let shown = detailed(&[member("s1", "consul", 1)]);
        let tags = "ap=default,build=1.22.0:abc,dc=dc1,role=consul,segment=<all>,vsn=2";
        assert!(shown.ends_with(&format!("s1    10.0.0.1:8301  alive   {tags}")), "{shown}");
    }
}
