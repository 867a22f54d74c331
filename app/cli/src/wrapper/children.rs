//! The wrapper's children, as `/proc` describes them.
//!
//! The wrapper is a child subreaper, so each descendant whose parent ends appears here, whatever its group or session.

use nix::unistd::Pid;
use os::wrapped::SignalNumber;

/// A child that has not been reaped, so its id cannot belong to another process.
#[derive(Debug, PartialEq, Eq)]
pub struct Child {
    pub pid: Pid,
    pub name: String,
    /// A bit for each ignored signal, beginning with signal 1.
    ignored: u128,
}

impl Child {
    pub fn ignores(&self, signal: SignalNumber) -> bool {
        self.ignored & (1 << (signal.0 - 1)) != 0
    }

    /// Parses `/proc/PID/status`. `depth` is the number of PID namespaces between that of `/proc` and ours.
    fn parse(status: &str, depth: usize) -> Option<Child> {
        let ignored = field(status, "SigIgn:").and_then(|mask| u128::from_str_radix(mask, 16).ok());

        Some(Child {
            pid: *ids(status).get(depth)?,
            name: field(status, "Name:")?.to_owned(),
            ignored: ignored.unwrap_or_default(),
        })
    }
}

/// Lists the children; none if `/proc` is not mounted.
pub fn list() -> Vec<Child> {
    // After `unshare --pid`, `/proc` may still number the processes as the outer namespace does.
    let own_ids = ids(&read_status("self"));
    let Some(outermost) = own_ids.first() else { return Vec::new() };

    os::child::children_of(*outermost)
        .filter_map(|pid| Child::parse(&read_status(&pid.to_string()), own_ids.len() - 1))
        .collect()
}

fn read_status(process: &str) -> String {
    let bytes = std::fs::read(format!("/proc/{process}/status")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The id of a process in each PID namespace, from the outside in.
fn ids(status: &str) -> Vec<Pid> {
    let ids = field(status, "NSpid:").or_else(|| field(status, "Pid:")).unwrap_or_default();
    ids.split_whitespace().filter_map(|id| id.parse().ok()).map(Pid::from_raw).collect()
}

fn field<'s>(status: &'s str, label: &str) -> Option<&'s str> {
    status.lines().find_map(|line| line.strip_prefix(label)).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_has_the_id_of_our_namespace() {
        let status = "Name:\tnpm start\nPid:\t900\nNSpid:\t900\t7\t1\nSigIgn:\t0000000000000006\n";
        let child = Child::parse(status, 1).unwrap();

        assert_eq!(child.pid, Pid::from_raw(7));
        assert_eq!(child.name, "npm start");
        let ignored = (1..=64).filter(|number| child.ignores(SignalNumber(*number)));
        assert_eq!(Vec::from_iter(ignored), [2, 3]);
        assert_eq!(Child::parse("", 0), None);
    }
}
