//! A Service in the real API server of Kubernetes. The test writes its EndpointSlice in place of a controller.

use std::net::IpAddr;

use anyhow::Result;
use fakes::kubernetes::{self, ControlPlane, path_of};
use serde_json::json;

use super::fleet::{CLOUD_PORT, Member, Publisher};
use super::labels;
use crate::cast::Service;

/// The namespace into which the sink writes.
pub const SINK_NAMESPACE: &str = "machines";

pub(super) fn publisher(api: &'static ControlPlane) -> Result<Publisher> {
    let service = Service::Feed;
    api.post("/api/v1/namespaces", &json!({ "metadata": { "name": SINK_NAMESPACE } }))?;

    let mut object = kubernetes::service(service.name());
    for (key, value) in labels(service).as_object().into_iter().flatten() {
        let annotation = format!("consul.hashicorp.com/service-meta-{key}");
        object["metadata"]["annotations"][annotation] = value.clone();
    }
    api.post(&path_of("services", "default"), &object)?;

    let mut written = Vec::new();
    let publish = move |members: &[Member]| {
        // The API server may be down. The next round tries again.
        if members != written && write_slice(api, service, members).is_ok() {
            written = members.to_vec();
        }
        Ok(())
    };

    Ok(Publisher { service, steps: vec![Box::new(publish)] })
}

fn write_slice(api: &ControlPlane, service: Service, members: &[Member]) -> Result<()> {
    let pods = members.iter().filter_map(|member| match member.endpoint.ip() {
        IpAddr::V4(address) => Some((format!("pod{}", member.number), address, member.is_healthy)),
        IpAddr::V6(_) => None,
    });
    let slice = kubernetes::slice(service.name(), CLOUD_PORT, pods);

    api.put(&path_of("endpointslices", "default"), &slice).map(drop)
}
