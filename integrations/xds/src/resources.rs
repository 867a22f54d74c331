//! Builds listeners and clusters, without I/O. With the default settings, a client behaves as if it had been given the
//! addresses of the instances directly.
//!
//! Source: gRPC's proposals A27, A31, A32 and A44; Envoy, "xDS REST and gRPC protocol".

use crate::messages::{
    self, API_V3, AggregatedConfigSource, Any, ApiListener, CircuitBreakers, Cluster, ConfigSource,
    DISCOVERY_BY_EDS, DefaultOptions, DiscoveryResponse, EdsClusterConfig, HttpConnectionManager,
    HttpFilter, HttpProtocolOptions, HttpVersions, Listener, MaxStreamDuration, RetryPolicy, Route,
    RouteAction, RouteConfiguration, RouteMatch, Router, Thresholds, VirtualHost,
};
use crate::settings::{Protocol, RouteSettings, Settings};
use bytes::Bytes;
use catalog::{InstanceKey, ServiceKey, Watch};
use model::{Index, Text};
use prost::{Message, Name};
use std::time::Duration;

/// Overrides the circuit breakers' default limits of 1,024. It is not `u32::MAX`, because older versions of gRPC for
/// Java read the number as signed.
const UNLIMITED: u32 = i32::MAX.unsigned_abs();

/// The types of resources, in the order in which they are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Cluster,
    Endpoints,
    Listener,
}

/// One encoded listener, cluster or set of endpoints. For the wildcard, it contains all clusters.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Resource {
    /// Encoded as the field `resources` of a response, so that a response is built by concatenation.
    pub bytes: Bytes,
    /// For endpoints in the local datacenter, the sorted keys of their instances. Empty otherwise.
    pub instances: Box<[InstanceKey]>,
    /// For the wildcard, the sorted names of the clusters that it contains. Empty otherwise.
    pub names: Box<[Text]>,
    /// For clusters, a hash of their settings. When it changes, Envoy must be sent the endpoints again.
    pub settings: u64,
    pub origin: Origin,
}

/// What a resource was made from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// The service, if the name stands for instances of one.
    pub service: Option<ServiceKey>,
    /// The other datacenter that has the instances, and the index of its catalog.
    pub remote: Option<(Text, Index)>,
    /// The catalog keys to watch: a change of any of them may change the resource.
    pub sources: Vec<Source>,
    /// Whether it also depends on which datacenters respond, for which there is no event.
    pub fails_over: bool,
    /// The datacenters of the failover that were passed over because this node cannot read them.
    pub unread: Vec<Text>,
    /// Whether it has endpoints.
    pub has_endpoints: bool,
    /// Whether it has none because the client's token may not read them.
    pub is_denied: bool,
    /// Whether clusters were left out, because one client cannot request that many.
    pub is_truncated: bool,
}

/// A key in the catalog of a datacenter, which is `None` for the local datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub datacenter: Option<Text>,
    pub watch: Watch,
}

impl Source {
    pub fn here(watch: Watch) -> Source {
        Source { datacenter: None, watch }
    }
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

    /// Whether each response must repeat all subscribed resources. Only these kinds have the wildcard `*`.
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
pub fn listener(name: &str, settings: &Settings) -> Listener {
    let for_all_calls = RouteSettings::default();
    let routes = settings.routes.iter().chain([&for_all_calls]);

    listener_with(name, routes.map(|it| route(name, it, settings.request_timeout)).collect())
}

/// A listener with which all calls fail.
///
/// gRPC for Java needs it while a service has no instance. It takes empty endpoints for an error, and keeps its connections.
pub fn listener_without_routes(name: &str) -> Listener {
    listener_with(name, Vec::new())
}

fn listener_with(name: &str, routes: Vec<Route>) -> Listener {
    let host = VirtualHost { name: "all".to_owned(), domains: vec!["*".to_owned()], routes };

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

fn route(cluster: &str, settings: &RouteSettings, default_timeout: Option<Duration>) -> Route {
    let path = Some(settings.path.clone());
    let matching = match settings.is_exact {
        true => RouteMatch { prefix: None, path },
        false => RouteMatch { prefix: path, path: None },
    };

    let retry_policy = (!settings.retry_on.is_empty()).then(|| RetryPolicy {
        retry_on: settings.retry_on.join(","),
        num_retries: settings.retries,
    });
    let timeout = settings.timeout.or(default_timeout).map(duration);

    let action = RouteAction {
        cluster: Some(cluster.to_owned()),
        retry_policy,
        max_stream_duration: timeout.map(|it| MaxStreamDuration { max_stream_duration: Some(it) }),
    };
    Route { r#match: Some(matching), route: Some(action) }
}

/// The cluster whose endpoints come on the same stream, under its name.
pub fn cluster(name: &str, settings: &Settings) -> Cluster {
    let same_stream =
        ConfigSource { ads: Some(AggregatedConfigSource {}), resource_api_version: API_V3 };
    let no_limits = Thresholds {
        max_connections: Some(UNLIMITED),
        max_pending_requests: Some(UNLIMITED),
        max_requests: Some(UNLIMITED),
    };
    let protocol = any(protocol_options(settings.protocol));

    Cluster {
        name: name.to_owned(),
        r#type: Some(DISCOVERY_BY_EDS),
        eds_cluster_config: Some(EdsClusterConfig { eds_config: Some(same_stream) }),
        connect_timeout: settings.connect_timeout.map(duration),
        circuit_breakers: Some(CircuitBreakers { thresholds: vec![no_limits] }),
        typed_extension_protocol_options: [(HttpProtocolOptions::full_name(), protocol)].into(),
    }
}

/// Without these, Envoy speaks HTTP/1.1 to the instances, and so cannot pass on a call of gRPC.
fn protocol_options(protocol: Protocol) -> HttpProtocolOptions {
    let versions = Some(HttpVersions {
        http_protocol_options: (protocol != Protocol::Http2).then_some(DefaultOptions {}),
        http2_protocol_options: (protocol != Protocol::Http1).then_some(DefaultOptions {}),
    });

    match protocol {
        Protocol::AsClient => {
            HttpProtocolOptions { use_downstream_protocol_config: versions, ..Default::default() }
        }
        Protocol::Http1 | Protocol::Http2 => {
            HttpProtocolOptions { explicit_http_config: versions, ..Default::default() }
        }
    }
}

fn duration(time: Duration) -> messages::Duration {
    messages::Duration {
        seconds: time.as_secs().try_into().unwrap_or(i64::MAX),
        nanos: time.subsec_nanos().cast_signed(),
    }
}
