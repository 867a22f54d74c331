//! The messages of Envoy's API v3, with only the fields that we read or write.
//!
//! Generated code for the whole API would add most of a minute to each build. A decoder skips the fields that it does not
//! know, and a `oneof` of which we use one alternative is an optional field on the wire. The tests in `testing/judges`
//! compare these messages with the generated ones, so add a new field there too.
//!
//! An `Option<u32>` that is declared as a `message` is a `google.protobuf.UInt32Value`, as in generated code.
//!
//! Source: Envoy, "v3 API reference".

use prost::{Message, Name};
use std::collections::BTreeMap;

/// Gives a message the name by which an [`Any`] identifies it.
macro_rules! named {
    ($message:ident in $package:literal) => {
        impl Name for $message {
            const NAME: &'static str = stringify!($message);
            const PACKAGE: &'static str = $package;

            fn type_url() -> String {
                format!("type.googleapis.com/{}", Self::full_name())
            }
        }
    };
}

named!(Cluster in "envoy.config.cluster.v3");
named!(ClusterLoadAssignment in "envoy.config.endpoint.v3");
named!(HttpConnectionManager in "envoy.extensions.filters.network.http_connection_manager.v3");
named!(HttpProtocolOptions in "envoy.extensions.upstreams.http.v3");
named!(Listener in "envoy.config.listener.v3");
named!(Router in "envoy.extensions.filters.http.router.v3");

/// The value `V3` of `ApiVersion`.
pub const API_V3: i32 = 2;

/// The value `EDS` of `Cluster.DiscoveryType`.
pub const DISCOVERY_BY_EDS: i32 = 3;

/// A client's subscription to one type of resources, which also answers the last response.
#[derive(Clone, PartialEq, Message)]
pub struct DiscoveryRequest {
    #[prost(string, tag = "1")]
    pub version_info: String,
    #[prost(message, optional, tag = "2")]
    pub node: Option<Node>,
    #[prost(string, repeated, tag = "3")]
    pub resource_names: Vec<String>,
    #[prost(string, tag = "4")]
    pub type_url: String,
    #[prost(string, tag = "5")]
    pub response_nonce: String,
    #[prost(message, optional, tag = "6")]
    pub error_detail: Option<ErrorDetail>,
}

/// Why a client has rejected a response: a `google.rpc.Status`.
#[derive(Clone, PartialEq, Message)]
pub struct ErrorDetail {
    #[prost(string, tag = "2")]
    pub message: String,
}

/// What a client says about itself.
#[derive(Clone, PartialEq, Message)]
pub struct Node {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, optional, tag = "3")]
    pub metadata: Option<Struct>,
    #[prost(message, optional, tag = "4")]
    pub locality: Option<Locality>,
    #[prost(string, tag = "6")]
    pub user_agent_name: String,
}

/// An object as in JSON.
#[derive(Clone, PartialEq, Message)]
pub struct Struct {
    #[prost(btree_map = "string, message", tag = "1")]
    pub fields: BTreeMap<String, Value>,
}

/// A member of a [`Struct`]. We read only strings.
#[derive(Clone, PartialEq, Message)]
pub struct Value {
    #[prost(string, optional, tag = "3")]
    pub string_value: Option<String>,
}

/// Resources of one type.
#[derive(Clone, PartialEq, Message)]
pub struct DiscoveryResponse {
    #[prost(string, tag = "1")]
    pub version_info: String,
    #[prost(message, repeated, tag = "2")]
    pub resources: Vec<Any>,
    #[prost(string, tag = "4")]
    pub type_url: String,
    #[prost(string, tag = "5")]
    pub nonce: String,
}

/// An encoded message with the name of its type.
#[derive(Clone, PartialEq, Message)]
pub struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

/// The resource that gRPC requests for the name in its target.
#[derive(Clone, PartialEq, Message)]
pub struct Listener {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "19")]
    pub api_listener: Option<ApiListener>,
}

/// A listener without a socket, which contains an [`HttpConnectionManager`].
#[derive(Clone, PartialEq, Message)]
pub struct ApiListener {
    #[prost(message, optional, tag = "1")]
    pub api_listener: Option<Any>,
}

/// The routes and filters of a listener.
#[derive(Clone, PartialEq, Message)]
pub struct HttpConnectionManager {
    #[prost(string, tag = "2")]
    pub stat_prefix: String,
    #[prost(message, optional, tag = "4")]
    pub route_config: Option<RouteConfiguration>,
    #[prost(message, repeated, tag = "5")]
    pub http_filters: Vec<HttpFilter>,
}

/// A step through which each request passes.
#[derive(Clone, PartialEq, Message)]
pub struct HttpFilter {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "4")]
    pub typed_config: Option<Any>,
}

/// The filter that forwards a request. It must be the last one.
#[derive(Clone, PartialEq, Message)]
pub struct Router {}

/// All routes of a listener.
#[derive(Clone, PartialEq, Message)]
pub struct RouteConfiguration {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub virtual_hosts: Vec<VirtualHost>,
}

/// The routes for some host names.
#[derive(Clone, PartialEq, Message)]
pub struct VirtualHost {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "2")]
    pub domains: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    pub routes: Vec<Route>,
}

/// Which requests go where.
#[derive(Clone, PartialEq, Message)]
pub struct Route {
    #[prost(message, optional, tag = "1")]
    pub r#match: Option<RouteMatch>,
    #[prost(message, optional, tag = "2")]
    pub route: Option<RouteAction>,
}

/// The requests of a route. An empty prefix matches all, but must still be sent.
#[derive(Clone, PartialEq, Message)]
pub struct RouteMatch {
    #[prost(string, optional, tag = "1")]
    pub prefix: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub path: Option<String>,
}

/// The destination of a route.
#[derive(Clone, PartialEq, Message)]
pub struct RouteAction {
    #[prost(string, optional, tag = "1")]
    pub cluster: Option<String>,
    #[prost(message, optional, tag = "9")]
    pub retry_policy: Option<RetryPolicy>,
    #[prost(message, optional, tag = "36")]
    pub max_stream_duration: Option<MaxStreamDuration>,
}

/// Which failed requests are sent again, and how often.
#[derive(Clone, PartialEq, Message)]
pub struct RetryPolicy {
    #[prost(string, tag = "1")]
    pub retry_on: String,
    #[prost(message, optional, tag = "2")]
    pub num_retries: Option<u32>,
}

/// The timeout of a call. gRPC ignores the field `timeout` of a route.
#[derive(Clone, PartialEq, Message)]
pub struct MaxStreamDuration {
    #[prost(message, optional, tag = "1")]
    pub max_stream_duration: Option<Duration>,
}

/// A `google.protobuf.Duration`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Duration {
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    #[prost(int32, tag = "2")]
    pub nanos: i32,
}

/// A group of endpoints, and where a client finds them.
#[derive(Clone, PartialEq, Message)]
pub struct Cluster {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, optional, tag = "2")]
    pub r#type: Option<i32>,
    #[prost(message, optional, tag = "3")]
    pub eds_cluster_config: Option<EdsClusterConfig>,
    #[prost(message, optional, tag = "4")]
    pub connect_timeout: Option<Duration>,
    #[prost(message, optional, tag = "10")]
    pub circuit_breakers: Option<CircuitBreakers>,
    #[prost(btree_map = "string, message", tag = "36")]
    pub typed_extension_protocol_options: BTreeMap<String, Any>,
}

/// The limits of a cluster, for each priority of requests.
#[derive(Clone, PartialEq, Message)]
pub struct CircuitBreakers {
    #[prost(message, repeated, tag = "1")]
    pub thresholds: Vec<Thresholds>,
}

/// The limits for the default priority.
#[derive(Clone, PartialEq, Message)]
pub struct Thresholds {
    #[prost(message, optional, tag = "2")]
    pub max_connections: Option<u32>,
    #[prost(message, optional, tag = "3")]
    pub max_pending_requests: Option<u32>,
    #[prost(message, optional, tag = "4")]
    pub max_requests: Option<u32>,
}

/// The version of HTTP that Envoy speaks to a cluster. Exactly one field must be set.
#[derive(Clone, PartialEq, Message)]
pub struct HttpProtocolOptions {
    #[prost(message, optional, tag = "3")]
    pub explicit_http_config: Option<HttpVersions>,
    #[prost(message, optional, tag = "4")]
    pub use_downstream_protocol_config: Option<HttpVersions>,
}

/// The versions that may be used. `ExplicitHttpConfig` and `UseDownstreamHttpConfig` have the same fields.
#[derive(Clone, PartialEq, Message)]
pub struct HttpVersions {
    #[prost(message, optional, tag = "1")]
    pub http_protocol_options: Option<DefaultOptions>,
    #[prost(message, optional, tag = "2")]
    pub http2_protocol_options: Option<DefaultOptions>,
}

/// The options of a version of HTTP, of which we set none.
#[derive(Clone, PartialEq, Message)]
pub struct DefaultOptions {}

/// The settings of a cluster with the type [`DISCOVERY_BY_EDS`].
#[derive(Clone, PartialEq, Message)]
pub struct EdsClusterConfig {
    #[prost(message, optional, tag = "1")]
    pub eds_config: Option<ConfigSource>,
}

/// Where a client requests a resource.
#[derive(Clone, PartialEq, Message)]
pub struct ConfigSource {
    #[prost(message, optional, tag = "3")]
    pub ads: Option<AggregatedConfigSource>,
    #[prost(int32, tag = "6")]
    pub resource_api_version: i32,
}

/// Tells the client to request the resource on the aggregated (ADS) stream that it has already opened.
#[derive(Clone, PartialEq, Message)]
pub struct AggregatedConfigSource {}

/// The endpoints of a cluster.
#[derive(Clone, PartialEq, Message)]
pub struct ClusterLoadAssignment {
    #[prost(string, tag = "1")]
    pub cluster_name: String,
    #[prost(message, repeated, tag = "2")]
    pub endpoints: Vec<LocalityLbEndpoints>,
}

/// The endpoints in one locality. Priority 0 is the highest.
#[derive(Clone, PartialEq, Message)]
pub struct LocalityLbEndpoints {
    #[prost(message, optional, tag = "1")]
    pub locality: Option<Locality>,
    #[prost(message, repeated, tag = "2")]
    pub lb_endpoints: Vec<LbEndpoint>,
    #[prost(message, optional, tag = "3")]
    pub load_balancing_weight: Option<u32>,
    #[prost(uint32, tag = "5")]
    pub priority: u32,
}

/// Where a client or an endpoint runs.
#[derive(Clone, PartialEq, Message)]
pub struct Locality {
    #[prost(string, tag = "2")]
    pub zone: String,
    #[prost(string, tag = "3")]
    pub sub_zone: String,
}

/// An endpoint with its weight.
#[derive(Clone, PartialEq, Message)]
pub struct LbEndpoint {
    #[prost(message, optional, tag = "1")]
    pub endpoint: Option<Endpoint>,
    #[prost(message, optional, tag = "4")]
    pub load_balancing_weight: Option<u32>,
}

/// The addresses of one instance.
#[derive(Clone, PartialEq, Message)]
pub struct Endpoint {
    #[prost(message, optional, tag = "1")]
    pub address: Option<Address>,
    #[prost(message, repeated, tag = "4")]
    pub additional_addresses: Vec<AdditionalAddress>,
}

/// A further address of an instance, in the other family.
#[derive(Clone, PartialEq, Message)]
pub struct AdditionalAddress {
    #[prost(message, optional, tag = "1")]
    pub address: Option<Address>,
}

/// An address. We send only socket addresses.
#[derive(Clone, PartialEq, Message)]
pub struct Address {
    #[prost(message, optional, tag = "1")]
    pub socket_address: Option<SocketAddress>,
}

/// An IP address and a TCP port.
#[derive(Clone, PartialEq, Message)]
pub struct SocketAddress {
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(uint32, optional, tag = "3")]
    pub port_value: Option<u32>,
}
