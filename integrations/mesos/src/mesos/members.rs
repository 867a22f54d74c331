//! The agents and frameworks of a cluster, and where they are reached.

use super::loose::Word;
use super::objects;
use model::Text;

/// An agent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Agent {
    /// Its id.
    pub id: Text,
    /// Its host name as the master has it, else the host of its `pid`.
    pub host: Text,
    /// The host at which it is reached: that of its `pid`, else its host name.
    pub reached_at: Text,
    /// Its port.
    pub port: u16,
    /// Whether its tasks are being moved away.
    pub is_draining: bool,
    /// Whether the master no longer lists it, and it is only known for its unreachable tasks.
    pub is_gone: bool,
}

/// A framework.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Framework {
    /// Its id.
    pub id: Text,
    /// Its name.
    pub name: Text,
    /// The host name of its scheduler.
    pub host: Text,
    /// Where a scheduler with a `pid` is reached. The operator API does not have it.
    pub pid: Option<HostPort>,
    /// Whether the master regards it as active.
    pub is_active: bool,
}

/// A host and a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct HostPort {
    /// A name or an address.
    pub host: Text,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Parses a `pid` of Mesos, such as `slave(1)@10.0.0.5:5051` or `master@[fd00::5]:5050`.
    pub fn of_pid(pid: &str) -> Option<HostPort> {
        let (_, at) = pid.rsplit_once('@')?;
        let (host, port) = at.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = port.parse().ok()?;
        (!host.is_empty()).then(|| HostPort { host: Text::new(host), port })
    }
}

impl Agent {
    /// Takes over what is needed of an agent.
    pub fn new(agent: &objects::Agent<'_>) -> Agent {
        let info = agent.info.as_deref().unwrap_or(agent);
        let pid = HostPort::of_pid(&agent.pid.0).unwrap_or_default();
        let port = if pid.port == 0 { info.port.port().unwrap_or_default() } else { pid.port };
        Agent {
            id: Text::new(&info.id.0),
            host: first(&info.hostname, &pid.host),
            reached_at: if pid.host.is_empty() { Text::new(&info.hostname.0) } else { pid.host },
            port,
            is_draining: agent.drain.0,
            is_gone: false,
        }
    }
}

impl Framework {
    /// Takes over what is needed of a framework. One without an id is known by its name.
    pub fn new(framework: &objects::Framework<'_>) -> Framework {
        let info = framework.info.as_deref().unwrap_or(framework);
        let name = Text::new(&info.name.0);
        Framework {
            id: first(&info.id, &name),
            name,
            host: Text::new(&info.hostname.0),
            pid: HostPort::of_pid(&framework.pid.0),
            is_active: framework.active.unwrap_or(true),
        }
    }
}

fn first(word: &Word<'_>, other: &Text) -> Text {
    if word.0.is_empty() { other.clone() } else { Text::new(&word.0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_has_a_host_and_a_port() {
        for (pid, expected) in [
            ("slave(1)@10.0.0.5:5051", Some(("10.0.0.5", 5051))),
            ("master@[fd00::5]:5050", Some(("fd00::5", 5050))),
            ("scheduler-1@a@db1.example.com:80", Some(("db1.example.com", 80))),
            ("slave(1)@10.0.0.5", None),
            ("slave(1)@10.0.0.5:99999", None),
            ("slave(1)@:5051", None),
            ("10.0.0.5:5051", None),
            ("", None),
        ] {
            let expected = expected.map(|(host, port)| HostPort { host: host.into(), port });
            assert_eq!(HostPort::of_pid(pid), expected, "{pid}");
        }
    }
}
