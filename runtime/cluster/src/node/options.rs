//! The configuration of a server.

use crate::authority::AuthoritySetup;
use crate::leader::acl::AclSetup;
use crate::member_rows::ServerRow;
use crate::options::Network;
use catalog::Acl;
use consensus::Limits;
use rutter_core::Projection;
use std::path::PathBuf;
use std::sync::Arc;

/// The configuration of a server of the catalog.
pub struct Options {
    /// The data directory; `None` keeps everything in memory.
    pub data: Option<PathBuf>,
    /// The data with which this server registers itself.
    pub server: ServerRow,
    /// The access control.
    pub acl: Acl,
    /// What this server needs to set up access control as the leader.
    pub acl_setup: AclSetup,
    /// The settings of flap damping, by which the leader withholds instances whose health keeps changing.
    pub damping: catalog::damping::Settings,
    /// The newest data format that this server reads and allows its cluster to write. The program must support it.
    pub format: u32,
    /// The certificate authority.
    pub authority: AuthoritySetup,
    /// The log's limits.
    pub limits: Limits,
    /// Projections, which are updated with each view before waiting requests are woken.
    pub projections: Vec<Arc<dyn Projection>>,
    /// The connections to other servers; `None` for a server that is always alone.
    pub network: Option<Network>,
}
