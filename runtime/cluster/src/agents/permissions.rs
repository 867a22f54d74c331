//! The permissions that each request of an agent requires. They match the corresponding endpoint of the HTTP API.
//!
//! The `match` has no default, so a new request does not compile without its rule.

use super::sender::Sender;
use crate::protocol::agents::Operation;
use crate::protocol::authority::Operation as AuthorityOperation;
use crate::protocol::federation::{KeyChange, Operation as FederationOperation};
use catalog::View;
use catalog::acl::Access::{Read, Write};
use catalog::acl::Resource;
use rutter_core::Denied;

/// Checks that the sender may make a request, as far as its kind decides that.
pub(super) fn check(view: &View, sender: &Sender, operation: &Operation) -> Result<(), Denied> {
    let require = |resource, access| sender.require(view, resource, "", access);

    match operation {
        // `presented`, `writes`, `enrolment`, `leases` and the HTTP API decide about these.
        Operation::Follow(_)
        | Operation::Write(_)
        | Operation::UncheckedWrite(_)
        | Operation::Lease(_)
        | Operation::Forward(_)
        | Operation::ReleaseName(()) => Ok(()),
        // A missing token is often the very finding. `execute` checks that the sender is the node that it names.
        Operation::ReportFindings(_) => Ok(()),
        // `zones` shows the agent only what its DNS token may read.
        Operation::ReadZones(_) => Ok(()),
        // `sites` decides about keys. A challenge is public, because every load balancer tells it to anyone.
        Operation::DeliverSites(_) => Ok(()),
        // These continue an authorized request, whose random ID only its sender knows.
        Operation::NextPage(_) | Operation::NextSaved(_) => Ok(()),
        // Renewing requires `session:write` for the session's node. `execute` looks that node up and checks it.
        Operation::Renew(_) => Ok(()),
        Operation::Save(_)
        | Operation::AdmitBackup(_)
        | Operation::SecretReplacedAt(())
        | Operation::OpenBackup(_)
        | Operation::KeepBackupKeys(_)
        | Operation::KeepsAccess(_) => require(Resource::Acl, Write),
        Operation::ListServers(()) | Operation::ListFindings(()) | Operation::ReadAutopilot(_) => {
            require(Resource::Operator, Read)
        }
        Operation::RemoveServer(_) | Operation::TransferLeadership(_) => {
            require(Resource::Operator, Write)
        }
        Operation::Authority(request) => match &request.operation {
            Some(AuthorityOperation::Sign(it)) if !it.service.is_empty() => {
                sender.require(view, Resource::Service, &it.service, Write)
            }
            Some(AuthorityOperation::Configure(_)) => require(Resource::Operator, Write),
            Some(AuthorityOperation::KeepKey(_)) => require(Resource::Acl, Write),
            None | Some(AuthorityOperation::Create(()) | AuthorityOperation::Sign(_)) => Ok(()),
        },
        Operation::Datacenters(request) => match &request.operation {
            Some(FederationOperation::Keys(change)) => require(
                Resource::Keyring,
                if change.action == KeyChange::LIST { Read } else { Write },
            ),
            // The event's name is not checked here, so this requires access to all events. Agents forward the events of
            // their clients to the HTTP API instead, which checks the name.
            Some(FederationOperation::Fire(_)) if sender.is_checked(view) => {
                sender.any_token(view, |it| it.require_all(Resource::Event, "", Write))
            }
            Some(FederationOperation::Relay(_)) if sender.is_relayed => {
                Err(Denied::Agent("a request is passed on only once".to_owned()))
            }
            None
            | Some(
                FederationOperation::Members(())
                | FederationOperation::Relay(_)
                | FederationOperation::Replication(_)
                | FederationOperation::Fire(_),
            ) => Ok(()),
        },
    }
}
