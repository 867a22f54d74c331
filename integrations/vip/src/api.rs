//! `/v1/rutter/vips`: the virtual IPs with their endpoints, and what this node does with them; `/v1/vips` is the
//! list as dcos-net has it.

use crate::endpoints::{Endpoint, Standing};
use crate::local::{LocalEndpoint, LocalFront, LocalVips};
use crate::table::Table;
use api::{EndpointState, RetainedVip, VipEndpoint, VipList, VirtualIp};
use catalog::vip::Range;
use catalog::why::nearest;
use catalog::{Authorizer, Interest, View};
use model::Tenant;
use model::vip::{Host, Key, ZONE};
use rutter_core::Finding;
use rutter_http::act;
use rutter_http::answer::Answer;
use rutter_http::blocked::Data::Services;
use rutter_http::call::Call;
use rutter_http::diagnostics::{by_cause, failure};
use rutter_http::dialect::{Class::Bulk, Route, Verb::Get};
use rutter_http::problem::Problem;
use serde_json::json;
use std::any::Any;
use std::net::IpAddr;
use std::sync::Arc;

/// The endpoints on the agent's port.
pub const ROUTES: &[Route] = &[
    Route::new("/v1/rutter/vips", Bulk, &[(Get, act!(list))]).showing(&[Services]),
    Route::new("/v1/rutter/vips/", Bulk, &[(Get, act!(one))]).showing(&[Services]),
    Route::new("/v1/vips", Bulk, &[(Get, act!(as_dcos))]).showing(&[Services]),
];

const TENANT: Tenant = Tenant::DEFAULT;

/// The virtual IPs of a view.
struct Listing {
    view: View,
    authorizer: Authorizer,
    table: Table,
    local: LocalVips,
}

/// `GET /v1/rutter/vips`.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let listing = Listing::of(&call).await?;
    let may_read = |service: &str| listing.authorizer.service_read(service);
    let findings = listing.table.findings().filter(|it| may_read(&it.subject.service));
    let findings: Vec<Finding> = findings.cloned().collect();
    let names =
        listing.local.ranges.iter().flat_map(|range| listing.view.vip_names(TENANT, *range));
    let retained = names.filter(|(name, _)| may_read(name)).filter_map(|(name, row)| {
        let unused_since = row.unused_since?.0;
        Some(RetainedVip {
            name: format!("{name}.{ZONE}"),
            address: row.address.to_string(),
            unused_since,
        })
    });
    Ok(Answer::json(&VipList {
        vips: listing.shapes().map(|(_, shape)| shape).collect(),
        ranges: listing.local.ranges.iter().map(Range::to_string).collect(),
        retained: retained.collect(),
        diagnostics: by_cause(&findings),
    }))
}

/// `GET /v1/rutter/vips/NAME[:PORT]`: those with this name, with or without the zone, or with this address.
pub async fn one(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let listing = Listing::of(&call).await?;
    let given = call.name().trim_end_matches('.').to_ascii_lowercase();
    let mut found = Vec::new();
    let mut known = Vec::new();
    for (key, shape) in listing.shapes() {
        let mut names: Vec<String> = shape.addresses.iter().map(IpAddr::to_string).collect();
        names.extend(shape.addresses.iter().map(|ip| format!("[{ip}]")));
        if let Host::Name(name) = &key.host {
            names.extend([name.to_string(), format!("{name}.{ZONE}"), format!("{name}.{ZONE}.")]);
        }
        if names.iter().any(|name| *name == given || format!("{name}:{}", key.port) == given) {
            found.push(shape);
        }
        known.extend(names.into_iter().flat_map(|name| [format!("{name}:{}", key.port), name]));
    }
    if found.is_empty() {
        let similar = nearest(&given, known.iter().map(String::as_str));
        let hint = similar
            .map_or("see `rutter vip list`".to_owned(), |it| format!("did you mean {it:?}?"));
        return Err(Problem::Absent(format!(
            "no instance declares the virtual IP {given:?}; {hint}"
        )));
    }
    Ok(Answer::json(&found))
}

/// `GET /v1/vips`.
pub async fn as_dcos(call: Call) -> Result<Answer, Problem> {
    let listing = Listing::of(&call).await?;
    let vips = listing.shapes().filter(|(_, it)| !it.endpoints.is_empty()).map(|(_, it)| {
        let endpoint = |one: &VipEndpoint| json!({"ip": one.address.ip(), "port": one.address.port()});
        json!({"vip": it.vip, "protocol": it.protocol, "backend": Vec::from_iter(it.endpoints.iter().map(endpoint))})
    });
    Ok(Answer::json(&vips.collect::<Vec<_>>()))
}

impl Listing {
    async fn of(call: &Call) -> Result<Listing, Problem> {
        let holds =
            |view: &View| Ok(view.require(Interest::Registry(TENANT)).map(|()| view.clone())?);
        let view = call.evaluate(call.here().reader.view(), holds).await?;
        let sinks = call.context.sinks.as_deref();
        let sink = sinks.and_then(|sinks| {
            let own = sinks.reports().into_iter().find(|report| report.kind == "vip")?;
            let access: Arc<dyn Any + Send + Sync> = sinks.find(own.kind, &own.name)?;
            access.downcast::<crate::sink::Access>().ok()
        });
        let local = match sink {
            Some(sink) => sink.vips().await.map_err(failure)?,
            None => {
                let ranges = view.vip_ranges(TENANT).map(|(range, _)| range).collect();
                LocalVips { ranges, ..LocalVips::default() }
            }
        };

        let mut table = Table::new(false);
        table.follow(&view, TENANT).expect("the view holds the registry");
        Ok(Listing { authorizer: view.authorizer(&call.token), view, table, local })
    }

    /// The virtual IPs, except those whose endpoints the token may not read.
    fn shapes(&self) -> impl Iterator<Item = (&Key, VirtualIp)> {
        self.table.vips().iter().filter_map(|(key, all)| {
            let shape = self.shape(key, all);
            (all.is_empty() || !shape.endpoints.is_empty()).then_some((key, shape))
        })
    }

    fn shape(&self, key: &Key, all: &[Endpoint]) -> VirtualIp {
        let fronts: &[LocalFront] = self.local.fronts.get(key).map_or(&[], Vec::as_slice);
        let has_family =
            |range: &&Range| range.first().is_ipv4() || all.iter().any(|it| it.address.is_ipv6());
        let addresses = match &key.host {
            Host::Address(ip) => vec![*ip],
            Host::Name(name) => {
                let ranges = self.local.ranges.iter().filter(has_family);
                ranges.filter_map(|range| self.view.vip_address(TENANT, *range, name)).collect()
            }
        };
        let has_ready = all.iter().any(|it| it.standing == Standing::Ready);
        let may_read = |it: &&Endpoint| {
            self.authorizer.service_read(it.instance.service.as_str())
                && self.authorizer.node_read(it.node.name.as_str())
        };
        let endpoint = |it: &Endpoint| {
            let local = fronts.iter().find_map(|front| front.endpoints.get(&it.address));
            endpoint_shape(it, has_ready, local.copied().unwrap_or_default())
        };
        let error = fronts.iter().find_map(|front| front.error.as_ref());
        VirtualIp {
            vip: key.to_string(),
            protocol: key.protocol.to_string(),
            port: key.port,
            addresses,
            datapath: fronts.first().map(|front| front.datapath.into()),
            error: error.or(self.local.refused.get(key)).cloned(),
            connections: fronts.iter().map(|front| front.connections).sum(),
            endpoints: all.iter().filter(may_read).map(endpoint).collect(),
        }
    }
}

fn endpoint_shape(endpoint: &Endpoint, has_ready: bool, local: LocalEndpoint) -> VipEndpoint {
    VipEndpoint {
        address: endpoint.address,
        weight: endpoint.weight_among(has_ready),
        state: match endpoint.standing {
            Standing::Ready => EndpointState::Ready,
            Standing::LastResort | Standing::Drained => EndpointState::Draining,
            Standing::Unhealthy => EndpointState::Unhealthy,
            Standing::Killing => EndpointState::Killing,
        },
        node: endpoint.node.name.to_string(),
        service: endpoint.instance.service.to_string(),
        id: endpoint.instance.id.to_string(),
        is_near: local.is_near,
        is_left_out: local.usage.is_some_and(|usage| usage.is_left_out),
        open: local.open,
        total: local.usage.map(|usage| usage.total),
        failures: local.usage.map(|usage| usage.failures),
        latency_seconds: local.usage.and_then(|usage| Some(usage.latency?.as_secs_f64())),
    }
}
