//! `retry_join = ["provider=k8s …"]`: the running Pods that selectors match.
//!
//! Unlike in Consul, Pods that are not ready count too: servers are not ready before they have met.
//!
//! Source: Consul, "Cloud auto-join".

use crate::client::{ApiError, within};
use crate::connection::Connection;
use integration::join::{Arguments, Provider};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams, ResourceExt};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Declares `provider=k8s`.
pub const PROVIDER: Provider = Provider {
    name: "k8s",
    check: |arguments| uses_host_network(arguments).map(drop).map_err(integration::ConfigError),
    find: |arguments| {
        Box::pin(async {
            find(arguments).await.map_err(|failure| rutter_core::LookupError(failure.text))
        })
    },
};

/// The annotation with the name or number of the port for gossip.
const PORT: &str = "consul.hashicorp.com/auto-join-port";

/// The most Pods that are read, and how long that may take.
const MAX_PODS: u32 = 500;
const LIMIT: Duration = Duration::from_secs(20);

fn uses_host_network(arguments: &Arguments) -> Result<bool, String> {
    let Some(text) = arguments.get("host_network") else { return Ok(false) };

    gocompat::number::parse_bool(text).map_err(|_| "host_network must be true or false".to_owned())
}

/// Lists the addresses of the running Pods that match the selectors in `arguments`.
async fn find(arguments: Arguments) -> Result<Vec<String>, ApiError> {
    let path = arguments.get("kubeconfig").map(PathBuf::from);
    let has_default_kubeconfig = std::env::var_os("KUBECONFIG").is_some()
        || std::env::home_dir().is_some_and(|home| Path::exists(&home.join(".kube/config")));
    let connection = match path.is_some() || has_default_kubeconfig {
        true => Connection::Kubeconfig { path, context: None },
        false => Connection::Pod,
    };

    let namespace = arguments.get("namespace").map_or("default", String::as_str);
    let pods: Api<Pod> = Api::namespaced(connection.client().await?, namespace);

    let fields = arguments.get("field_selector").map_or(String::new(), |it| format!(",{it}"));
    let label_selector = arguments.get("label_selector").cloned();
    let selected = ListParams { label_selector, ..ListParams::default() };
    let selected = selected.fields(&format!("status.phase=Running{fields}")).limit(MAX_PODS);
    let on_host = uses_host_network(&arguments).map_err(ApiError::new)?;

    let running = within(LIMIT, pods.list(&selected)).await?;
    Ok(running.iter().filter_map(|pod| address(pod, on_host)).collect())
}

/// The address at which to join a Pod, with a port if its annotation gives one. `on_host` selects its Node's address.
///
/// Returns `None` if the Pod has no address yet, or if the annotation names a port that the Pod does not declare.
fn address(pod: &Pod, on_host: bool) -> Option<String> {
    let status = pod.status.as_ref()?;
    let ip = if on_host { &status.host_ip } else { &status.pod_ip };
    let ip: IpAddr = ip.as_ref()?.parse().ok()?;

    let name_or_number = pod.annotations().get(PORT).map_or("", |it| it.trim());
    if name_or_number.is_empty() {
        return Some(ip.to_string());
    }

    let mut ports =
        pod.spec.iter().flat_map(|it| &it.containers).flat_map(|it| it.ports.iter().flatten());
    let port = match ports.find(|port| port.name.as_deref() == Some(name_or_number)) {
        Some(port) if on_host => port.host_port.unwrap_or(port.container_port).try_into().ok()?,
        Some(port) => port.container_port.try_into().ok()?,
        None => name_or_number.parse().ok()?,
    };
    Some(SocketAddr::new(ip, port).to_string())
}
