//! Finds registrations that are accepted but cannot work as they are meant to.
//!
//! Consul accepts almost anything, and so must we. These rules read only the catalog; those about DNS and about clocks
//! are in the HTTP API, which has both.

mod merges;
pub mod outputs;
mod symptoms;

pub use merges::{can_merge, merges};
pub use symptoms::Symptom;

use catalog::assessment::CheckRole;
use catalog::timeline::{Subject, Version};
use catalog::{Authorizer, IfCached, Interest, Offer, View};
use findings::{Finding, FindingKind};
use model::{Check, Folded, Index, Instance, Nanos, Owner, Row, Status, Tenant, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// How long a new check may be without a result, besides its interval. Agents delay the first run at random.
const FIRST_RESULT_MS: u64 = 60_000;

/// Makes an instance the subject of a finding.
pub fn about_row(finding: Finding, row: &Instance) -> Finding {
    finding
        .about_service(row.service.as_str())
        .about_node(row.node.as_str())
        .about_instance(row.id.as_str())
}

/// Examines the instances and checks that a token may read.
pub fn examine(view: &View, permissions: &Authorizer, now: Timestamp) -> IfCached<Vec<Finding>> {
    let tenant = permissions.tenant();
    view.require(Interest::Registry(tenant))?;
    let nodes = view.nodes(tenant)?.value;
    // Nodes without an id have no agent, such as those that a source lists, so no client is known to run there.
    let is_one_machine = nodes.iter().all(|node| node.id.is_none() || is_local(&node.address));
    let mut findings = Vec::new();
    for key in view.service_keys(tenant)? {
        let mut offers = view.service(key)?;
        offers.retain(|offer| permissions.instance_read(offer.instance));
        for offer in &offers {
            let found = [address(offer, is_one_machine), port(offer.instance)];
            findings.extend(found.into_iter().flatten().map(|it| about_row(it, offer.instance)));
        }
        findings.extend(duplicates(&offers));
        findings.extend(merges(of_sources(&offers).map(|it| &it.instance.claim)));
    }
    findings.extend(checks(view, tenant, permissions, now)?);
    Ok(findings)
}

/// What is wrong with the names and addresses that sources have given to these instances.
pub fn of_imported(offers: &[Offer<'_>]) -> Vec<Finding> {
    let addresses =
        of_sources(offers).filter_map(|it| Some(about_row(address(it, true)?, it.instance)));
    let mut findings = merges(of_sources(offers).map(|it| &it.instance.claim));
    findings.extend(addresses.filter(|it| it.kind == FindingKind::Address));
    findings
}

fn of_sources<'o, 'v>(offers: &'o [Offer<'v>]) -> impl Iterator<Item = &'o Offer<'v>> {
    offers.iter().filter(|it| it.instance.owner.is_source())
}

/// Why no client can connect to an address.
pub fn dead_address(ip: IpAddr) -> Option<String> {
    let what = match ip.to_canonical() {
        ip if ip.is_unspecified() => "an address to listen on",
        ip if ip.is_multicast() || ip == std::net::Ipv4Addr::BROADCAST => "the address of a group",
        IpAddr::V6(ip) if ip.is_unicast_link_local() => {
            "an address that needs the name of an interface"
        }
        _ => return None,
    };
    Some(format!("{ip} is {what}, not one to connect to"))
}

fn address_of<'v>(offer: &Offer<'v>) -> &'v str {
    match offer.instance.address.as_str() {
        "" => offer.node.address.as_str(),
        own => own,
    }
}

/// Whether an address means the machine of the client that uses it.
fn is_local(address: &str) -> bool {
    let name = address.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    let ip = address.parse::<IpAddr>().map(|ip| ip.to_canonical());
    ip.is_ok_and(|ip| ip.is_loopback()) || name.eq_ignore_ascii_case("localhost")
}

/// Whether an address is a valid host name.
pub fn is_host_name(address: &str) -> bool {
    let name = address.strip_suffix('.').unwrap_or(address);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    // `10.0.0.256` is a mistyped IP address.
    let is_number = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    name.len() <= 253 && name.split('.').all(is_label) && !is_number
}

fn address(offer: &Offer<'_>, is_one_machine: bool) -> Option<Finding> {
    let row = offer.instance;
    let address = address_of(offer);
    let ip = address.parse::<IpAddr>().ok();
    let (kind, text) = match () {
        () if !row.socket_path.is_empty() => return None,
        // An instance of Cloud Map may consist of attributes alone.
        () if address.is_empty() && row.cloud_map.is_some() => return None,
        () if address.is_empty() => {
            (FindingKind::Address, "neither it nor its node has an address".into())
        }
        () if is_local(address) && is_one_machine && is_local(&offer.node.address) => {
            let text = format!(
                "{address} is a loopback address, which works only while all clients are on this machine"
            );
            let note = FindingKind::LoopbackInstance.finding(text).into_note();
            return if row.address.is_empty() { None } else { Some(note) };
        }
        () if is_local(address) => (
            FindingKind::LoopbackInstance,
            format!("{address} is a loopback address: each client connects to its own machine"),
        ),

        () if ip.is_none() && !is_host_name(address) => {
            (FindingKind::Address, format!("{address:?} is neither an IP address nor a host name"))
        }
        () => (FindingKind::Address, dead_address(ip?)?),
    };
    Some(kind.finding(text))
}

fn port(row: &Row<Instance>) -> Option<Finding> {
    match row.port {
        1..=65535 => None,
        0 if !row.socket_path.is_empty() => None,
        // Workers, tasks without ports and instances of Cloud Map without SRV records are usual.
        0 => Some(
            FindingKind::Port.finding("it has port 0, to which no client can connect").into_note(),
        ),
        port => Some(FindingKind::Port.finding(format!("port {port} is not between 1 and 65535"))),
    }
}

/// The instances of one service that have the endpoint of an earlier one.
fn duplicates(offers: &[Offer<'_>]) -> Vec<Finding> {
    let mut first: BTreeMap<_, &Instance> = BTreeMap::new();
    let mut findings = Vec::new();
    for offer in offers.iter().filter(|offer| offer.instance.port != 0) {
        let row: &Instance = offer.instance;
        let address = address_of(offer);
        let host = address.parse::<IpAddr>().map_err(|_| address.to_ascii_lowercase());
        let machine = is_local(address).then(|| row.node.fold());
        let other = *first.entry((host, row.port, machine)).or_insert(row);
        if !address.is_empty() && !std::ptr::eq(other, row) {
            let text = format!(
                "{} on {} has the same address {address} and port {}, so that endpoint gets a larger share",
                other.id, other.node, row.port
            );
            findings.push(about_row(FindingKind::Duplicate.finding(text), row));
        }
    }
    findings
}

fn checks(
    view: &View,
    tenant: Tenant,
    permissions: &Authorizer,
    now: Timestamp,
) -> IfCached<Vec<Finding>> {
    let mut findings = Vec::new();
    let all = view.checks(tenant)?.value.into_iter();
    let readable = all.filter(|check| {
        permissions.node_read(check.node.as_str())
            && (check.instance.is_empty() || permissions.service_read(check.service.as_str()))
    });
    // The history is read once, and only if an expired check needs it.
    let mut never_reported = None;
    for check in readable {
        let id = check.id.as_str();
        let is_critical = check.status == Status::Critical;
        let finding = if check.owner == Owner::http() && has_probe(check) {
            let text = format!(
                "check {id:?} never runs: it is registered in the catalog, and stays {}",
                check.status
            );
            FindingKind::Check.finding(text).with_remedy("register it with the agent of its node")
        } else if Symptom::of(check) == Some(Symptom::MalformedTarget) {
            let text = format!("check {id:?} can never pass: {}", check.output);
            FindingKind::Check.finding(text).with_remedy(Symptom::MalformedTarget.remedy())
        } else if is_critical && is_without_result(check) {
            let text =
                format!("check {id:?} has had no result since it was registered, and is critical");
            FindingKind::Check.finding(text).note_if(is_new(view, check, now))
        } else if is_critical && check.output == outputs::TTL_EXPIRED {
            // The comparison is exact on purpose: a longer output quotes a report, so the check has had one.
            if never_reported.is_none() {
                never_reported = Some(always_critical(view, tenant)?);
            }
            let key = (check.node.fold(), check.id.fold());
            if never_reported.as_ref().and_then(|all| all.get(&key)) != Some(&true) {
                continue;
            }
            let text = format!("check {id:?} has never had a report, and its TTL has expired");
            FindingKind::Check
                .finding(text)
                .with_remedy("let its program report to /v1/agent/check/pass/ID")
        } else {
            continue;
        };

        findings.push(
            finding
                .about_service(check.service.as_str())
                .about_node(check.node.as_str())
                .about_instance(check.instance.as_str()),
        );
    }
    Ok(findings)
}

/// Whether its definition describes something to run.
fn has_probe(check: &Check) -> bool {
    check.definition.as_deref().is_some_and(|it| {
        [&it.http, &it.tcp, &it.udp, &it.grpc, &it.h2ping].iter().any(|target| !target.is_empty())
            || !it.script_args.is_empty()
    })
}

/// Maintenance and draining are checks without results too.
fn is_without_result(check: &Row<Check>) -> bool {
    check.modified == check.created
        && check.output.is_empty()
        && CheckRole::of(check) == CheckRole::Health
}

fn is_new(view: &View, check: &Row<Check>, now: Timestamp) -> bool {
    let interval = gocompat::duration::parse(&check.interval).unwrap_or(0);
    let catalog::why::Trace::Known(_, entry) = view.trace(check.created) else { return false };
    now.0 < entry.time.after(Nanos(interval)).0 + FIRST_RESULT_MS
}

/// For the checks whose registration is in the history: whether they have been critical ever since.
fn always_critical(view: &View, tenant: Tenant) -> IfCached<BTreeMap<(Folded, Folded), bool>> {
    let mut has_passed = BTreeSet::new();
    let mut found = BTreeMap::new();
    for change in view.changes_of(&Subject::Registry(tenant), Index(0))? {
        let Some(Version::Check(check)) = &change.after else { continue };
        let key = (check.node.fold(), check.id.fold());
        if check.status != Status::Critical {
            has_passed.insert(key.clone());
        }
        if change.before.is_none() {
            let is_unreported = !has_passed.contains(&key);
            found.entry(key).or_insert(is_unreported);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
