//! Builds the rooms of a server on its core, and connects them with each other and with the port.

use super::answers::Answers;
use super::membership::Operator;
use crate::access::{Connected, Core};
use crate::agents::{Agents, Feeds, Findings};
use crate::authority::{AuthoritySetup, Local, Signer};
use crate::backups::{RecoverySource, SecretExchange, ServerBackups};
use crate::client::remote::Way;
use crate::clock::Clock;
use crate::clones::Clones;
use crate::federation::Datacenters;
use crate::federation::pool::ServerWan;
use crate::federation::trust::DatacenterTrust;
use crate::forward::leading::Answering;
use crate::invitations::Reception;
use crate::liveness::Liveness;
use crate::members::Members;
use crate::network::secrets;
use crate::options::{DatacenterOptions, Join, Network};
use crate::settings::SettingsExchange;
use rutter_core::CatalogAccess;
use std::path::PathBuf;
use std::sync::Arc;
use supervisor::Task;
use tokio::task::JoinHandle;

/// What the rooms need of a server's configuration.
pub(super) struct Setup<'s> {
    pub authority: AuthoritySetup,
    pub data: Option<PathBuf>,
    pub node: &'s model::Node,
    pub network: Option<&'s Network>,
    /// The servers of other datacenters to join; `None` without a port for their gossip.
    pub wan_join: Option<&'s Join>,
}

/// The rooms of a server. Cloning shares them.
#[derive(Clone)]
pub(super) struct Rooms {
    pub signer: Arc<Signer>,
    pub certificates: Arc<Local>,
    pub reception: Arc<Reception>,
    pub backups: Arc<ServerBackups>,
    pub settings: SettingsExchange,
    pub wan: Arc<ServerWan>,
    pub agents: Arc<Agents>,
    pub operator: Arc<Operator>,
}

impl Rooms {
    /// Builds the rooms. Starts no task.
    pub fn new(
        setup: Setup<'_>,
        core: &Core,
        connected: &Connected,
        members: &Arc<Members>,
        liveness: &Arc<Liveness>,
    ) -> Rooms {
        let access = &connected.access;

        let signer = Signer::new(
            setup.authority.clone(),
            setup.data.clone(),
            access.clone(),
            core.clock(),
            members.consensus.clone(),
            members.messenger.clone(),
        );
        let certificates = signer.local(setup.node.name.to_string());
        let settings = SettingsExchange::new(
            setup.node.name.to_string(),
            members.consensus.clone(),
            members.messenger.clone(),
        );
        let reception = Arc::new(Reception::new(
            access.clone(),
            Arc::clone(members),
            Arc::clone(&signer),
            settings.clone(),
        ));

        let wan = ServerWan::new(datacenters(&setup, members), Arc::clone(members), access);
        let backups =
            Arc::new(backups(setup, access, members, Arc::clone(&signer), settings.clone()));

        let feeds = Arc::new(Feeds::new(Arc::clone(&access.reader), members.consensus.clone()));
        let findings = Arc::new(Findings::new(Arc::clone(&core.published), Arc::clone(&feeds)));
        let operator = Arc::new(Operator {
            members: Arc::clone(members),
            liveness: Arc::clone(liveness),
            agents: Arc::clone(&findings),
            signer: Arc::clone(&signer),
        });
        let agents = Arc::new(Agents {
            access: access.clone(),
            writer: Arc::clone(&connected.writer),
            board: Arc::clone(&connected.board),
            clock: core.clock(),
            liveness: Arc::clone(liveness),
            membership: Arc::<Operator>::clone(&operator),
            feeds,
            findings,
            signer: Arc::clone(&signer),
            backups: Arc::clone(&backups),
            wan: Arc::clone(&wan),
            zones: Default::default(),
            api: Default::default(),
        });

        Rooms { signer, certificates, reception, backups, settings, wan, agents, operator }
    }

    /// Connects each kind of request on the server port with the part that handles it.
    pub fn answers(
        &self,
        connected: &Connected,
        members: &Members,
        clones: Arc<Clones>,
    ) -> Answers {
        Answers {
            consensus: members.consensus.clone(),
            forward: Arc::new(Answering(Arc::clone(&connected.leading))),
            clock: Arc::<Clock>::clone(&members.clock),
            clones,
            addresses: Arc::clone(&members.addresses),
            root_keys: self.signer.key_handler(),
            recovery_secret: Arc::new(self.backups.secret.clone()),
            settings: Arc::new(self.settings.clone()),
            agents: Arc::<Agents>::clone(&self.agents),
            reception: Some(Arc::clone(&self.reception)),
            reader: Some(Arc::clone(&connected.access.reader)),
            servers: Arc::<Operator>::clone(&self.operator),
        }
    }

    /// Starts the tasks that serve client agents, maintain the certificate authority and the recovery secret, and exchange
    /// settings with the other servers and roots with other datacenters.
    pub fn start_upkeep(&self) -> [JoinHandle<()>; 6] {
        let feeds = &self.agents.feeds;
        let trust = DatacenterTrust {
            access: self.wan.access.clone(),
            members: Arc::clone(&self.wan.members),
            signer: Arc::clone(&self.signer),
            wan: Arc::<ServerWan>::clone(&self.wan),
        };

        [
            Task::reported("feed-expiry").spawn(Arc::clone(feeds).forget_idle()),
            Task::fatal("feed-dispatcher").spawn(Arc::clone(feeds).dispatch()),
            Task::reported("certificate-authority").spawn(Arc::clone(&self.signer).maintain()),
            Task::reported("recovery-secret").spawn(self.backups.secret.clone().maintain()),
            Task::reported("cluster-settings").spawn(self.settings.clone().maintain()),
            Task::reported("datacenter-trust").spawn(trust.run()),
        ]
    }
}

fn datacenters(setup: &Setup<'_>, members: &Members) -> Datacenters {
    let node = setup.node.clone();
    let Some(network) = setup.network else {
        return Datacenters::new(
            DatacenterOptions::default(),
            node,
            Way::Direct(Default::default()),
        );
    };

    let secrets = secrets(&network.keys, &network.tls, &members.identity);
    Datacenters::new(network.remotes.clone(), node, Way::Direct(secrets))
}

fn backups(
    setup: Setup<'_>,
    access: &CatalogAccess,
    members: &Members,
    signer: Arc<Signer>,
    settings: SettingsExchange,
) -> ServerBackups {
    let recovery = RecoverySource {
        setup: setup.authority,
        keys: setup.network.map(|network| network.keys.clone()),
        wan: members.wan.clone(),
        retry_join_wan: setup.wan_join.map(|join| join.addresses.clone()).unwrap_or_default(),
        settings,
    };

    let consensus = members.consensus.clone();
    let reader = Arc::clone(&access.reader);
    let secret =
        SecretExchange::new(setup.data, reader, consensus.clone(), members.messenger.clone());

    ServerBackups::new(access, consensus, signer, recovery, secret)
}
