//! The EndpointSlices that the sink for Kubernetes writes, as kube-proxy reads them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Context;
use fakes::kubernetes::path_of;
use serde_json::Value;

use super::Endpoints;
use crate::cast::Service;
use crate::stage::Stage;
use crate::world::SINK_NAMESPACE;

pub(super) fn read(stage: Stage, service: Service) -> Endpoints {
    let api = stage.world.kubernetes.context("this day has no Kubernetes")?;
    let selector = format!("labelSelector=kubernetes.io/service-name%3D{service}");
    let slices = api.get(&format!("{}?{selector}", path_of("endpointslices", SINK_NAMESPACE)))?;

    let mut endpoints = BTreeSet::new();
    for slice in items(&slices["items"]) {
        let port = slice["ports"][0]["port"].as_u64().unwrap_or(0).try_into()?;

        for endpoint in items(&slice["endpoints"]).filter(|it| it["conditions"]["ready"] == true) {
            let address =
                endpoint["addresses"][0].as_str().context("an endpoint has no address")?;
            endpoints.insert(SocketAddr::new(address.parse()?, port));
        }
    }

    Ok(endpoints)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
