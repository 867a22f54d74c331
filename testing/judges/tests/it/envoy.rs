//! The code that is generated from Envoy's API reads our resources, and writes the requests that we read.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result};
use catalog::NodeKey;
use envoy_types::pb::envoy::config::cluster::v3::{
    CircuitBreakers, Cluster, circuit_breakers, cluster,
};
use envoy_types::pb::envoy::config::core::v3::{
    Address, AggregatedConfigSource, ApiVersion, ConfigSource, Locality, Node, SocketAddress,
    address, config_source, socket_address,
};
use envoy_types::pb::envoy::config::endpoint::v3::{
    ClusterLoadAssignment, Endpoint, LbEndpoint, LocalityLbEndpoints, endpoint, lb_endpoint,
};
use envoy_types::pb::envoy::config::listener::v3::{ApiListener, Listener};
use envoy_types::pb::envoy::config::route::v3::{
    RetryPolicy, Route, RouteAction, RouteConfiguration, RouteMatch, VirtualHost, route,
    route_action, route_match,
};
use envoy_types::pb::envoy::extensions::filters::http::router::v3::Router;
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter, http_connection_manager::RouteSpecifier, http_filter,
};
use envoy_types::pb::envoy::extensions::upstreams::http::v3::{
    HttpProtocolOptions, http_protocol_options,
};
use envoy_types::pb::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use envoy_types::pb::google::protobuf::{self, Any, Struct, UInt32Value, Value, value};
use envoy_types::pb::google::rpc;
use model::Tenant;
use prost::{Message, Name};
use testkit::message;
use xds::judged::{self as ours, Kind, Protocol, Resource, RouteSettings, Settings};

fn any<M: Name>(message: &M) -> Any {
    message!(Any { type_url: M::type_url(), value: message.encode_to_vec() })
}

/// Compares the bytes, because a decoder would skip a field with a wrong number.
#[track_caller]
fn assert_same<M: Name>(kind: Kind, resource: &Resource, expected: &M) {
    let response = message!(DiscoveryResponse { resources: vec![any(expected)] });

    assert_eq!(kind.type_url(), M::type_url());
    assert_eq!(resource.bytes, response.encode_to_vec());
}

/// Settings in which every field is set.
fn settings(protocol: Protocol) -> Settings {
    let route = RouteSettings {
        path: "/a/b".into(),
        is_exact: true,
        timeout: Some(Duration::from_millis(1500)),
        retry_on: vec!["unavailable".into(), "internal".into()],
        retries: Some(3),
    };
    let connect_timeout = Some(Duration::from_secs(2));
    Settings { protocol, connect_timeout, request_timeout: None, routes: vec![route] }
}

fn route(path: route_match::PathSpecifier, mut action: RouteAction) -> Route {
    action.cluster_specifier = Some(route_action::ClusterSpecifier::Cluster("web".into()));

    message!(Route {
        r#match: Some(message!(RouteMatch { path_specifier: Some(path) })),
        action: Some(route::Action::Route(action))
    })
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_listener_has_the_bytes_of_the_generated_code() {
    let with_settings = message!(RouteAction {
        retry_policy: Some(message!(RetryPolicy {
            retry_on: "unavailable,internal".into(),
            num_retries: Some(message!(UInt32Value { value: 3 }))
        })),
        max_stream_duration: Some(message!(route_action::MaxStreamDuration {
            max_stream_duration: Some(message!(protobuf::Duration {
                seconds: 1,
                nanos: 500_000_000
            }))
        }))
    });
    let routes = vec![
        route(route_match::PathSpecifier::Path("/a/b".into()), with_settings),
        route(route_match::PathSpecifier::Prefix(String::new()), RouteAction::default()),
    ];
    let host = message!(VirtualHost { name: "all".into(), domains: vec!["*".into()], routes });
    let routes = message!(RouteConfiguration { name: "web".into(), virtual_hosts: vec![host] });
    let router = message!(HttpFilter {
        name: "router".into(),
        config_type: Some(http_filter::ConfigType::TypedConfig(any(&Router::default())))
    });
    let manager = message!(HttpConnectionManager {
        stat_prefix: "rutter".into(),
        http_filters: vec![router],
        route_specifier: Some(RouteSpecifier::RouteConfig(routes))
    });
    let expected = message!(Listener {
        name: "web".into(),
        api_listener: Some(message!(ApiListener { api_listener: Some(any(&manager)) }))
    });

    assert_same(
        Kind::Listener,
        &Resource::of([ours::listener("web", &settings(Protocol::AsClient))]),
        &expected,
    );
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_cluster_has_the_bytes_of_the_generated_code() {
    use http_protocol_options::explicit_http_config::ProtocolConfig;
    use http_protocol_options::{
        ExplicitHttpConfig, UpstreamProtocolOptions, UseDownstreamHttpConfig,
    };

    let explicit = |version| {
        UpstreamProtocolOptions::ExplicitHttpConfig(message!(ExplicitHttpConfig {
            protocol_config: Some(version),
        }))
    };
    let both = message!(UseDownstreamHttpConfig {
        http_protocol_options: Some(Default::default()),
        http2_protocol_options: Some(Default::default())
    });

    check_cluster(
        Protocol::Http1,
        explicit(ProtocolConfig::HttpProtocolOptions(Default::default())),
    );
    check_cluster(
        Protocol::Http2,
        explicit(ProtocolConfig::Http2ProtocolOptions(Default::default())),
    );
    check_cluster(Protocol::AsClient, UpstreamProtocolOptions::UseDownstreamProtocolConfig(both));
}

#[track_caller]
fn check_cluster(protocol: Protocol, expected: http_protocol_options::UpstreamProtocolOptions) {
    let options = message!(HttpProtocolOptions { upstream_protocol_options: Some(expected) });
    let unlimited = Some(message!(UInt32Value { value: i32::MAX as u32 }));
    let thresholds = vec![message!(circuit_breakers::Thresholds {
        max_connections: unlimited,
        max_pending_requests: unlimited,
        max_requests: unlimited
    })];

    let ads = config_source::ConfigSourceSpecifier::Ads(AggregatedConfigSource::default());
    let source = message!(ConfigSource {
        config_source_specifier: Some(ads),
        resource_api_version: ApiVersion::V3.into()
    });
    let by_eds = cluster::ClusterDiscoveryType::Type(cluster::DiscoveryType::Eds.into());
    let expected = message!(Cluster {
        name: "web".into(),
        cluster_discovery_type: Some(by_eds),
        eds_cluster_config: Some(message!(cluster::EdsClusterConfig { eds_config: Some(source) })),
        connect_timeout: Some(message!(protobuf::Duration { seconds: 2, nanos: 0 })),
        circuit_breakers: Some(message!(CircuitBreakers { thresholds })),
        typed_extension_protocol_options: [(HttpProtocolOptions::full_name(), any(&options))]
            .into()
    });

    // The generated code writes a `oneof` at the place of its lowest number, so the order of the bytes differs here.
    let encoded = Resource::of([ours::cluster("web", &settings(protocol))]);
    let response = DiscoveryResponse::decode(encoded.bytes).unwrap();
    let [resource] = &response.resources[..] else { panic!("{response:?}") };
    assert_eq!(resource.type_url, Cluster::type_url());
    assert_eq!(Kind::Cluster.type_url(), Cluster::type_url());
    assert_eq!(Cluster::decode(&*resource.value).unwrap(), expected);
    assert_eq!(resource.value.len(), expected.encoded_len());
}

fn address(ip: &str) -> Option<Address> {
    let socket = message!(SocketAddress {
        address: ip.into(),
        port_specifier: Some(socket_address::PortSpecifier::PortValue(80))
    });
    Some(message!(Address { address: Some(address::Address::SocketAddress(socket)) }))
}

/// A locality with one endpoint of the weight 7.
fn locality(zone: &str, priority: u32, addresses: &[&str]) -> LocalityLbEndpoints {
    let weight = Some(message!(UInt32Value { value: 7 }));
    let additional = |ip: &&str| message!(endpoint::AdditionalAddress { address: address(ip) });
    let endpoint = message!(Endpoint {
        address: address(addresses[0]),
        additional_addresses: addresses[1..].iter().map(additional).collect()
    });

    message!(LocalityLbEndpoints {
        locality: Some(message!(Locality { zone: zone.into(), sub_zone: "7".into() })),
        lb_endpoints: vec![message!(LbEndpoint {
            host_identifier: Some(lb_endpoint::HostIdentifier::Endpoint(endpoint)),
            load_balancing_weight: weight
        })],
        load_balancing_weight: weight,
        priority
    })
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn endpoints_have_the_bytes_of_the_generated_code() {
    let instance = |zone: &str, addresses: &[&str]| dns::Endpoint {
        instance: NodeKey::new(Tenant::DEFAULT, &"n1".into()).instance(&zone.into()),
        addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
        port: 80,
        weight: 7,
        zone: zone.into(),
    };
    let near = ["10.0.0.1", "fd00::1"];
    let far = ["10.0.0.2"];

    let all = [instance("near", &near), instance("far", &far)];
    let resource = Resource::of([ours::assignment("web", &all, Some(("near", 1)))]);

    let expected = message!(ClusterLoadAssignment {
        cluster_name: "web".into(),
        endpoints: vec![locality("near", 0, &near), locality("far", 1, &far)]
    });
    assert_same(Kind::Endpoints, &resource, &expected);
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn the_head_of_a_response_has_the_bytes_of_the_generated_code() {
    let head = ours::DiscoveryResponse {
        version_info: "version".into(),
        type_url: "type".into(),
        nonce: "nonce".into(),
        resources: Vec::new(),
    };
    let expected = message!(DiscoveryResponse {
        version_info: "version".into(),
        type_url: "type".into(),
        nonce: "nonce".into()
    });

    assert_eq!(head.encode_to_vec(), expected.encode_to_vec());
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_request_is_read_among_fields_that_we_do_not_know() -> Result<()> {
    let member = |name: &str, kind| (name.to_owned(), message!(Value { kind: Some(kind) }));
    let fields = HashMap::from([
        member("token", value::Kind::StringValue("secret".into())),
        member("number", value::Kind::NumberValue(1.5)),
        member("object", value::Kind::StructValue(Struct::default())),
    ]);
    let node = message!(Node {
        id: "client".into(),
        cluster: "unknown to us".into(),
        metadata: Some(message!(Struct { fields })),
        locality: Some(message!(Locality {
            region: "r".into(),
            zone: "z".into(),
            sub_zone: "s".into()
        })),
        user_agent_name: "gRPC Java".into(),
        client_features: vec!["unknown to us".into()]
    });
    let sent = message!(DiscoveryRequest {
        version_info: "12".into(),
        node: Some(node),
        resource_names: vec!["web".into(), "db".into()],
        type_url: "type".into(),
        response_nonce: "nonce".into(),
        error_detail: Some(message!(rpc::Status {
            code: 3,
            message: "why".into(),
            details: Vec::new()
        }))
    });

    let read = ours::DiscoveryRequest::decode(&*sent.encode_to_vec())?;

    assert_eq!(read.resource_names, ["web", "db"]);
    assert_eq!(read.version_info, "12");
    assert_eq!(read.type_url, "type");
    assert_eq!(read.response_nonce, "nonce");
    assert_eq!(read.error_detail.context("no error")?.message, "why");

    let node = read.node.context("no node")?;
    assert_eq!(node.id, "client");
    assert_eq!(node.user_agent_name, "gRPC Java");
    assert_eq!(node.locality.context("no locality")?.zone, "z");

    let fields = node.metadata.context("no metadata")?.fields;
    assert_eq!(fields["token"].string_value.as_deref(), Some("secret"));
    assert_eq!(fields["number"].string_value, None);
    Ok(())
}
