//! TestDNSAnswer: the response of the DNS server, also for private zones.

use super::error::invalid;
use super::input::Input;
use super::records::{parse_name, type_number};
use super::{Output, authority, names};
use crate::problem::Problem;
use seams::{HostedAnswer, HostedQuestion};
use std::net::IpAddr;

/// TestDNSAnswer.
pub async fn test(input: Input) -> Output {
    let zone = input.zone(input.required("hostedzoneid")?)?;
    let (text, kind) = (input.required("recordname")?, input.required("recordtype")?);
    let (name, qtype) = (&parse_name(text)?, type_number(kind)?);
    let question =
        HostedQuestion { namespace: &zone.namespace.id, name, qtype, client: client(&input)? };
    let dns = input.call.context.names.as_ref();
    let dns = dns.ok_or_else(|| invalid("This agent does not serve DNS; set ports.dns"))?;
    let apex = names::record_order(&zone.namespace.domain());
    let answer = match names::record_order(name).starts_with(&apex) {
        true => dns.resolve(question).await,
        false => Some(HostedAnswer { code: "REFUSED", data: Vec::new(), needs_tcp: false }),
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

/// The address of the client, or else of its resolver.
fn client(input: &Input) -> Result<Option<IpAddr>, Problem> {
    let address = |name: &str| {
        let parsed = input.optional(name).map(str::parse::<IpAddr>).transpose();
        parsed.map_err(|_| invalid(format!("The parameter {name} must be an IP address")))
    };
    let (subnet, resolver) = (address("edns0clientsubnetip")?, address("resolverip")?);
    let longest = if subnet.is_some_and(|ip| ip.is_ipv4()) { 32 } else { 128 };
    match input.optional("edns0clientsubnetmask").map(str::parse::<u8>) {
        Some(mask) if !mask.as_ref().is_ok_and(|mask| *mask <= longest) => {
            Err(invalid(format!("The parameter edns0clientsubnetmask must be 0 to {longest}")))
        }
        _ => Ok(subnet.or(resolver)),
    }
}
