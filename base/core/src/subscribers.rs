//! Clients that get the instances of services pushed to them, and acknowledge each change.

use crate::EntryPoints;
use catalog::{InstanceKey, ServiceKey, View};
use model::Index;

/// The subscribers of one protocol at this agent.
pub trait Subscribers: Send + Sync {
    /// The protocol, such as `xds`.
    fn protocol(&self) -> &'static str;

    /// The subscriptions that lack a change up to this index.
    fn behind(&self, index: Index) -> Vec<Subscriber>;

    /// Those whose client has this instance of the own datacenter, is about to, or may still have it because it is refused.
    fn using(&self, instance: &InstanceKey) -> Vec<Subscriber>;

    /// Those to a service of the own datacenter, or of the named one.
    fn of_service(&self, service: &ServiceKey, datacenter: Option<&str>) -> Vec<Subscriber>;

    /// Adds the name by which a client subscribes to a service of the own datacenter, or of the named one.
    fn add_entry_points(
        &self,
        service: &ServiceKey,
        datacenter: Option<&str>,
        found: &mut EntryPoints,
    );

    /// What keeps clients from getting their endpoints now. The findings name no service.
    fn findings(&self) -> Vec<crate::Finding>;

    /// The instances of a service that DNS serves and this protocol cannot, each with the reason.
    fn left_out(&self, view: &View, service: &ServiceKey) -> Vec<(InstanceKey, &'static str)>;
}

/// A client's subscription to one name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subscriber {
    /// Whether it has acknowledged what it would get now.
    pub is_current: bool,
    /// What the client calls itself, which proves nothing.
    pub id: String,
    /// Its address.
    pub address: std::net::SocketAddr,
    /// The name as it has requested it.
    pub name: String,
    /// The last version that it has accepted.
    pub version: Option<Index>,
    /// The version that it has rejected since then, with its reason.
    pub rejected: Option<(Index, String)>,
    /// Why it is refused or gets nothing.
    pub problem: Option<String>,
}

impl std::fmt::Display for Subscriber {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {} has ", model::escaped(&self.id), self.address)?;
        match self.version {
            Some(version) => write!(f, "version {version}")?,
            None => write!(f, "no version")?,
        }
        write!(f, " of {}", model::escaped(&self.name))?;
        if let Some(problem) = &self.problem {
            return write!(f, ", and gets nothing: {}", model::escaped(problem));
        }
        match &self.rejected {
            Some((version, reason)) => {
                write!(f, ", and rejected version {version}: {}", model::escaped(reason))
            }
            None if self.is_current => Ok(()),
            None => write!(f, ", and has not acknowledged the newest"),
        }
    }
}
