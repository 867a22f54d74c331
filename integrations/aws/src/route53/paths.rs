//! Finds the operation of a request by its method and path.

use super::error::unsupported;
use super::{changes, health, read, records, tags, test_answer, with_input, zones};
use rutter_http::admission::Class::{Bulk, Read, Write};
use rutter_http::problem::Problem;
use rutter_http::routes::Verb::{Delete, Get, Post};
use rutter_http::routes::{Endpoint, Handler, Route, Routes};

/// The beginning of all paths.
pub const BASE: &str = "/2013-04-01/";

/// What ids may begin with. Most SDKs remove it, others send it as it is or escaped.
const PREFIXES: [&str; 3] = ["hostedzone/", "change/", "delegationset/"];

/// The first parts of the paths of Route 53's other operations.
const OTHER_RESOURCES: [&str; 14] = [
    "accountlimit",
    "checkeripranges",
    "cidrcollection",
    "delegationset",
    "geolocation",
    "geolocations",
    "healthcheck",
    "hostedzone",
    "keysigningkey",
    "queryloggingconfig",
    "reusabledelegationsetlimit",
    "trafficpolicies",
    "trafficpolicy",
    "trafficpolicyinstance",
];

/// Defines the routes, which are named by their operations, and their paths, in which `*` is a parameter.
macro_rules! operations {
    ($($name:literal, $verb:ident $path:literal, $class:ident, $kind:ident($handler:expr);)*) => {
        /// The operations.
        pub static ROUTES: Routes = Routes::new(&[$(
            Route::new($name, $class, &[($verb, Handler::$kind(|call| with_input(call, $handler)))]),
        )*]);

        const PATHS: &[(&str, &str)] = &[$(($name, $path),)*];
    };
}

operations! {
    "ListHostedZones", Get "hostedzone", Bulk, Act(read(zones::list));
    "ListHostedZonesByName", Get "hostedzonesbyname", Bulk, Act(read(zones::list_by_name));
    "ListHostedZonesByVPC", Get "hostedzonesbyvpc", Bulk, Act(read(zones::list_by_vpc));
    "GetHostedZone", Get "hostedzone/*", Read, Act(read(zones::get));
    "GetHostedZoneCount", Get "hostedzonecount", Read, Act(read(zones::count));
    "GetHostedZoneLimit", Get "hostedzonelimit/*/*", Read, Act(read(zones::limit));
    "ListResourceRecordSets", Get "hostedzone/*/rrset", Bulk, Act(read(records::list));
    "TestDNSAnswer", Get "testdnsanswer", Read, Wait(test_answer::test);
    "GetChange", Get "change/*", Read, Act(read(changes::get));
    "ListTagsForResource", Get "tags/*/*", Read, Act(read(tags::list));
    "ListTagsForResources", Post "tags/*", Read, Query(read(tags::list_several));
    "ChangeTagsForResource", Post "tags/*/*", Write, Act(tags::change);
    "ListHealthChecks", Get "healthcheck", Bulk, Act(read(health::list));
    "GetHealthCheck", Get "healthcheck/*", Read, Act(read(health::get));
    "GetHealthCheckStatus", Get "healthcheck/*/status", Read, Act(read(health::status));
    "GetHealthCheckCount", Get "healthcheckcount", Bulk, Act(read(health::count));
    "UpdateHealthCheck", Post "healthcheck/*", Write, Act(read(health::refuse));
    "DeleteHealthCheck", Delete "healthcheck/*", Write, Act(read(health::refuse));
    "AssociateVPCWithHostedZone", Post "hostedzone/*/associatevpc", Write, Act(changes::associate);
    "DisassociateVPCFromHostedZone", Post "hostedzone/*/disassociatevpc", Write, Act(changes::disassociate);
    "ChangeResourceRecordSets", Post "hostedzone/*/rrset", Write, Act(read(changes::refuse));
    "UpdateHostedZoneComment", Post "hostedzone/*", Write, Act(read(changes::refuse));
    "DeleteHostedZone", Delete "hostedzone/*", Write, Act(read(changes::refuse));
}

/// The operation for a decoded path, and its parameters, separated by slashes.
pub fn find(method: &str, path: &str) -> Result<(Endpoint, String), Problem> {
    let parts = parts(path.strip_prefix(BASE).unwrap_or_default());
    for (name, pattern) in PATHS {
        let endpoint = ROUTES.named(name).expect("both tables have the same names");
        if let (Some(_), Some(parameters)) = (endpoint.handler(method), matched(pattern, &parts)) {
            return Ok((endpoint, parameters.join("/")));
        }
    }
    let is_known = |first: &str| OTHER_RESOURCES.iter().any(|known| first.starts_with(known));
    Err(match (method, &parts[..]) {
        ("POST", ["hostedzone"]) => unsupported(
            "CreateHostedZone is not supported: every hosted zone here belongs to a Cloud Map namespace. \
             Create one with `aws servicediscovery create-private-dns-namespace` or `create-public-dns-namespace`",
        ),
        ("POST", ["healthcheck"]) => unsupported(
            "CreateHealthCheck is not supported: give a Cloud Map service a HealthCheckConfig instead",
        ),
        (_, [first, ..]) if is_known(first) => unsupported(format!(
            "{method} {path} is not supported: this server has only the zones and health checks of Cloud Map"
        )),
        _ => Problem::NoEndpoint(path.to_owned()),
    })
}

/// A parameter from the result of [`find`].
pub fn parameter(all: &[u8], nth: usize) -> &str {
    std::str::from_utf8(all).unwrap_or_default().split('/').nth(nth).unwrap_or_default()
}

/// An id without its prefix.
pub fn bare(id: &str) -> &str {
    let rest = id.trim_start_matches('/');
    PREFIXES.iter().find_map(|prefix| rest.strip_prefix(prefix)).unwrap_or(id)
}

/// The parts of a path, without empty ones and without the prefix of an id.
fn parts(path: &str) -> Vec<&str> {
    let mut parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let at = if parts.first() == Some(&"tags") { 2 } else { 1 };
    let is_prefix =
        |part: &str| PREFIXES.iter().any(|prefix| prefix.strip_suffix('/') == Some(part));
    if parts.len() > at + 1 && is_prefix(parts[at]) {
        parts.remove(at);
    }
    parts
}

fn matched<'p>(pattern: &str, parts: &[&'p str]) -> Option<Vec<&'p str>> {
    let pairs = || pattern.split('/').zip(parts);
    let is_match = pattern.split('/').count() == parts.len()
        && pairs().all(|(expected, part)| expected == "*" || expected == *part);
    is_match
        .then(|| pairs().filter(|(expected, _)| *expected == "*").map(|(_, part)| *part).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_found_by_method_and_path() {
        for (method, path, expected) in [
            ("GET", "hostedzone", "ListHostedZones "),
            ("GET", "hostedzone/Z1", "GetHostedZone Z1"),
            ("GET", "hostedzone//hostedzone/Z1", "GetHostedZone Z1"),
            ("POST", "hostedzone/Z1", "UpdateHostedZoneComment Z1"),
            ("DELETE", "hostedzone/Z1", "DeleteHostedZone Z1"),
            ("GET", "hostedzone/hostedzone/Z1/rrset", "ListResourceRecordSets Z1"),
            ("POST", "hostedzone/Z1/rrset/", "ChangeResourceRecordSets Z1"),
            ("POST", "hostedzone/Z1/rrset", "ChangeResourceRecordSets Z1"),
            ("GET", "change//change/C1", "GetChange C1"),
            ("GET", "tags/hostedzone/Z1", "ListTagsForResource hostedzone/Z1"),
            ("GET", "tags/hostedzone//hostedzone/Z1", "ListTagsForResource hostedzone/Z1"),
            ("POST", "tags/hostedzone", "ListTagsForResources hostedzone"),
            ("POST", "hostedzone", "UnsupportedOperation"),
            ("GET", "hostedzone/Z1/dnssec", "UnsupportedOperation"),
            ("GET", "trafficpolicyinstances", "UnsupportedOperation"),
            ("GET", "nothing", "unknown"),
            ("GET", "", "unknown"),
        ] {
            let found = match find(method, &format!("{BASE}{path}")) {
                Ok((endpoint, parameters)) => format!("{} {parameters}", endpoint.pattern),
                Err(Problem::Own { code, .. }) => code.to_owned(),
                Err(_) => "unknown".to_owned(),
            };
            assert_eq!(found, expected, "{method} {path}");
        }
    }
}
