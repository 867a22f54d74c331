//! Turns the counters of HAProxy's worker into what has happened since the last reading. Pure.
//!
//! Each worker counts from zero, and gives its servers other ids.

use crate::routes::lanes::is_lane;
use crate::sink::statistics::{self, Row};
use catalog::InstanceKey;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// HAProxy outlives a restart of its agent. If the first worker that an agent sees is older than this, its counters have
/// requests from before that restart, which must not be counted as new.
const YOUNG_WORKER: Duration = Duration::from_secs(3);

/// After so long without a response, a server to which no request is open counts as unused, and not as silent.
const ABANDONED: Duration = Duration::from_secs(60);

/// The process that has responded to `show info`.
#[derive(Debug, Clone, Copy)]
pub struct Worker {
    pub pid: u32,
    pub has_clients: bool,
    uptime: Duration,
}

/// The last counters of the present worker.
#[derive(Default)]
pub struct Meter {
    pid: Option<u32>,
    /// Whether the counters are known from which to count.
    has_baseline: bool,
    /// By their key in the table.
    responses: HashMap<String, u64>,
    /// By lane and id.
    servers: HashMap<String, BTreeMap<u32, Server>>,
}

/// The responses of one server for one route.
#[derive(Debug, PartialEq, Eq)]
pub struct Responses {
    /// The route's value in the map.
    pub destination: String,
    pub server: u32,
    pub count: u64,
}

/// What is known about a server.
#[derive(Debug, Clone)]
pub struct Server {
    pub address: SocketAddr,
    /// It stays when the instance has left the lane, for the requests that end later.
    pub instance: Option<InstanceKey>,
    /// Whether it passes HAProxy's own check.
    pub is_up: bool,
    /// HAProxy's mean of its last 1,024 requests.
    pub response_time: Duration,
    /// What has happened between the last two readings.
    pub added: Counters,
    /// The picks since its last response.
    pub unanswered: u64,
    /// When the first of them was seen.
    pub silent_since: Option<Instant>,
    is_served: bool,
    has_requests: bool,
    total: Counters,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// How often balancing has chosen it.
    pub picks: u64,
    /// The responses with a status below 500.
    pub successes: u64,
    errors: u64,
}

impl Worker {
    pub fn parse(info: &str) -> Option<Worker> {
        let value = |name| info.lines().find_map(|line| line.strip_prefix(name));

        Some(Worker {
            pid: value("Pid: ")?.parse().ok()?,
            has_clients: value("CurrConns: ")? != "0",
            uptime: Duration::from_secs(value("Uptime_sec: ")?.parse().ok()?),
        })
    }
}

impl Meter {
    pub fn is_of(&self, worker: Worker) -> bool {
        self.pid == Some(worker.pid)
    }

    pub fn has_baseline(&self) -> bool {
        self.has_baseline
    }

    /// Begins with another worker.
    pub fn restart(&mut self, worker: Worker) {
        let has_baseline = self.has_baseline || worker.uptime <= YOUNG_WORKER;

        *self = Meter { pid: Some(worker.pid), has_baseline, ..Meter::default() };
    }

    /// Takes the response to `show table`.
    pub fn read_table(&mut self, table: &str) -> Vec<Responses> {
        let before = std::mem::take(&mut self.responses);
        let mut added = Vec::new();

        for line in table.lines() {
            let value = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
            let (Some(key), Some(Ok(total))) =
                (value("key="), value("http_req_cnt=").map(str::parse))
            else {
                continue;
            };
            self.responses.insert(key.to_owned(), total);

            let count = growth(before.get(key).copied().unwrap_or(0), total);
            if self.has_baseline
                && count > 0
                && let Some((server, destination)) = key.split_once(':')
                && let Ok(server) = server.parse()
            {
                added.push(Responses { destination: destination.to_owned(), server, count });
            }
        }
        added
    }

    /// Takes the responses to `show stat`. `instance_at` knows the instance at an address of a lane.
    pub fn read_servers(
        &mut self,
        responses: &[String],
        instance_at: impl Fn(&str, SocketAddr) -> Option<InstanceKey>,
        now: Instant,
    ) {
        let rows =
            Vec::from_iter(responses.iter().flat_map(|response| statistics::all_rows(response)));

        for rows in rows.chunk_by(|one, other| one.get("pxname") == other.get("pxname")) {
            let Some(lane) = rows[0].get("pxname").filter(|name| is_lane(name)) else { continue };
            let mut before = self.servers.remove(*lane).unwrap_or_default();
            let mut servers = BTreeMap::new();

            for row in rows {
                let Some((id, mut server)) = Server::read(row) else { continue };
                server.instance = instance_at(lane, server.address);

                if self.has_baseline {
                    // An added server can get the id of a deleted one.
                    let earlier = before.remove(&id).filter(|it| it.address == server.address);
                    server.continue_from(earlier, now);
                }
                servers.insert(id, server);
            }
            self.servers.insert((*lane).to_owned(), servers);
        }
        self.has_baseline = true;
    }

    pub fn server(&self, lane: &str, id: u32) -> Option<&Server> {
        self.servers.get(lane)?.get(&id)
    }

    /// The lanes in which a server has unanswered requests.
    pub fn waiting_lanes(&self) -> impl Iterator<Item = &str> {
        let waiting =
            self.servers.iter().filter(|(_, servers)| servers.values().any(|it| it.unanswered > 0));

        waiting.map(|(lane, _)| lane.as_str())
    }

    /// The servers of a lane, with their ids.
    pub fn servers(&self, lane: &str) -> impl Iterator<Item = (&u32, &Server)> {
        self.servers.get(lane).into_iter().flatten()
    }
}

impl Server {
    fn read(row: &Row<'_>) -> Option<(u32, Server)> {
        let number = |name| row.get(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let total = Counters {
            picks: number("lbtot"),
            successes: ["hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx"].map(number).iter().sum(),
            errors: number("hrsp_5xx"),
        };

        let server = Server {
            address: statistics::address(row)?,
            instance: None,
            is_up: !row.get("status")?.starts_with("DOWN"),
            response_time: Duration::from_millis(number("rtime")),
            added: Counters::default(),
            unanswered: 0,
            silent_since: None,
            is_served: statistics::is_served(row),
            has_requests: number("scur") > 0,
            total,
        };
        Some((row.get("sid")?.parse().ok()?, server))
    }

    fn continue_from(&mut self, earlier: Option<Server>, now: Instant) {
        let before = earlier.as_ref().map(|it| it.total).unwrap_or_default();
        self.added = Counters {
            picks: growth(before.picks, self.total.picks),
            successes: growth(before.successes, self.total.successes),
            errors: growth(before.errors, self.total.errors),
        };

        // A server that was out of use may come back as another process.
        let is_abandoned = !self.has_requests
            && self.added.picks == 0
            && earlier.as_ref().is_some_and(|it| it.silent_for(now) >= ABANDONED);
        if self.added.successes + self.added.errors == 0 && self.is_served && !is_abandoned {
            self.unanswered = self.added.picks + earlier.as_ref().map_or(0, |it| it.unanswered);
            self.silent_since = earlier.as_ref().and_then(|it| it.silent_since);
            if self.unanswered > 0 {
                self.silent_since.get_or_insert(now);
            }
        }
        if self.instance.is_none() {
            self.instance = earlier.and_then(|it| it.instance);
        }
    }

    pub fn silent_for(&self, now: Instant) -> Duration {
        self.silent_since.map_or(Duration::ZERO, |since| now - since)
    }
}

/// A counter that has fallen has begun again.
fn growth(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(meter: &mut Meter, total: u64) -> u64 {
        let table = format!(
            "# table: t\n0x1: key=2:routes.r1:s:i use=0 exp=59000 shard=0 http_req_cnt={total}\n"
        );
        let added = meter.read_table(&table);

        meter.read_servers(&[], |_, _| None, Instant::now());
        added.iter().map(|it| it.count).sum()
    }

    #[test]
    fn a_request_is_counted_once_across_restarts_of_the_agent_and_reloads() {
        let mut meter = Meter::default();

        meter.restart(Worker { pid: 1, has_clients: true, uptime: Duration::from_secs(600) });
        assert_eq!([900, 910, 910].map(|total| counted(&mut meter, total)), [0, 10, 0]);

        meter.restart(Worker { pid: 2, has_clients: true, uptime: Duration::from_secs(9) });
        assert_eq!([950, 951, 4].map(|total| counted(&mut meter, total)), [950, 1, 4]);
    }
}
