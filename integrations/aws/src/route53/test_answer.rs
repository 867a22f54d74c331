//! TestDNSAnswer: the response of the DNS server, also for private zones.

use super::error::invalid;
use super::input::Input;
use super::records::{parse_name, type_number};
use super::{Output, authority, names};
use model::cloud_map::Namespace;
use rutter_core::{HostedAnswer, HostedQuestion};
use rutter_http::problem::Problem;
use std::net::IpAddr;

/// TestDNSAnswer.
pub async fn test(input: Input) -> Output {
    let zone = input.zone(input.required("hostedzoneid")?)?;
    let text = input.required("recordname")?;
    let kind = input.required("recordtype")?;
    let name = &parse_name(text)?;
    let qtype = type_number(kind)?;
    let question =
        HostedQuestion { namespace: &zone.namespace.id, name, qtype, client: client(&input)? };
    let dns = input.call.context.names.as_ref();
    let dns = dns.ok_or_else(|| invalid("This agent does not serve DNS; set ports.dns"))?;
    let apex = names::record_order(&zone.namespace.domain());
    let empty = |code| Some(HostedAnswer { code, data: Vec::new(), needs_tcp: false });
    let is_apex = *name == zone.namespace.domain();
    let answer = match names::record_order(name).starts_with(&apex) {
        false => empty("REFUSED"),
        true if is_apex && matches!(kind, "NS" | "SOA") => dns.resolve(question).await,
        true if may_read(&input, zone.namespace, name)? => dns.resolve(question).await,
        true => empty(if is_apex { "NOERROR" } else { "NXDOMAIN" }),
    };
    let answer = answer.ok_or_else(|| invalid("The DNS server does not have this hosted zone"))?;
    Ok(input.respond(|out| {
        out.optional("Nameserver", authority::of(&input, zone).name_servers.first());
        out.text("RecordName", text);
        out.text("RecordType", kind);
        out.list("RecordData", answer.data, |out, data| out.text("RecordDataEntry", data));
        out.text("ResponseCode", answer.code);
        out.text("Protocol", if answer.needs_tcp { "TCP" } else { "UDP" });
    }))
}

/// Whether the caller may read the service that a name of the zone belongs to, as its own or as that of an instance.
///
/// The DNS server has the permissions of its own token, which may be more than the caller's.
fn may_read(input: &Input, namespace: &Namespace, name: &str) -> Result<bool, Problem> {
    let directory = input.directory()?;
    let below = name.strip_suffix(&namespace.domain()).unwrap_or(name).trim_end_matches('.');
    let parents = below.match_indices('.').map(|(dot, _)| &below[dot + 1..]);
    let mut names = [below].into_iter().chain(parents).chain(["."]);
    let service = names.find_map(|name| directory.service_named(namespace, name));
    Ok(service.is_none_or(|service| input.auth.reads_in_namespace(namespace, service)))
}

/// The address of the client, or else of its resolver.
fn client(input: &Input) -> Result<Option<IpAddr>, Problem> {
    let address = |name: &str| {
        let parsed = input.optional(name).map(str::parse::<IpAddr>).transpose();
        parsed.map_err(|_| invalid(format!("The parameter {name} must be an IP address")))
    };
    let subnet = address("edns0clientsubnetip")?;
    let resolver = address("resolverip")?;
    let longest = if subnet.is_some_and(|ip| ip.is_ipv4()) { 32 } else { 128 };
    match input.optional("edns0clientsubnetmask").map(str::parse::<u8>) {
        Some(mask) if !mask.as_ref().is_ok_and(|mask| *mask <= longest) => {
            Err(invalid(format!("The parameter edns0clientsubnetmask must be 0 to {longest}")))
        }
        _ => Ok(subnet.or(resolver)),
    }
}
