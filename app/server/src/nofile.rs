//! Divides the available file descriptors between connections and checks.
//!
//! A connection needs one descriptor, a running check up to three. Their number is limited to less than the available
//! descriptors: otherwise clients could use up the last one, and a log that cannot open a file ends the process.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tracing::{info, warn};

/// Descriptors reserved for the log, snapshots, the agent's store, the log file, listeners and DNS over UDP.
const FILES: usize = 384;

/// With few descriptors, at most one in this many of the reserved ones is for clients that are being rejected.
const PARTS: usize = 4;

/// The most descriptors that a check uses: the two pipes of a script and its guard.
const PER_PROBE: usize = 3;

/// With fewer HTTP connections than this, a warning is logged.
const FEW: usize = 10_000;

/// The limits that depend on the number of descriptors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shares {
    /// HTTP connections.
    pub http: usize,
    /// HTTP connections over the limit, which are being rejected.
    pub refusing: usize,
    /// DNS connections over TCP.
    pub dns_tcp: usize,
    /// Checks that run at the same time.
    pub probes: usize,
    /// Queries that are sent to recursors at a time.
    pub recursions: usize,
}

/// The present soft limit; `None` if it cannot be read.
///
/// Before [`divide_all`] this is the original limit of the process, which programs that it starts should inherit: some
/// close every possible descriptor, which takes long with a high limit, and some fail with descriptors from 1024 on
/// (select(2)).
pub fn soft_limit() -> Option<u64> {
    getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(soft, _)| soft)
}

/// Raises the soft limit to the hard one and divides it. Logs which limits had to be lowered.
pub fn divide_all(desired: Shares) -> Shares {
    let limit = raise();
    let shares = divide(limit, desired);
    if shares == desired {
        return shares;
    }
    let needed = needed(desired);
    let lowered = lowered(desired, shares);
    if shares.http >= FEW && (Shares { http: desired.http, ..shares }) == desired {
        info!(limit, needed, lowered, "limit of open files divided");
    } else {
        warn!(limit, needed, lowered, "the limit of open files is low (ulimit -n, LimitNOFILE)");
    }
    shares
}

/// Raises the soft limit to the hard one. Returns the resulting limit.
fn raise() -> usize {
    const WHAT: Resource = Resource::RLIMIT_NOFILE;
    // If the limit cannot be read, the usual one is assumed.
    let (soft, hard) = getrlimit(WHAT).unwrap_or((1024, 1024));
    let limit = if soft < hard
        && let Err(error) = setrlimit(WHAT, hard, hard)
    {
        warn!(%error, soft, hard, "the limit of open files stays low");
        soft
    } else {
        hard
    };
    usize::try_from(limit).unwrap_or(usize::MAX)
}

fn needed(shares: Shares) -> usize {
    let dns = shares.dns_tcp + shares.recursions;
    FILES + shares.refusing + shares.http + dns + PER_PROBE * shares.probes
}

/// The limits that are possible with this number of descriptors, at most the desired ones.
fn divide(limit: usize, desired: Shares) -> Shares {
    if needed(desired) <= limit {
        return desired;
    }
    let kept = (FILES + desired.refusing).min(limit / 4);
    let refusing = desired.refusing.min(kept / PARTS);
    let rest = limit - kept;
    let probes = desired.probes.min(rest / 4 / PER_PROBE);
    let dns_tcp = desired.dns_tcp.min(rest / 4);
    let recursions = desired.recursions.min(rest / 16);
    let http = desired.http.min(rest - dns_tcp - recursions - PER_PROBE * probes);
    Shares { http, refusing, dns_tcp, probes, recursions }
}

/// The limits that were lowered, with their new values.
fn lowered(desired: Shares, shares: Shares) -> String {
    let rows = [
        ("http connections", desired.http, shares.http),
        ("dns tcp connections", desired.dns_tcp, shares.dns_tcp),
        ("checks at a time", desired.probes, shares.probes),
        ("queries to recursors at a time", desired.recursions, shares.recursions),
    ];
    let lowered = rows.iter().filter(|(_, before, after)| after < before);
    let texts = lowered.map(|(what, before, after)| format!("{what} from {before} to {after}"));
    texts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DESIRED: Shares =
        Shares { http: 100_000, refusing: 128, dns_tcp: 1024, probes: 512, recursions: 512 };

    #[track_caller]
    fn check(limit: usize, [http, refusing, dns_tcp, probes, recursions]: [usize; 5]) {
        let shares = divide(limit, DESIRED);
        let expected = Shares { http, refusing, dns_tcp, probes, recursions };
        assert_eq!(shares, expected, "of {limit}");
        let files = limit - (needed(shares) - FILES);
        assert!(files >= FILES.min(limit / 4 * 3 / 4), "{files} for files of {limit}");
    }

    #[test]
    fn many_clients_leave_descriptors_for_the_log() {
        check(1_048_576, [100_000, 128, 1024, 512, 512]);
        check(103_584, [100_000, 128, 1024, 512, 512]);
        check(65_536, [61_952, 128, 1024, 512, 512]);
        check(8192, [4640, 128, 1024, 512, 480]);
        check(4096, [1570, 128, 896, 298, 224]);
        check(1024, [336, 64, 192, 64, 48]);
        check(256, [84, 16, 48, 16, 12]);
        check(64, [21, 4, 12, 4, 3]);
        let few = Shares { http: 10, ..DESIRED };
        assert_eq!(divide(4096, few), few);
    }

    #[test]
    fn lowered_limits_are_named() {
        let texts = lowered(DESIRED, Shares { http: 384, ..DESIRED });
        assert_eq!(texts, "http connections from 100000 to 384");
        assert_eq!(lowered(DESIRED, DESIRED), "");
    }

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_one() {
        let limit = raise();
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
        assert_eq!(soft, hard);
        assert_eq!(usize::try_from(soft).expect("it fits"), limit);
    }
}
