//! Refuses to let a server leave if the others would be no majority afterwards.
//!
//! The leader makes no such change of the log either. But the member would have left, or its process ended, by then.

use super::members::{of_datacenter, servers};
use rutter_core::MemberStatus;
use rutter_http::context::Context;
use rutter_http::problem::Problem;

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
pub fn may_leave(context: &Context) -> Result<(), Problem> {
    let voters = Voters::of(context);
    if !voters.have_majority() {
        return Ok(());
    }
    let advice = "First bring those back or remove them with `rutter force-leave`";
    voters.can_spare(context.identity.node_name.as_str(), advice)
}

/// Whether a member may be declared as one that has left.
pub fn may_force_leave(context: &Context, name: &str) -> Result<(), Problem> {
    let advice = "First bring those back; if they are lost, see `rutter operator raft recover`";
    Voters::of(context).can_spare(name, advice)
}
