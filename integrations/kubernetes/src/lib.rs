//! Imports Kubernetes Services into the catalog, exports the catalog's services to Kubernetes, and finds Pods to join.
//!
//! | module | does |
//! |---|---|
//! | `connection`, `client` | where the API server is; a client for it, and its errors as text |
//! | `watched` | lists the objects of one kind, and then follows them |
//! | `source` | `source "kubernetes"` |
//! | `sink` | `sink "kubernetes"` |
//! | `join` | finds other nodes among Pods |
//!
//! What talks to the API server needs the cargo feature `kubernetes`. Decision 0054.

#![cfg_attr(
    not(feature = "kubernetes"),
    allow(dead_code, reason = "the cores are compiled and tested without their only callers")
)]

#[cfg(feature = "kubernetes")]
mod client;
mod connection;
#[cfg(feature = "kubernetes")]
mod join;
mod sink;
mod source;
#[cfg(feature = "kubernetes")]
mod watched;

use integration::Integration;
#[cfg(feature = "kubernetes")]
use join::PROVIDER;

/// The source, the sink and the join provider that this crate adds to the program.
pub static INTEGRATION: Integration = Integration {
    sources: &[source::FACTORY],
    sinks: &[sink::FACTORY],
    join_providers: &[PROVIDER],
    extension: |_| Some(Box::new(sink::Neighbours::default())),
    ..Integration::new("kubernetes")
};

const NOT_BUILT: &str = "this program was built without the client of Kubernetes; \
    `cargo install --locked --path .` builds it in, and so does `cargo build --features kubernetes`";

#[cfg(not(feature = "kubernetes"))]
const PROVIDER: integration::join::Provider = integration::join::Provider {
    name: "k8s",
    check: |_| Err(integration::ConfigError(NOT_BUILT.to_owned())),
    find: |_| unreachable!("`check` refuses each entry"),
};

/// Converts the errors of a configuration block, and adds an error if this build lacks the Kubernetes client.
fn refusals(mut errors: Vec<String>) -> Vec<integration::ConfigError> {
    if cfg!(not(feature = "kubernetes")) {
        errors.push(NOT_BUILT.to_owned());
    }
    integration::ConfigError::each(errors)
}

/// The start of the annotations that consul-k8s reads.
const ANNOTATIONS: &str = "consul.hashicorp.com/";

/// The label on all objects that a sink writes. Its value is the name of the sink.
const SINK_LABEL: &str = "rutter/sink";

/// The label of the Services that consul-k8s writes.
const CONSUL_LABEL: &str = "consul";

/// Whether consul-k8s has written a Service. People put its label on their own Services too, so the Service must also
/// have an external name.
#[cfg(feature = "kubernetes")]
fn is_of_consul_k8s(service: &k8s_openapi::api::core::v1::Service) -> bool {
    let label = kube::ResourceExt::labels(service).get(CONSUL_LABEL);
    let is_alias = service.spec.as_ref().is_some_and(|spec| spec.external_name.is_some());

    is_alias && label.is_some_and(|value| value == "true")
}

/// Whether a text can name a namespace or a port (RFC 1123).
fn is_label(text: &str) -> bool {
    let is_allowed = |sign: u8| matches!(sign, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
}

/// Whether an endpoint gets requests, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Readiness {
    Ready,
    /// It finishes its open requests, but gets no new ones.
    Draining,
    NotReady,
}
