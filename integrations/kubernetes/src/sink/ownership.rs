//! Determines who owns a Service, from its labels and annotations. This module does no IO.
//!
//! A Service with this sink's name but the identity of another rutter cluster has two possible origins. That cluster may be
//! our predecessor, whose servers were rebuilt, or it may still run. So we ask: we write a claim into the Service, and a
//! cluster that runs answers with a refusal (decision 0054).

use crate::{CONSUL_LABEL, SINK_LABEL};
use k8s_openapi::api::core::v1::Service;
use kube::api::ResourceExt;
use std::collections::BTreeMap;

const DATACENTER_LABEL: &str = "rutter/datacenter";

/// The label with the identity of the rutter cluster. Older versions do not write it.
const CLUSTER_LABEL: &str = "rutter/cluster";

/// The annotation with the cluster that wants to take a Service over.
const CLAIM: &str = "rutter/claimed-by";

/// The annotation with the clusters whose claims the owner has refused, separated by commas.
pub const REFUSED_CLAIMS: &str = "rutter/refused-claims";

/// The most clusters in that annotation.
const MAX_REFUSED: usize = 16;

/// What a sink writes into its objects to recognize them.
pub struct Marks {
    sink: String,
    datacenter: String,
    cluster: String,
}

/// Who has written a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Author {
    ThisSink,
    /// A sink with the same name in another rutter cluster.
    OtherCluster(Claim),
    ConsulK8s,
    Stranger,
}

/// How far our claim to a Service has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    NotMade,
    Unanswered,
    Refused,
}

impl Marks {
    pub fn new(sink: &str, datacenter: &str, cluster: u128) -> Marks {
        Marks {
            sink: label_value(sink),
            datacenter: label_value(datacenter),
            cluster: format!("{cluster:032x}"),
        }
    }

    /// The labels of all the sink's objects.
    pub fn labels(&self) -> BTreeMap<String, String> {
        BTreeMap::from([
            (SINK_LABEL.to_owned(), self.sink.clone()),
            (DATACENTER_LABEL.to_owned(), self.datacenter.clone()),
            (CLUSTER_LABEL.to_owned(), self.cluster.clone()),
        ])
    }

    /// Whether an object's labels name this sink, and either its datacenter or its rutter cluster.
    ///
    /// The datacenter alone matches the objects of older versions and of a predecessor. The cluster alone matches an
    /// object whose datacenter somebody has edited. Two datacenters are two clusters, so they never match each other.
    pub fn are_on(&self, object: &impl ResourceExt) -> bool {
        let has = |label: &str, value: &String| object.labels().get(label) == Some(value);

        has(SINK_LABEL, &self.sink)
            && (has(DATACENTER_LABEL, &self.datacenter) || has(CLUSTER_LABEL, &self.cluster))
    }

    pub fn author(&self, service: &Service) -> Author {
        if !self.are_on(service) {
            return if crate::is_of_consul_k8s(service) {
                Author::ConsulK8s
            } else {
                Author::Stranger
            };
        }

        if service.labels().get(CLUSTER_LABEL).is_none_or(|cluster| *cluster == self.cluster) {
            return Author::ThisSink;
        }

        Author::OtherCluster(if refused_claims(service).any(|cluster| cluster == self.cluster) {
            Claim::Refused
        } else if service.annotations().get(CLAIM) == Some(&self.cluster) {
            Claim::Unanswered
        } else {
            Claim::NotMade
        })
    }

    /// Adds our claim to the Service of another cluster.
    pub fn claim(&self, service: &mut Service) {
        service.annotations_mut().insert(CLAIM.to_owned(), self.cluster.clone());
    }

    /// Makes a Service ours, and refuses the claim that another cluster has made.
    pub fn put_on(&self, service: &mut Service) {
        // consul-k8s deletes the Services that have its label.
        if self.author(service) == Author::ConsulK8s {
            service.labels_mut().remove(CONSUL_LABEL);
        }
        service.labels_mut().extend(self.labels());

        let claimant = service.annotations_mut().remove(CLAIM);
        if let Some(rival) = claimant.filter(|claimant| *claimant != self.cluster) {
            let refused = [rival.as_str()].into_iter().chain(refused_claims(service));
            let refused = Vec::from_iter(refused.take(MAX_REFUSED)).join(",");
            service.annotations_mut().insert(REFUSED_CLAIMS.to_owned(), refused);
        }
    }
}

fn refused_claims(service: &Service) -> impl Iterator<Item = &str> {
    service.annotations().get(REFUSED_CLAIMS).into_iter().flat_map(|list| list.split(','))
}

/// Converts a name to the value of a label, which allows at most 63 characters and needs a letter or digit at each end.
/// A name that does not fit is replaced by its hash.
fn label_value(name: &str) -> String {
    let is_end = |sign: char| sign.is_ascii_alphanumeric();

    if name.len() <= 63 && name.starts_with(is_end) && name.ends_with(is_end) {
        name.to_owned()
    } else {
        format!("{:016x}", algorithms::hash::fnv1(name.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn author(labels: &Value, spec: &Value) -> Author {
        let service = json!({ "metadata": { "labels": labels }, "spec": spec });

        Marks::new("out", "dc1", 1).author(&serde_json::from_value(service).unwrap())
    }

    #[test]
    #[ignore = "full tier: the client of Kubernetes"]
    fn the_datacenter_or_the_cluster_identifies_the_sink() {
        for (sink, datacenter, cluster, expected) in [
            ("out", "dc1", 1, Author::ThisSink),
            ("out", "edited", 1, Author::ThisSink),
            ("out", "dc1", 2, Author::OtherCluster(Claim::NotMade)),
            ("out", "dc2", 2, Author::Stranger),
            ("other", "dc1", 1, Author::Stranger),
        ] {
            let labels = json!(Marks::new(sink, datacenter, cluster).labels());

            assert_eq!(author(&labels, &json!({})), expected, "{labels}");
        }

        let of_older_version = json!({ "rutter/sink": "out", "rutter/datacenter": "dc2" });
        assert_eq!(author(&of_older_version, &json!({})), Author::Stranger);
    }

    #[test]
    #[ignore = "full tier: the client of Kubernetes"]
    fn an_ordinary_service_with_the_label_of_consul_k8s_is_a_strangers() {
        let labels = json!({ "consul": "true" });
        let alias = json!({ "type": "ExternalName", "externalName": "db.service.consul" });

        assert_eq!(author(&labels, &json!({ "type": "ClusterIP" })), Author::Stranger);
        assert_eq!(author(&labels, &alias), Author::ConsulK8s);
    }
}
