//! Decides which private keys the load balancer of a client agent may have. The other end is `client/sites`.
//!
//! No ACL rule grants a key. It takes the node's certificate, the token of its agent, and a group in its record.

use super::Agents;
use super::sender::Sender;
use crate::protocol::agents::{Response, RpcFailure};
use crate::protocol::sites;
use crate::sites::next_delivery;
use catalog::View;
use catalog::acl::machines::Machine;
use model::acl::TokenPurpose;
use prost::Message;
use rutter_core::{Denied, KeyGrant};

impl Agents {
    pub(super) async fn deliver_sites(
        &self,
        sender: &Sender,
        request: sites::Request,
    ) -> Result<Response, RpcFailure> {
        if sender.is_relayed || sender.is_server {
            return Err(Denied::Agent("keys stay in their datacenter".to_owned()).into());
        }

        let grant = |view: &View| granted_to(view, sender);
        let delivery = next_delivery(&*self.access.reader, &request.into(), grant).await?;

        let bytes = sites::Response::from(delivery).encode_to_vec().into();
        Ok(Response { bytes, ..Response::default() })
    }
}

fn granted_to(view: &View, sender: &Sender) -> Result<KeyGrant, Denied> {
    let Some(machine) = Machine::node(view, &sender.name) else { return Ok(KeyGrant::NoRecord) };
    let groups = machine.groups();

    // A missing proof is an error and not an empty delivery, or a mistake with a token would take all sites down.
    if !groups.is_empty() && !proves_to_be(view, sender, machine) {
        let text = "keys need the certificate and the agent's token that `rutter join` has saved; \
                    join again with a valid invitation";
        return Err(Denied::Agent(text.to_owned()));
    }
    Ok(KeyGrant::Groups(groups.to_vec()))
}

fn proves_to_be(view: &View, sender: &Sender, machine: Machine<'_>) -> bool {
    let (Some(expected), Some(presented)) = (machine.token(TokenPurpose::Agent), &sender.own)
    else {
        return false;
    };

    view.authorizer(presented).accessor() == Some(expected.token.accessor)
        && sender.certified().is_some()
        && sender.certificate_fault(view).is_none()
}
