//! Starts what protects a node: its gossip keys, its TLS with the renewal of certificates, and its part in `operator
//! secure`.

use super::role::Role;
use crate::keyring;
use crate::secure::{Coordinator, Member, Switches};
use crate::snapshots::own_secret_file;
use crate::tls::{Protection, Renewal};
use config::Config;
use config::steps::Step;
use rutter_core::Securing;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use supervisor::Task;

/// What exists before the node reaches any other.
#[derive(Clone)]
pub struct Secrets {
    /// The gossip keys.
    pub keys: gossip::Keys,
    /// The TLS of all ports.
    pub tls: Arc<Protection>,
    /// What steps change in a running server.
    pub switches: Switches,
}

impl Secrets {
    /// Reads the keys and certificates.
    pub fn load(config: &Config) -> anyhow::Result<Secrets> {
        let tls = Protection::start(config).map_err(anyhow::Error::msg)?;
        let signs = config.connect.is_enabled
            || config.tls.auto.allows
            || config.secured.has(Step::Authority);
        let switches =
            Switches { authority: Arc::new(AtomicBool::new(signs)), ..Switches::default() };
        Ok(Secrets { keys: keyring::load(config)?, tls, switches })
    }

    /// Keeps them current from now on. Returns what takes the steps, unless the node has no gossip.
    pub fn maintain(
        &self,
        config: &Config,
        own: &config::Own,
        cluster: &Role,
    ) -> Option<Arc<dyn Securing>> {
        let Secrets { keys, tls: protection, switches } = self.clone();
        Task::reported("certificate-files")
            .spawn(Arc::clone(&protection).follow_files(Arc::clone(&cluster.access().reader)));
        let renewal = Renewal::new(config, Arc::clone(&protection), cluster.certificates());
        if Renewal::is_needed(config) {
            Task::reported("certificate-renewal").spawn(renewal.clone().run(None));
        } else if config.tls.auto.allows {
            Task::reported("certificate-roots").spawn(renewal.clone().follow_roots());
        }

        let member = Arc::new(Member {
            config: config.clone(),
            steps: config.secured.clone().into(),
            protection,
            renewal,
            keys,
            switches,
            backup_secret_file: own.snapshot.as_ref().and_then(|it| own_secret_file(config, it)),
        });

        let mut inviter = None;
        if let Role::Server(server) = cluster {
            server.serve_invitations(Arc::<Member>::clone(&member));
            inviter = Some(server.inviter());
        }
        Some(Coordinator::start(member, cluster.gossip()?, inviter))
    }
}
