//! A client of xDS that behaves like gRPC's: it keeps its endpoints while it has no stream, and tells the next server
//! which version it holds.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use envoy_types::pb::envoy::config::core::v3::Node as ClientNode;
use envoy_types::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
use envoy_types::pb::envoy::service::discovery::v3::DiscoveryRequest;
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use prost::{Message, Name};
use testkit::message;
use tokio::sync::mpsc::unbounded_channel;
use tonic::transport::Endpoint;
use xds_client::socket;

use super::Endpoints;
use super::held::Held;
use crate::background::repeat;
use crate::cast::Node;
use crate::site::Token;
use crate::stage::Stage;

const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// How soon the client leaves a server whose machine is silent. That is the client's duty, and not the product's.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

pub(super) fn subscribe(stage: Stage, held: &Held) -> Result<()> {
    // A client without a node of its own has one name for all servers.
    let hosts = match held.observer.node {
        Some(_) => vec![Ipv4Addr::LOCALHOST],
        None => Node::SERVERS.map(Node::address).to_vec(),
    };
    let mut hosts = hosts.into_iter().cycle();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut client =
        Client { held, token: stage.site.secret(Token::Reader), version: String::new() };

    repeat(RECONNECT_PAUSE, || {
        let host = hosts.next().context("there is no server")?;

        // The end of a stream changes nothing for the client's calls.
        let _ = runtime.block_on(client.stream((host, 8502).into()));
        Ok(())
    })
}

struct Client<'h> {
    held: &'h Held,
    token: String,
    version: String,
}

impl Client<'_> {
    async fn stream(&mut self, server: SocketAddr) -> Result<()> {
        let channel = Endpoint::try_from(format!("http://{server}"))?
            .connect_timeout(KEEP_ALIVE)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .connect()
            .await?;

        let (requests, mut queue) = unbounded_channel();
        requests.send(self.request(String::new()))?;

        let mut call =
            tonic::Request::new(futures_util::stream::poll_fn(move |cx| queue.poll_recv(cx)));
        call.metadata_mut().insert("x-consul-token", self.token.parse()?);

        let mut service = AggregatedDiscoveryServiceClient::new(channel);
        let mut responses = service.stream_aggregated_resources(call).await?.into_inner();

        while let Some(response) = responses.message().await? {
            for resource in response.resources {
                self.accept(&ClusterLoadAssignment::decode(&*resource.value)?);
            }

            self.version = response.version_info;
            requests.send(self.request(response.nonce))?;
        }

        Ok(())
    }

    fn request(&self, response_nonce: String) -> DiscoveryRequest {
        message!(DiscoveryRequest {
            node: Some(message!(ClientNode { id: "observer".to_owned() })),
            type_url: ClusterLoadAssignment::type_url(),
            resource_names: self.held.services.iter().map(ToString::to_string).collect(),
            version_info: self.version.clone(),
            response_nonce
        })
    }

    fn accept(&self, assignment: &ClusterLoadAssignment) {
        let mut services = self.held.services.iter();
        let Some(service) = services.find(|service| service.name() == assignment.cluster_name)
        else {
            return;
        };

        let all = assignment.endpoints.iter().flat_map(|locality| &locality.lb_endpoints);
        let endpoints: Endpoints = all.map(|endpoint| Ok(socket(endpoint).parse()?)).collect();

        self.held.replace(*service, endpoints.into());
    }
}
