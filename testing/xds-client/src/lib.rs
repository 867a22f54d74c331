//! A client of xDS that does only what a test says, also what no real client would.
//!
//! Envoy's generated code takes a minute to compile. This is a separate crate so that the quick tier can leave it out.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail};
use blackbox::wait::SOON;
use envoy_types::pb::envoy::config::cluster::v3::Cluster;
use envoy_types::pb::envoy::config::core::v3::{
    Node, address::Address, socket_address::PortSpecifier,
};
use envoy_types::pb::envoy::config::endpoint::v3::{
    ClusterLoadAssignment, LbEndpoint, lb_endpoint::HostIdentifier,
};
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use envoy_types::pb::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use envoy_types::pb::google::rpc;
use prost::{Message, Name};
use testkit::message;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::transport::Channel;
use tonic::{Code, Streaming};

/// One stream on a connection of its own.
pub struct Stream {
    /// What its requests say of the client.
    pub node: Node,
    /// The version of the last response, which the first request of each type states.
    pub version: String,
    requests: UnboundedSender<DiscoveryRequest>,
    responses: Streaming<DiscoveryResponse>,
    /// The last request of each type, with the nonce of the last response.
    last: BTreeMap<String, DiscoveryRequest>,
    client: AggregatedDiscoveryServiceClient<Channel>,
    runtime: Runtime,
}

impl Stream {
    /// Opens it with these headers.
    pub fn open(address: SocketAddr, id: &str, headers: &[(&'static str, &str)]) -> Result<Stream> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (requests, mut sent) = unbounded_channel();
        let mut request = tonic::Request::new(futures_util::stream::poll_fn(move |context| {
            sent.poll_recv(context)
        }));
        for (name, value) in headers {
            request.metadata_mut().insert(*name, value.parse()?);
        }
        let mut client = runtime
            .block_on(AggregatedDiscoveryServiceClient::connect(format!("http://{address}")))?;
        let responses = runtime.block_on(client.stream_aggregated_resources(request))?.into_inner();
        let node = message!(Node { id: id.to_owned() });
        Ok(Stream {
            node,
            version: String::new(),
            requests,
            responses,
            last: BTreeMap::new(),
            client,
            runtime,
        })
    }

    /// Requests the resources of a type with these names.
    pub fn subscribe<R: Name>(&mut self, names: &[&str]) -> Result<()> {
        let first = || {
            message!(DiscoveryRequest {
                type_url: R::type_url(),
                version_info: self.version.clone()
            })
        };
        let request = self.last.entry(R::type_url()).or_insert_with(first);

        request.node = Some(self.node.clone());
        request.resource_names = names.iter().map(|it| (*it).to_owned()).collect();
        Ok(self.requests.send(request.clone())?)
    }

    /// The same for endpoints.
    pub fn follow(&mut self, names: &[&str]) -> Result<()> {
        self.subscribe::<ClusterLoadAssignment>(names)
    }

    /// Answers the last response with endpoints.
    pub fn answer(&mut self, error: Option<&str>) -> Result<()> {
        let last =
            self.last.get(&ClusterLoadAssignment::type_url()).context("nothing was requested")?;

        let mut request = last.clone();
        request.error_detail = error.map(|it| message!(rpc::Status { message: it.to_owned() }));
        Ok(self.requests.send(request)?)
    }

    fn message(&mut self) -> Result<Result<Option<DiscoveryResponse>, tonic::Status>> {
        self.runtime
            .block_on(async { tokio::time::timeout(SOON, self.responses.message()).await })
            .context("no response")
    }

    /// The resources of the next response, which is not answered.
    pub fn receive<R: Name + Default>(&mut self) -> Result<Vec<R>> {
        let response = self.message()??.context("the stream has ended")?;
        anyhow::ensure!(response.type_url == R::type_url(), "{response:?}");
        self.version = response.version_info;
        self.last.entry(response.type_url).or_default().response_nonce = response.nonce;
        Ok(response.resources.iter().map(|it| R::decode(&*it.value)).collect::<Result<_, _>>()?)
    }

    /// The next response, which is acknowledged, as `NAME: ENDPOINTS; …`. Those of another priority than 0 have it after a `/`.
    pub fn endpoints(&mut self) -> Result<String> {
        let show = |it: ClusterLoadAssignment| {
            let far = |priority| if priority == 0 { String::new() } else { format!("/{priority}") };
            let all = it.endpoints.iter().flat_map(|of| {
                of.lb_endpoints.iter().map(move |it| format!(" {}{}", socket(it), far(of.priority)))
            });
            format!("{}:{}", it.cluster_name, String::from_iter(all))
        };
        let shown = Vec::from_iter(self.receive()?.into_iter().map(show)).join("; ");
        self.answer(None).map(|()| shown)
    }

    /// The names in the next response with all clusters, which is acknowledged.
    pub fn clusters(&mut self) -> Result<String> {
        let names =
            Vec::from_iter(self.receive::<Cluster>()?.into_iter().map(|it| it.name)).join(" ");
        self.subscribe::<Cluster>(&[]).map(|()| names)
    }

    /// The code with which the stream ends, without a further response.
    pub fn end(&mut self) -> Result<Code> {
        match self.message()? {
            Ok(Some(response)) => {
                bail!("a response of {} bytes: {response:?}", response.encoded_len())
            }
            Ok(None) => Ok(Code::Ok),
            Err(status) => Ok(status.code()),
        }
    }

    /// The code with which a stream of the delta protocol ends.
    pub fn delta(&mut self) -> Option<Code> {
        let call = async {
            self.client
                .delta_aggregated_resources(futures_util::stream::pending())
                .await?
                .into_inner()
                .message()
                .await
        };
        self.runtime.block_on(call).err().map(|it| it.code())
    }
}

/// An endpoint as `ADDRESS:PORT`, or the whole message if it has another form.
pub fn socket(endpoint: &LbEndpoint) -> String {
    let Some(HostIdentifier::Endpoint(it)) = &endpoint.host_identifier else {
        return format!("{endpoint:?}");
    };
    match it.address.as_ref().and_then(|it| it.address.as_ref()) {
        Some(Address::SocketAddress(at))
            if let Some(PortSpecifier::PortValue(port)) = at.port_specifier =>
        {
            format!("{}:{port}", at.address)
        }
        other => format!("{other:?}"),
    }
}
