//! Why a machine could not redeem its invitation.

/// Why an invitation was not redeemed. Each message names the cause and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RedeemError {
    /// No server has responded. The text has the cause for each address.
    #[error(
        "cannot reach a server of the invitation ({0}). Check that the servers are running, and that no firewall has \
         closed this TCP port. With -wait, the command waits for them"
    )]
    Unreachable(String),
    /// The program at this address has not proven to be a server of the cluster.
    #[error(
        "the invitation is for another cluster than the one at {0}, or that cluster's root certificate was replaced \
         by force. The secret was not sent. Create a new invitation with `rutter invite`"
    )]
    OtherCluster(String),
    /// The invitation is genuine, but the machine is a member of another cluster. The secret was not sent.
    #[error("this machine is a member of another cluster")]
    MemberOfOther,
    /// This machine's clock is ahead of the cluster's time by so many seconds, or behind it if they are negative.
    #[error(
        "the clock of this machine is {} {} the cluster's time, so it cannot verify certificates. Correct the wrong \
         clock, for example with `timedatectl set-ntp true`, and try again",
        in_words(.0.unsigned_abs()),
        if .0.is_positive() { "ahead of" } else { "behind" }
    )]
    WrongClock(i64),
    /// A server has refused the invitation or the node's name.
    #[error("{0}")]
    Refused(String),
    /// An operator has removed this machine since the invitation was created.
    #[error("{0}")]
    Removed(String),
    /// The machine has joined with this invitation before, and gets nothing further for it. As far as the servers can
    /// tell, it is still admitted.
    #[error("this machine has already used the invitation")]
    Unneeded,
    /// The cluster could not decide in time, or its response was lost.
    #[error("{0}. Run the same command again; a retry takes no second use of the invitation")]
    Undecided(String),
}

impl RedeemError {
    /// Whether a use may have been taken. The machine must then keep its secret for the retry.
    pub fn may_be_used(&self) -> bool {
        matches!(self, RedeemError::Undecided(_))
    }
}

/// A duration in its largest unit that gives at least two.
pub(super) fn in_words(seconds: u64) -> String {
    for (unit, length) in [("days", 86_400), ("hours", 3600), ("minutes", 60)] {
        if seconds >= 2 * length {
            return format!("{} {unit}", seconds.saturating_add(length / 2) / length);
        }
    }
    format!("{seconds} s")
}
