//! The commands of HAProxy's master, which starts workers and passes commands on to them.

use socket2::{Domain, SockAddr, Socket, Type};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

/// The longest response that is read.
const MAX_RESPONSE: usize = 16 << 20;

/// The processes of a master.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Processes {
    /// HAProxy's version.
    pub version: String,
    /// How many times it was reloaded.
    pub reloads: u64,
    /// How many reloads failed since the last that succeeded.
    pub failed: u64,
    /// Those that accept connections.
    pub workers: Vec<Worker>,
    /// Those that end with their last connection.
    pub old_workers: Vec<Worker>,
}

/// A worker of HAProxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Worker {
    /// Its process id.
    pub pid: i32,
    /// How long it has been running.
    pub age: Duration,
}

/// Sends a command to the socket and returns the response.
pub fn request(socket: &Path, command: &str, limit: Duration) -> io::Result<String> {
    exchange(socket, command, limit).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            io::Error::new(io::ErrorKind::TimedOut, format!("no response within {limit:?}"))
        }
        _ => error,
    })
}

fn exchange(socket: &Path, command: &str, limit: Duration) -> io::Result<String> {
    let until = Instant::now() + limit;
    let remaining = || {
        let remaining = until.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            Err(io::Error::from(io::ErrorKind::TimedOut))
        } else {
            Ok(Some(remaining))
        }
    };
    let mut connection = connect(socket, limit)?;
    connection.set_write_timeout(remaining()?)?;
    connection.write_all(format!("{command}\n").as_bytes())?;
    // Otherwise HAProxy keeps the connection open for the next command.
    connection.shutdown(Shutdown::Write)?;
    let mut response = Vec::new();
    let mut part = [0; 16 << 10];
    while response.len() < MAX_RESPONSE {
        connection.set_read_timeout(remaining()?)?;
        match connection.read(&mut part) {
            Ok(0) => break,
            Ok(length) => response.extend_from_slice(&part[..length]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Whether no process listens on the socket any more.
pub fn is_gone(socket: &Path, limit: Duration) -> bool {
    let error = connect(socket, limit).err().map(|error| error.kind());
    matches!(error, Some(io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused))
}

fn connect(socket: &Path, limit: Duration) -> io::Result<UnixStream> {
    let connection = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    connection.connect_timeout(&SockAddr::unix(socket)?, limit)?;
    Ok(OwnedFd::from(connection).into())
}

/// The processes of a master.
pub fn processes(socket: &Path, limit: Duration) -> io::Result<Processes> {
    let response = request(socket, "show proc", limit)?;
    parse(&response).ok_or_else(|| {
        let start: String = response.chars().take(100).collect();
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("unexpected response {start:?} to `show proc`"),
        )
    })
}

/// The number of client connections of a worker.
pub fn connections(socket: &Path, worker: i32, limit: Duration) -> io::Result<Option<u64>> {
    let response = request(socket, &format!("@!{worker} show info"), limit)?;
    let value = response.lines().find_map(|line| line.strip_prefix("CurrConns: "));
    Ok(value.and_then(|value| value.trim().parse().ok()))
}

/// Reads the response to `show proc`.
fn parse(response: &str) -> Option<Processes> {
    let mut found = Processes::default();
    let mut section = "";
    let mut has_master = false;
    for line in response.lines().filter(|line| !line.is_empty()) {
        if let Some(name) = line.strip_prefix('#') {
            section = name.trim();
            continue;
        }
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        if words.get(1) == Some(&"master") {
            has_master = true;
            found.reloads = words.get(2)?.parse().ok()?;
            let failed =
                words.iter().position(|word| *word == "[failed:").and_then(|at| words.get(at + 1));
            found.failed = failed
                .and_then(|count| count.trim_end_matches(']').parse().ok())
                .unwrap_or_default();
            found.version = (*words.last()?).to_owned();
        } else if section == "workers" || section == "old workers" {
            let worker = Worker { pid: words.first()?.parse().ok()?, age: age(words.get(3)?)? };
            if section == "workers" {
                found.workers.push(worker)
            } else {
                found.old_workers.push(worker)
            }
        }
    }
    has_master.then_some(found)
}

/// Reads `0d00h02m07s`.
fn age(text: &str) -> Option<Duration> {
    let mut seconds = 0;
    let mut rest = text;
    for (unit, length) in [('d', 86_400), ('h', 3600), ('m', 60), ('s', 1)] {
        let (number, after) = rest.split_once(unit)?;
        seconds += number.parse::<u64>().ok()?.checked_mul(length)?;
        rest = after;
    }
    Some(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_processes_is_read() {
        let response = "\
#<PID>          <type>          <reloads>       <uptime>        <version>
1162            master          5 [failed: 1]   0d00h02m07s     2.6.12-1+deb12u4
# workers
1271            worker          1               0d00h00m00s     2.6.12-1+deb12u4
# old workers
1233            worker          3               1d01h00m43s     2.0-dev3-6019f6-289
# programs
1244            foo             0               0d00h00m00s     -

";
        let worker = |pid, seconds| Worker { pid, age: Duration::from_secs(seconds) };
        let expected = Processes {
            version: "2.6.12-1+deb12u4".into(),
            reloads: 5,
            failed: 1,
            workers: vec![worker(1271, 0)],
            old_workers: vec![worker(1233, 86_400 + 3600 + 43)],
        };
        assert_eq!(parse(response), Some(expected));
        assert_eq!(parse("Unknown command\n"), None);
        assert_eq!(parse(""), None);
    }
}
