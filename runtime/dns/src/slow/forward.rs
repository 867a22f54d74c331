//! Has recursors answer a name that is in none of our zones, as far as this node knows them.

use super::{Answered, Obtained, Slow};
use crate::answer::{Channel, Reply, Why};
use crate::recurse::{self, Forwarded, Forwarding, Unanswered};
use crate::zone::ZoneMatch;
use dnswire::{Question, rcode};
use std::net::IpAddr;
use std::sync::Arc;

/// The longest TTL of a response for a name that may turn out to be in one of our zones.
const PROVISIONAL_TTL: u32 = 1;

const UNKNOWN_ZONES: &str =
    "the recursor denies the name, but this agent does not know its own zones yet";

const UNKNOWN_ADDRESS: &str =
    "the recursor denies the name, but this agent cannot look the address up in the catalog";

impl Slow {
    /// The response of the recursors; `None` if we must answer ourselves.
    pub(super) async fn forward(
        &self,
        channel: Channel,
        packet: &[u8],
        question: &Question<'_>,
        client: IpAddr,
        obtained: &Obtained,
    ) -> Answered {
        let options = Arc::clone(&self.settings.load());
        if recurse::probe_number(&question.name).is_some_and(|it| options.routes.came_back(it)) {
            return Some(recurse::failure(question, rcode::NXDOMAIN, "forwarding loop"));
        }
        let route = options.routes.find(&question.name)?;

        let is_reverse =
            matches!(self.table.load().zones.find(&question.name), ZoneMatch::Reverse { .. });
        let may_be_ours = if is_reverse {
            obtained.lacks_address || !self.own.is_complete()
        } else {
            !self.table.knows_zones(self.own.is_complete())
        };
        let max_ttl = may_be_ours.then_some(PROVISIONAL_TTL);
        let forwarding = Forwarding { channel, packet, question, client, max_ttl };

        match self.recursion.forward(route, forwarding).await? {
            // A resolver would keep the denial for an hour or a day.
            Ok(Forwarded { rcode: rcode::NXDOMAIN, .. }) if may_be_ours => {
                let reason = if is_reverse { UNKNOWN_ADDRESS } else { UNKNOWN_ZONES };
                Some(recurse::failure(question, rcode::SERVFAIL, reason))
            }
            Ok(Forwarded { message, is_truncated, rcode }) => {
                let reply = Reply {
                    length: message.len(),
                    rcode,
                    qtype: question.qtype,
                    truncated: is_truncated,
                    why: Why::Complete,
                };
                Some((reply, message))
            }
            // The resolver has delegated these addresses to us, so nobody else has a name for this one.
            Err(Unanswered { is_loop: true, .. }) if is_reverse && !may_be_ours => None,
            Err(Unanswered { reason, .. }) => {
                Some(recurse::failure(question, rcode::SERVFAIL, &reason))
            }
        }
    }
}
