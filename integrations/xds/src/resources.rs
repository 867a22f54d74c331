//! The smallest listeners and clusters that gRPC and Envoy accept: pure. Both depend only on their name.
//!
//! Source: gRPC's proposal A27; Envoy, "xDS REST and gRPC protocol".

use crate::messages::{
    API_V3, AggregatedConfigSource, Any, ApiListener, Cluster, ConfigSource, DISCOVERY_BY_EDS,
    DiscoveryResponse, EdsClusterConfig, HttpConnectionManager, HttpFilter, Listener, Route,
    RouteAction, RouteConfiguration, RouteMatch, Router, VirtualHost,
};
use bytes::Bytes;
use catalog::InstanceKey;
use model::Text;
use prost::{Message, Name};

/// The types of resources, in the order in which they are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Cluster,
    Endpoints,
    Listener,
}

/// What a name has of one kind, or all clusters.
#[derive(Debug, Default)]
pub struct Resource {
    /// As the field `resources` of a response.
    pub bytes: Bytes,
    /// Of endpoints: their instances, sorted.
    pub instances: Box<[InstanceKey]>,
    /// Of all clusters: their names, sorted.
    pub names: Box<[Text]>,
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Cluster, Kind::Endpoints, Kind::Listener];

    pub fn type_url(self) -> &'static str {
        match self {
            Kind::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Kind::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Kind::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
        }
    }

    /// Whether a response has all wanted resources, and `*` is a name for all that exist.
    pub fn is_whole(self) -> bool {
        self != Kind::Endpoints
    }
}

impl Resource {
    /// These messages, encoded.
    pub fn of<M: Name>(messages: impl IntoIterator<Item = M>) -> Resource {
        let response = DiscoveryResponse {
            resources: messages.into_iter().map(any).collect(),
            ..DiscoveryResponse::default()
        };
        Resource { bytes: response.encode_to_vec().into(), ..Resource::default() }
    }
}

fn any<M: Name>(message: M) -> Any {
    Any { type_url: M::type_url(), value: message.encode_to_vec() }
}

/// The listener by which gRPC sends all calls to the cluster with its name.
pub fn listener(name: &str) -> Listener {
    let route = Route {
        r#match: Some(RouteMatch { prefix: Some(String::new()) }),
        route: Some(RouteAction { cluster: Some(name.to_owned()) }),
    };
    let host =
        VirtualHost { name: "all".to_owned(), domains: vec!["*".to_owned()], routes: vec![route] };

    let router = HttpFilter { name: "router".to_owned(), typed_config: Some(any(Router {})) };
    let manager = HttpConnectionManager {
        stat_prefix: "rutter".to_owned(),
        route_config: Some(RouteConfiguration { name: name.to_owned(), virtual_hosts: vec![host] }),
        http_filters: vec![router],
    };

    Listener {
        name: name.to_owned(),
        api_listener: Some(ApiListener { api_listener: Some(any(manager)) }),
    }
}

/// The cluster whose endpoints come on the same stream, under its name.
pub fn cluster(name: &str) -> Cluster {
    let same_stream =
        ConfigSource { ads: Some(AggregatedConfigSource {}), resource_api_version: API_V3 };

    Cluster {
        name: name.to_owned(),
        r#type: Some(DISCOVERY_BY_EDS),
        eds_cluster_config: Some(EdsClusterConfig { eds_config: Some(same_stream) }),
    }
}
