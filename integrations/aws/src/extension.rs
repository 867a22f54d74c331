//! Serves the APIs and the names, and probes instances, as the block says.

use crate::block::dns::desired;
use crate::block::{BLOCK, CloudMap, keys};
use crate::findings::Inspector;
use crate::naming::adoption;
use crate::probes::CloudMapHealth;
use crate::{CloudMapDns, Settings, SharedSettings};
use arc_swap::ArcSwap;
use integration::{Block, Extension, Integration, Parts, Port, Setup};
use rutter_core::{CatalogReader, TokenInUse};
use rutter_http::dialect::Dialect;
use std::sync::{Arc, OnceLock};

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    block: Some(Block {
        name: BLOCK,
        read: |tree, blocks| {
            let block = CloudMap::read(tree)?;
            blocks.insert(rutter_core::ConsulName(block.api.consul_name.as_str().into()));
            blocks.insert(block);
            Ok(())
        },
        domain: |_| None,
        cluster_keys: keys::KEYS,
        fixed: &[keys::PORT, keys::LISTENER, keys::HEALTH_CHECK_INTERVAL],
        holds: &[catalog::Interest::CloudMap(model::Tenant::DEFAULT)],
    }),
    commands: &[integration::Command::of::<crate::access_key::AccessKeyCommand>(
        "access-key",
        "Create, list and delete the access keys of Cloud Map",
    )],
    tls_name: Some(BLOCK),
    adopt_names: adoption::adopt,
    extension: |setup| Some(new(setup)),
    ..Integration::new("aws")
};

struct Aws {
    /// `None` if the APIs only report that they are not enabled.
    api: Option<SharedSettings>,
    /// The settings with which the names are served now.
    names: Arc<ArcSwap<Option<CloudMapDns>>>,
    /// Set at the start.
    reader: OnceLock<Arc<dyn CatalogReader>>,
}

impl Aws {
    /// Names the tokens of the access keys, so that an operator is warned before one of them expires.
    fn name_tokens(&self) {
        let (Some(api), Some(reader)) = (&self.api, self.reader.get()) else { return };

        let mut in_use = Vec::new();
        for (id, key) in &api.load().access_keys {
            if let Some(token) = &key.acl_token {
                in_use.push(TokenInUse::new(token.clone(), format!("the access key {id}")));
            }
        }

        reader.configure_tokens(BLOCK, in_use);
    }
}

/// A development agent serves the APIs on its HTTP port also without the block.
fn new(setup: &Setup) -> Box<dyn Extension> {
    let block = setup.blocks.get().cloned().or_else(|| setup.dev.then(CloudMap::default));
    let api = block.map(|block| api_settings(&block, setup).shared());
    Box::new(Aws {
        api,
        names: Arc::new(ArcSwap::from_pointee(desired(setup, None))),
        reader: OnceLock::new(),
    })
}

fn api_settings(block: &CloudMap, setup: &Setup) -> Settings {
    Settings { reserved_domains: reserved_domains(setup), ..block.api.clone() }
}

fn reserved_domains(setup: &Setup) -> Vec<String> {
    setup.domains.iter().map(|domain| domain.trim_end_matches('.').to_ascii_lowercase()).collect()
}

impl Extension for Aws {
    fn ports(&self, setup: &Setup) -> Vec<Port> {
        Vec::from_iter(setup.blocks.get().map(|block: &CloudMap| Port {
            addresses: setup.listeners(block.addresses.as_ref(), block.port),
            block: BLOCK.to_owned(),
            keys: &[keys::PORT.name, keys::LISTENER.name],
            dialects: self.dialects(),
            banner: Some(|url| format!("\nFor the AWS CLI and SDKs:\n\n{}\n", aws_variables(url))),
        }))
    }

    fn dialects(&self) -> Vec<Arc<dyn Dialect>> {
        // Cloud Map's come last, because the last dialect of a port gets all other requests.
        let route53: Arc<dyn Dialect> = Arc::new(crate::route53::Route53::new(self.api.clone()));
        [vec![route53], crate::cloud_map::CloudMap::dialects(self.api.clone())].concat()
    }

    fn add_names(&self, setup: &Setup, dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        let names = desired(setup, Option::clone(&self.names.load()));
        dns.schemes.extend(names.map(CloudMapDns::schemes).transpose()?.into_iter().flatten());
        Ok(())
    }

    fn describe_names(
        &self,
        setup: &Setup,
        view: Option<&catalog::View>,
    ) -> Option<serde_json::Value> {
        adoption::describe(&desired(setup, Option::clone(&self.names.load()))?, view)
    }

    /// Any server may become the leader, so each is ready to probe the instances, also without the block.
    fn start(&self, setup: &Setup, parts: Parts) -> Option<rutter_core::BoxFuture<'static, ()>> {
        self.reader.get_or_init(|| Arc::clone(&parts.access.reader));
        self.name_tokens();

        let checks = agent::Config { passes_redirects: true, ..parts.agent.clone() };
        let prober = Arc::new(setup.server.then(|| agent::start_prober(&checks))?);
        let interval = setup.blocks.get::<CloudMap>().cloned().unwrap_or_default().probe_interval;
        let health = CloudMapHealth { access: parts.access.clone(), prober, interval };
        let inspector = Inspector {
            reader: Arc::clone(&parts.access.reader),
            names: Arc::clone(&self.names),
            reserved_domains: reserved_domains(setup),
        };

        Some(Box::pin(async {
            tokio::join!(health.run(), inspector.run());
        }))
    }

    fn reconfigure(&self, setup: &Setup) {
        self.names.rcu(|before| desired(setup, Option::clone(before)));
        // Without the block the old settings stay, so that its removal opens no API.
        if let Some((api, block)) = self.api.as_ref().zip(setup.blocks.get()) {
            api.store(Arc::new(api_settings(block, setup)));
        }
        self.name_tokens();
    }
}

/// The commands that direct the clients of AWS to this URL. Without the last, they put `data-` before the host to
/// discover instances.
fn aws_variables(url: &str) -> String {
    format!(
        "  export AWS_ENDPOINT_URL_SERVICEDISCOVERY={url}\n  \
           export AWS_ENDPOINT_URL_ROUTE_53={url}\n  \
           export AWS_DISABLE_HOST_PREFIX_INJECTION=true\n"
    )
}
