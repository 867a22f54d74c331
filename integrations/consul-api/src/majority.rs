//! Refuses to let a server leave if the others would be no majority afterwards.
//!
//! The leader makes no such change of the log either. But the member would have left, or its process ended, by then.

use super::members::{of_datacenter, servers};
use rutter_core::MemberStatus;
use rutter_http::call::Call;
use rutter_http::context::Context;
use rutter_http::problem::Problem;

const RECOVERY_ADVICE: &str =
    "First bring those back; if they are lost, see `rutter operator raft recover`";

/// The servers with a vote that have not left, by name, and whether each is alive.
struct Voters(Vec<(String, bool)>);

impl Voters {
    fn of(context: &Context) -> Voters {
        let members = of_datacenter(context);
        let voters = servers(context).into_iter().filter(|server| server.has_vote);
        let voters = voters.filter_map(|server| {
            let name = server.name.unwrap_or(server.address);
            match members.iter().find(|member| member.name == name).map(|member| member.status) {
                Some(MemberStatus::Left) => None,
                status => Some((name, status == Some(MemberStatus::Alive))),
            }
        });
        Voters(voters.collect())
    }

    /// Gossip needs seconds to notice a failure, so the voters are also asked directly before one of them goes.
    async fn confirmed(call: &Call, leaving: &str) -> Voters {
        let mut voters = Voters::of(&call.context);
        let is_voter = voters.0.iter().any(|(name, _)| name.eq_ignore_ascii_case(leaving));
        if !is_voter || voters.0.len() == 1 || !call.here().reader.contact().has_leader {
            return voters;
        }

        let Some(membership) = call.membership() else { return voters };
        let examined = membership.servers_at_leader(call.credential()).await.unwrap_or_default();

        for silent in examined.iter().filter(|health| health.last_contact.is_none()) {
            for (name, is_alive) in &mut voters.0 {
                if silent.server.name.as_ref() == Some(name) {
                    *is_alive = false;
                }
            }
        }
        voters
    }

    fn have_majority(&self) -> bool {
        self.0.iter().filter(|(_, is_alive)| *is_alive).count() > self.0.len() / 2
    }

    /// An error if this node has a vote, and the other voters have no majority among themselves.
    fn can_spare(mut self, name: &str, advice: &str) -> Result<(), Problem> {
        let before = self.0.len();
        self.0.retain(|(voter, _)| !voter.eq_ignore_ascii_case(name));
        if self.0.len() == before || self.0.is_empty() || self.have_majority() {
            return Ok(());
        }
        let down = self.0.iter().filter(|(_, is_alive)| !is_alive).map(|(name, _)| name.as_str());
        Err(Problem::Invalid(format!(
            "without {name}, the servers that are alive would not be a majority (down: {}); nothing was changed. \
             {advice}",
            down.collect::<Vec<_>>().join(", ")
        )))
    }
}

/// Whether this node may leave. It may if the majority is lost already.
pub async fn may_leave(call: &Call) -> Result<(), Problem> {
    let own = call.context.identity.node_name.as_str();
    let voters = Voters::confirmed(call, own).await;
    if !voters.have_majority() {
        return Ok(());
    }
    let advice = "First bring those back or remove them with `rutter force-leave`";
    voters.can_spare(own, advice)
}

/// Whether a member may be declared as one that has left.
pub(super) fn may_force_leave(context: &Context, name: &str) -> Result<(), Problem> {
    Voters::of(context).can_spare(name, RECOVERY_ADVICE)
}

/// Whether a server may be removed, although it may still run and vote.
pub async fn may_remove(call: &Call, name: &str) -> Result<(), Problem> {
    Voters::confirmed(call, name).await.can_spare(name, RECOVERY_ADVICE)
}
