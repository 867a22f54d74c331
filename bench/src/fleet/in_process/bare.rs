//! Agents in this process, each with its own connection, token and rows.

use anyhow::Result;
use catalog::{Interest, NodeKey, ServiceKey, Token, Watch};
use cluster::{BareClient, BareMembers, BareOptions};
use model::{Node, Tenant};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use rutter_core::{AgentTokens, TokenUse};
use tokio::runtime::Runtime;

use crate::fleet::servers::{Servers, node_id, secret};
use crate::fleet::{Versions, held};

/// They run until this is dropped.
pub struct Agents {
    pub versions: Versions,
    _runtime: Runtime,
}

fn service(name: &str) -> ServiceKey {
    ServiceKey::new(Tenant::DEFAULT, &name.into())
}

impl Agents {
    /// Starts all at once. Each is on one of the nodes with instances.
    pub fn start(servers: &Servers, count: u64) -> Result<Agents> {
        let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
        let runtime = Runtime::new()?;
        let versions = Versions::new(count);
        let servers = servers.addresses()?;
        let members = BareMembers::new(&servers, count.try_into()?);
        for agent in 0..count {
            let node = Node {
                name: format!("host-{agent}").as_str().into(),
                id: Some(node_id(agent).parse()?),
                ..Node::default()
            };
            let services = held(agent, count)
                .chain(["web".to_owned()])
                .map(|it| Interest::Service(service(&it)));
            let pinned = services
                .chain([Interest::Node(NodeKey::new(Tenant::DEFAULT, &node.name))])
                .collect();
            let tokens = AgentTokens::default();
            for of in [TokenUse::Agent, TokenUse::Default] {
                tokens.set(of, Token::new(&secret(agent)));
            }
            let options = BareOptions {
                node,
                datacenter: "dc1".into(),
                members: members.clone(),
                tokens,
                pinned,
            };
            runtime.spawn(follow(options, agent, versions.clone()));
        }
        Ok(Agents { versions, _runtime: runtime })
    }
}

async fn follow(options: BareOptions, agent: u64, versions: Versions) {
    let client = BareClient::start(options);
    let web = service("web");
    let first = "host-0".into();
    let reader = &client.access.reader;
    let subscription = reader.subscribe(&[Watch::Service(web.clone())]);
    loop {
        subscription.changed().await;
        for offer in reader.view().service_on(&web, &first).into_iter().flatten() {
            versions.set(agent, offer.instance.port as u32);
        }
    }
}
