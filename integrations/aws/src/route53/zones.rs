//! Lists and describes hosted zones.

use super::error::{bad_request, invalid};
use super::input::{Input, Page, Zone};
use super::xml::Document;
use super::{Output, authority, names, paths, records};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::cloud_map::NamespaceKind;
use rutter_http::problem::Problem;

/// The most zones of a page.
const PAGE: usize = 100;

/// The most VPCs of a zone, as on AWS.
pub const MAX_VPCS: usize = 300;

/// AWS's default quota for the record sets of a zone. It is reported, but Cloud Map's quotas apply.
const RECORD_SETS: usize = 10_000;

/// ListHostedZones.
pub fn list(input: &Input) -> Output {
    if let Some(id) = input.optional("delegationsetid") {
        let text = format!("No reusable delegation set found with ID: {}", paths::bare(id));
        return Err(bad_request("NoSuchDelegationSet", text));
    }
    let mut zones = input.zones()?;
    match input.optional("hostedzonetype") {
        None => {}
        Some("PrivateHostedZone") => zones.retain(Zone::is_private),
        Some(_) => return Err(invalid("The parameter hostedzonetype must be PrivateHostedZone")),
    }
    let size = input.page_size(PAGE)?;
    let marker = input.optional("marker");
    zones.retain(|zone| zone.hosted.id.as_str() >= marker.map_or("", paths::bare));
    let page = Page::of(zones, size);
    let counted = counted(input, &page.items)?;
    Ok(input.respond(|out| {
        out.list("HostedZones", counted, |out, (zone, count)| describe(out, input, zone, count));
        out.optional("Marker", marker);
        out.text("IsTruncated", page.next.is_some());
        out.optional("NextMarker", page.next.map(|zone| &zone.hosted.id));
        out.text("MaxItems", size);
    }))
}

/// ListHostedZonesByName. `dnsname` is the position at which the list begins, not a filter.
pub fn list_by_name(input: &Input) -> Output {
    let name = input.optional("dnsname").map(|text| {
        let wrong = |_| bad_request("InvalidDomainName", format!("{text} is not a domain name"));
        names::parse(text).map_err(wrong)
    });
    let name = name.transpose()?;
    let id = input.optional("hostedzoneid").map(paths::bare);
    if id.is_some() && name.is_none() {
        return Err(invalid("The parameter hostedzoneid is allowed only together with dnsname"));
    }
    let size = input.page_size(PAGE)?;
    let order = names::zone_order(name.as_deref().unwrap_or_default());
    let page = by_name(input.zones()?, order, id.unwrap_or_default(), size);
    let counted = counted(input, &page.items)?;
    Ok(input.respond(|out| {
        out.list("HostedZones", counted, |out, (zone, count)| describe(out, input, zone, count));
        out.optional("DNSName", name.as_deref().map(names::printed));
        out.optional("HostedZoneId", id);
        out.text("IsTruncated", page.next.is_some());
        out.optional("NextDNSName", page.next.map(|zone| zone.name()));
        out.optional("NextHostedZoneId", page.next.map(|zone| &zone.hosted.id));
        out.text("MaxItems", size);
    }))
}

/// ListHostedZonesByVPC. The token is the position of the next zone, which may be deleted meanwhile.
pub fn list_by_vpc(input: &Input) -> Output {
    let id = input.required("vpcid")?;
    let region = input.required("vpcregion")?;
    let size = input.page_size(PAGE)?;
    let (order, first) = match input.optional("nexttoken") {
        None => Default::default(),
        Some(token) => position(token).ok_or_else(|| {
            bad_request(
                "InvalidPaginationToken",
                "The token is not one that this operation returned",
            )
        })?,
    };
    let mut zones = input.zones()?;
    zones.retain(|zone| {
        zone.hosted.vpcs.iter().any(|vpc| vpc.id.as_str() == id && vpc.region.as_str() == region)
    });
    let page = by_name(zones, order, &first, size);
    let token = |zone: Zone<'_>| {
        let order = names::zone_order(&zone.namespace.domain());
        URL_SAFE_NO_PAD.encode(format!("{order} {}", zone.hosted.id))
    };
    Ok(input.respond(|out| {
        out.list("HostedZoneSummaries", page.items, |out, zone| {
            out.element("HostedZoneSummary", |out| {
                out.text("HostedZoneId", &zone.hosted.id);
                out.text("Name", zone.name());
                out.element("Owner", |out| out.text("OwningAccount", &input.settings.account));
            });
        });
        out.text("MaxItems", size);
        out.optional("NextToken", page.next.map(token));
    }))
}

/// GetHostedZone.
pub fn get(input: &Input) -> Output {
    let zone = input.zone(input.in_path(0))?;
    let count = records::count(input, zone)?;
    Ok(input.respond(|out| {
        describe(out, input, zone, count);
        if zone.is_private() {
            out.list("VPCs", &zone.hosted.vpcs, |out, vpc| {
                out.element("VPC", |out| {
                    out.text("VPCRegion", &vpc.region);
                    out.text("VPCId", &vpc.id);
                });
            });
        } else {
            let servers = authority::of(input, zone).name_servers;
            out.element("DelegationSet", |out| {
                out.list("NameServers", servers, |out, name| out.text("NameServer", name));
            });
        }
    }))
}

/// GetHostedZoneCount.
pub fn count(input: &Input) -> Output {
    let count = input.zones()?.len();
    Ok(input.respond(|out| out.text("HostedZoneCount", count)))
}

/// GetHostedZoneLimit.
pub fn limit(input: &Input) -> Output {
    let zone = input.zone(input.in_path(0))?;
    let kind = input.in_path(1);
    let (limit, count) = match kind {
        "MAX_RRSETS_BY_ZONE" => (RECORD_SETS, records::count(input, zone)?),
        "MAX_VPCS_ASSOCIATED_BY_ZONE" if zone.is_private() => (MAX_VPCS, zone.hosted.vpcs.len()),
        "MAX_VPCS_ASSOCIATED_BY_ZONE" => {
            let text = format!("The hosted zone {} is public and has no VPCs", zone.hosted.id);
            return Err(bad_request("HostedZoneNotPrivate", text));
        }
        _ => {
            return Err(invalid(
                "The type must be MAX_RRSETS_BY_ZONE or MAX_VPCS_ASSOCIATED_BY_ZONE",
            ));
        }
    };
    Ok(input.respond(|out| {
        out.element("Limit", |out| {
            out.text("Type", kind);
            out.text("Value", limit.max(count));
        });
        out.text("Count", count);
    }))
}

impl Zone<'_> {
    pub fn is_private(&self) -> bool {
        self.namespace.kind == NamespaceKind::Private
    }

    /// The name as it is printed.
    fn name(&self) -> String {
        names::printed(&self.namespace.domain())
    }
}

/// The zones from a position on, by name and id.
fn by_name<'v>(
    zones: Vec<Zone<'v>>,
    start_order: String,
    start_id: &str,
    size: usize,
) -> Page<Zone<'v>> {
    let start = (start_order, start_id);
    let key =
        |zone: &Zone<'v>| (names::zone_order(&zone.namespace.domain()), zone.hosted.id.as_str());
    let mut zones: Vec<_> = zones.into_iter().filter(|zone| key(zone) >= start).collect();
    zones.sort_by_cached_key(key);
    Page::of(zones, size)
}

fn position(token: &str) -> Option<(String, String)> {
    let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
    text.split_once(' ').map(|(order, id)| (order.to_owned(), id.to_owned()))
}

/// The zones, each with the number of its record sets.
fn counted<'v>(input: &Input, zones: &[Zone<'v>]) -> Result<Vec<(Zone<'v>, usize)>, Problem> {
    zones.iter().map(|zone| Ok((*zone, records::count(input, *zone)?))).collect()
}

fn describe(out: &mut Document, input: &Input, zone: Zone<'_>, record_sets: usize) {
    let arn = input.settings.namespace_arn(zone.namespace);
    out.element("HostedZone", |out| {
        out.text("Id", format_args!("/hostedzone/{}", zone.hosted.id));
        out.text("Name", zone.name());
        out.text("CallerReference", &zone.hosted.caller_reference);
        out.element("Config", |out| {
            out.text("Comment", format_args!("Created by AWS Cloud Map namespace with ARN {arn}"));
            out.text("PrivateZone", zone.is_private());
        });
        out.text("ResourceRecordSetCount", record_sets);
        linked_service(out, &arn);
    });
}

/// Writes that Cloud Map manages a resource, for the namespace or service with this ARN.
pub fn linked_service(out: &mut Document, arn: &str) {
    out.element("LinkedService", |out| {
        out.text("ServicePrincipal", "servicediscovery.amazonaws.com");
        out.text("Description", arn);
    });
}
