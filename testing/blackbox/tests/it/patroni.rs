//! Patroni elects one leader of two PostgreSQL servers with a session and a lock of rutter, and registers both as a
//! service.
//!
//! In the first test they use a joined agent, with only the policy of `other-programs.md`.
//!
//! The members run `examples/patroni/patroni.yml` with their own names, ports and directories. PostgreSQL does not run
//! as root, so root starts them as the user `postgres`, with a copy of Patroni that this user can read.

mod routes;

use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use blackbox::binary::workspace;
use blackbox::cluster::three_on_loopback;
use blackbox::http::Http;
use blackbox::invited::{Founder, Invited, block_of_program};
use blackbox::server::{Launch, Process, Server};
use blackbox::tools::{curl, printed, require, skip};
use blackbox::wait::{SOON, until_at_ease, until_true};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, User, geteuid};
use serde_json::Value;
use tempfile::TempDir;

/// For steps in which PostgreSQL is initialised or a session expires, on a busy machine.
const LONG: Duration = Duration::from_secs(120);

/// The DNS names of the primary and of the replica.
const LEADER: &str = "master.orders.service.consul";
const FOLLOWER: &str = "replica.orders.service.consul";

#[test]
#[ignore = "full tier: other programs"]
fn patroni_keeps_one_leader_through_a_restart_a_kill_and_a_switchover() -> Result<()> {
    let host = Host::find()?;
    let founder = Founder::init(&[])?;
    let invited = founder.invite_with_policy(&block_of_program("Patroni", 1)?)?;
    let agent = invited.start()?;

    let token = invited.services_token()?;
    let mut pair = Pair::at_agent(&host, &founder, agent, &token)?;
    let outcome = live(&mut pair, &invited);
    outcome.with_context(|| pair.output())
}

/// On loopback, because a namespace that is made without root has no user for PostgreSQL.
#[test]
#[ignore = "full tier: other programs"]
fn patroni_keeps_its_leader_when_that_of_three_servers_dies() -> Result<()> {
    let host = Host::find()?;
    let [leader, one, _third] = three_on_loopback()?;
    // One member uses a server, and the other a client agent.
    let other =
        Launch::client().args(&["-node", "c1", "-join", &one.gossip.to_string()]).start()?;
    let mut pair = Pair {
        members: [host.member("orders1", one.http, "")?, host.member("orders2", other.http, "")?],
        server: Some(one),
        token: String::new(),
    };
    let outcome = outlive(&mut pair, leader);
    outcome.with_context(|| pair.output())
}

/// Kills the leader of the servers, which changes nothing for the members; then they switch over without it.
fn outlive(pair: &mut Pair, leader: Server) -> Result<()> {
    let first = pair.start()?;
    leader.kill()?;
    awaits("another leader of the servers", || pair.client()?.put_ok("/v1/kv/x", ""))?;
    pair.still_holds(&first)?;
    pair.settles(&first.name, "00000001", "insert into kept values ('two servers')")?;
    let other = pair.other(&first.name)?.name;
    pair.switch_over(&first.name, other)?;
    pair.settles(other, "00000002", "insert into kept values ('switched')")
}

/// Waits for a state, with long pauses: probes that start programs take processor time from the programs that they wait
/// for.
fn awaits<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, LONG, Duration::from_millis(300), probe)
}

/// The whole scenario. Each step waits for a state and checks what must hold meanwhile.
fn live(pair: &mut Pair, invited: &Invited) -> Result<()> {
    let first = pair.start()?;
    restart_without_a_change(pair, invited, &first)?;
    pair.settles(&first.name, "00000001", "insert into kept values ('restarted')")?;

    // Other timeouts make Patroni create another session and move its key to it.
    pair.patroni(&first.name, "PATCH", "/config", r#"{"ttl": 20, "retry_timeout": 9}"#)?;
    let second = awaits("the same leader with a session of half of 20 s", || {
        let hold = pair.hold()?;
        ensure!(hold.name == first.name && hold.session != first.session, "{hold:?}");
        let session = pair.client()?.get_json(&format!("/v1/session/info/{}", hold.session))?;
        ensure!(session[0]["TTL"] == "10.0s" || session[0]["TTL"] == "10s", "{session}");
        Ok(hold)
    })?;
    pair.settles(&first.name, "00000001", "insert into kept values ('other times')")?;

    let other = pair.other(&second.name)?.name;
    pair.member_mut(&second.name)?.kill()?;
    awaits("another leader than the one killed", || {
        let hold = pair.hold()?;
        ensure!(hold.name == other, "{hold:?}");
        Ok(())
    })?;
    awaits("the new leader's data and name", || {
        let kept = pair.member(other)?.sql("select count(*) from kept")?;
        ensure!(kept == "3", "{kept} rows are left of 3");
        pair.is_named(LEADER, other)
    })?;
    pair.member_mut(&second.name)?.start()?;
    pair.settles(other, "00000002", "insert into kept values ('killed')")?;

    pair.switch_over(other, &first.name)?;
    pair.settles(&first.name, "00000003", "insert into kept values ('switched')")?;
    let kept = pair.member(other)?.sql("select string_agg(step, ', ') from kept")?;
    ensure!(kept == "while away, restarted, other times, killed, switched", "{kept}");

    go_in_order(pair, other, &first.name)
}

/// Restarts the agent on the same data. The leader keeps its key, and stays leader meanwhile.
fn restart_without_a_change(pair: &mut Pair, invited: &Invited, before: &Hold) -> Result<()> {
    let at = pair.server()?.http;
    pair.server.take().context("it runs")?.stop()?;
    turn_away(at, 6)?;
    pair.member(&before.name)?.sql("insert into kept values ('while away')")?;
    pair.server = Some(invited.start()?);
    pair.still_holds(before)
}

/// Takes the place of the stopped server and closes this many connections, so that members notice that it is missing.
fn turn_away(at: SocketAddr, connections: usize) -> Result<()> {
    let listener = TcpListener::bind(at)?;
    for _ in 0..connections {
        drop(listener.accept()?);
    }
    Ok(())
}

/// Stops both members in order. Each deregisters its service, whose id contains a slash, and the leader deletes its
/// key.
fn go_in_order(pair: &mut Pair, follower: &str, leader: &str) -> Result<()> {
    for (name, left) in [(follower, 1), (leader, 0)] {
        pair.member_mut(name)?.stop()?;
        let services = pair.client()?.get_json("/v1/catalog/service/orders")?;
        ensure!(services.as_array().is_some_and(|s| s.len() == left), "{name}: {services}");
    }
    let key = pair.client()?.get("/v1/kv/service/orders/leader")?;
    ensure!(key.status == 404, "the leader's key: {} {}", key.status, key.text());
    Ok(())
}

/// Which member holds the leader's key, and the lock index of its acquisition.
#[derive(Debug, PartialEq)]
struct Hold {
    name: String,
    session: String,
    lock_index: Option<u64>,
}

/// The two members and their rutter.
struct Pair {
    members: [Member; 2],
    server: Option<Server>,
    /// The token with which the test itself reads; empty without ACLs.
    token: String,
}

impl Pair {
    /// Two members that use this agent of the founder's cluster with `token`.
    fn at_agent(host: &Host, founder: &Founder, agent: Server, token: &str) -> Result<Pair> {
        let first = host.member("orders1", agent.http, token)?;
        let second = host.member("orders2", agent.http, token)?;

        Ok(Pair { members: [first, second], server: Some(agent), token: founder.token.clone() })
    }

    /// Starts both members, and waits until one replicates from the other.
    fn start(&mut self) -> Result<Hold> {
        self.members.iter_mut().try_for_each(Member::start)?;
        let first = awaits("a first leader", || self.hold())?;
        self.settles(&first.name, "00000001", "create table kept (step text)")?;
        Ok(first)
    }

    /// Waits until both members have read their keys again, and requires that the leader's is unchanged.
    fn still_holds(&self, before: &Hold) -> Result<()> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        for member in &self.members {
            awaits("a member that has seen the server since", || {
                let seen = member.patroni("GET", "/patroni", "")?["dcs_last_seen"].as_u64();
                ensure!(seen > Some(now), "{}: {seen:?}, not after {now}", member.name);
                Ok(())
            })?;
        }
        let after = self.hold()?;
        ensure!(*before == after, "{before:?} became {after:?}");
        Ok(())
    }

    fn switch_over(&self, from: &str, to: &str) -> Result<()> {
        let request = format!(r#"{{"leader": "{from}", "candidate": "{to}"}}"#);
        self.patroni(from, "POST", "/switchover", &request)?;
        awaits("the requested leader", || {
            let hold = self.hold()?;
            ensure!(hold.name == to, "{hold:?}");
            Ok(())
        })
    }

    fn server(&self) -> Result<&Server> {
        self.server.as_ref().context("rutter is stopped just now")
    }

    fn client(&self) -> Result<Http> {
        Ok(self.server()?.client().token(&self.token))
    }

    fn member(&self, name: &str) -> Result<&Member> {
        self.members.iter().find(|m| m.name == name).with_context(|| format!("no {name}"))
    }

    fn member_mut(&mut self, name: &str) -> Result<&mut Member> {
        self.members.iter_mut().find(|m| m.name == name).with_context(|| format!("no {name}"))
    }

    fn other(&self, name: &str) -> Result<&Member> {
        self.members.iter().find(|m| m.name != name).context("there are two")
    }

    fn patroni(&self, name: &str, method: &str, path: &str, body: &str) -> Result<Value> {
        self.member(name)?.patroni(method, path, body)
    }

    /// The holder of the leader's key; an error if it is not held.
    fn hold(&self) -> Result<Hold> {
        let rows = self.client()?.get_json("/v1/kv/service/orders/leader")?;
        let session = rows[0]["Session"].as_str().with_context(|| format!("not held: {rows}"))?;
        let name = STANDARD.decode(rows[0]["Value"].as_str().unwrap_or_default())?;
        let name = String::from_utf8(name)?;
        Ok(Hold { name, session: session.into(), lock_index: rows[0]["LockIndex"].as_u64() })
    }

    /// Waits until this member leads on this timeline, the other replicates from it, and both have their DNS names.
    /// Then writes on the leader and waits until the write is replicated.
    fn settles(&self, leader: &str, timeline: &str, statement: &str) -> Result<()> {
        let leads = self.member(leader)?;
        let follows = self.other(leader)?;
        awaits(&format!("{leader} to lead and to be followed"), || {
            let now = leads.sql("select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)")?;
            ensure!(now == timeline, "{leader} is on timeline {now}");
            let state = leads.sql("select state from pg_stat_replication")?;
            ensure!(state == "streaming", "replication: {state:?}");
            self.is_named(LEADER, leader)?;
            self.is_named(FOLLOWER, follows.name)
        })?;
        leads.sql(statement)?;
        let written = leads.sql("select pg_current_wal_lsn()")?;
        awaits("the other to have what was written", || {
            let far = format!("select pg_last_wal_replay_lsn() >= '{written}'");
            ensure!(follows.sql(&far)? == "t", "not at {written}");
            Ok(())
        })
    }

    /// Requires that this name resolves to this member only.
    fn is_named(&self, name: &str, member: &str) -> Result<()> {
        let dug = self.server()?.dig(&format!("{name} SRV"))?;
        let ports: Vec<_> = dug.answer.iter().filter_map(|r| r.split(' ').nth(6)).collect();
        let expected = self.member(member)?.port.to_string();
        ensure!(ports == [&expected], "{name}: {dug:?}, but {member} is at {expected}");
        Ok(())
    }

    fn output(&self) -> String {
        let servers = self.server.iter().map(|s| format!("rutter output:\n{}", s.process.output()));
        servers.chain(self.members.iter().map(Member::output)).collect()
    }
}

/// The client for a port of this machine. It prints results unaligned.
fn psql(port: u16) -> Command {
    let mut psql = Command::new("psql");
    psql.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-U", "postgres", "-XAtq"]);
    psql.envs([("PGPASSWORD", "change-me"), ("PGCONNECT_TIMEOUT", "5")]);
    psql
}

/// The result of one SQL statement.
fn sql(port: u16, statement: &str) -> Result<String> {
    let mut psql = psql(port);
    psql.args(["-c", statement]);

    Ok(printed(psql)?.trim().to_owned())
}

/// One PostgreSQL server managed by Patroni.
struct Member {
    name: &'static str,
    /// PostgreSQL's port.
    port: u16,
    /// The port of Patroni's HTTP API.
    api: SocketAddr,
    data: PathBuf,
    launch: Launch,
    process: Option<Process>,
}

impl Member {
    fn start(&mut self) -> Result<()> {
        self.process = Some(self.launch.spawn()?);
        Ok(())
    }

    fn sql(&self, statement: &str) -> Result<String> {
        sql(self.port, statement)
    }

    /// Sends a request to Patroni, which must succeed. The body may be JSON or text.
    fn patroni(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let words = ["-X", method, "-u", "patroni:change-me", "-d", body];
        let (text, status) = curl(self.api, path, &words[..if body.is_empty() { 4 } else { 6 }])?;
        ensure!(status == 200, "{} {method} {path}: {status} {text}", self.name);
        Ok(serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// The PostgreSQL process on this member's data, whatever its parent process is now.
    fn postmaster(&self) -> Option<Pid> {
        let file = std::fs::read_to_string(self.data.join("postmaster.pid")).ok()?;
        let pid: i32 = file.lines().next()?.trim().parse().ok()?;
        // The file survives a killed server, and its process id may have been reused.
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        line.contains(self.data.to_str()?).then(|| Pid::from_raw(pid))
    }

    /// Kills Patroni, then PostgreSQL, so that neither can release anything.
    fn kill(&mut self) -> Result<()> {
        let mut patroni = self.process.take().context("it runs")?;
        let postmaster = self.postmaster().context("it has a PostgreSQL")?;
        patroni.signal(Signal::SIGKILL)?;
        kill(postmaster, Signal::SIGKILL)?;
        patroni.wait_end(SOON).map(drop)
    }

    /// Ends Patroni by TERM, which stops PostgreSQL first.
    fn stop(&mut self) -> Result<()> {
        let patroni = self.process.as_mut().context("it runs")?;
        patroni.signal(Signal::SIGTERM)?;
        let status = patroni.wait_end(LONG)?;
        ensure!(status.success(), "{}: {status}", self.name);
        ensure!(self.postmaster().is_none(), "{}: PostgreSQL still runs", self.name);
        Ok(())
    }

    fn output(&self) -> String {
        let output = self.process.as_ref().map(Process::output).unwrap_or_default();
        format!("{} output:\n{output}", self.name)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // Patroni first: it would restart PostgreSQL.
        drop(self.process.take());
        if let Some(postmaster) = self.postmaster() {
            let _ = kill(postmaster, Signal::SIGQUIT);
            let _ = until_true("PostgreSQL's end", SOON, || self.postmaster().is_none());
        }
    }
}

/// The installed programs, for all members.
struct Host {
    packages: TempDir,
    postgresql: PathBuf,
    /// The user as whom root starts the members.
    user: Option<User>,
}

impl Host {
    /// The programs; the test is skipped if one is missing.
    fn find() -> Result<Host> {
        require(&["curl", "dig", "psql", "python3"]);
        let packages = blackbox::tools::installed("patroni");
        let Some(postgresql) = newest_postgresql() else {
            skip("no server of PostgreSQL in /usr/lib/postgresql");
        };
        let user = if geteuid().is_root() { User::from_name("postgres")? } else { None };
        if geteuid().is_root() && user.is_none() {
            skip("PostgreSQL does not run as root, and there is no user postgres");
        }
        Ok(Host { packages: readable(&packages)?, postgresql, user })
    }

    fn member(&self, name: &'static str, server: SocketAddr, token: &str) -> Result<Member> {
        let port = testkit::reserve_port();
        let api = SocketAddr::from(([127, 0, 0, 1], testkit::reserve_port()));
        let mut launch = Launch::bare(&["-B", "-m", "patroni", "patroni.yml"])
            .program(Path::new("python3"))
            .env("PATRONI_CONSUL_TOKEN", token)
            .env("PYTHONPATH", self.packages.path().join("patroni"));
        let own = launch.dir().to_path_buf();
        let data = own.join("data");
        let text = |path: &Path| path.to_str().map(str::to_owned).context("a path of text");
        let mut example =
            std::fs::read_to_string(workspace().join("examples/patroni/patroni.yml"))?;
        let of_manual = block_of_program("Patroni", 0)?;
        ensure!(example.contains(&of_manual), "the example lacks the settings of the manual");

        for (there, here) in [
            ("name: orders1", format!("name: {name}")),
            ("127.0.0.1:8500", server.to_string()),
            ("127.0.0.1:8008", api.to_string()),
            ("127.0.0.1:5432", format!("127.0.0.1:{port}")),
            ("/usr/lib/postgresql/15/bin", text(&self.postgresql)?),
            ("/var/lib/postgresql/orders1", text(&own)?),
            ("/run/postgresql", text(&own)?),
            // The longest tolerance of an unreachable server, and short steps.
            ("ttl: 30 ", "ttl: 60 ".to_owned()),
            ("loop_wait: 10", "loop_wait: 1".to_owned()),
            ("retry_timeout: 10 ", "retry_timeout: 29 ".to_owned()),
        ] {
            ensure!(example.contains(there), "the example no longer has {there:?}");
            example = example.replace(there, &here);
        }
        std::fs::write(own.join("patroni.yml"), example)?;
        if let Some(user) = &self.user {
            let uid = user.uid.to_string();
            let gid = user.gid.to_string();
            launch = launch.under(&[
                "setpriv".into(),
                format!("--reuid={uid}"),
                format!("--regid={gid}"),
                "--clear-groups".into(),
                // The program looks for python3 as this user, who may not have access to root's.
                "env".into(),
            ]);
            for path in [&own, &own.join("patroni.yml")] {
                chown(path, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
            }
        }
        Ok(Member { name, port, api, data, launch, process: None })
    }
}

/// The directory of the newest PostgreSQL's programs, as Debian installs them.
fn newest_postgresql() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let numbers = versions.filter_map(|v| v.file_name().to_str()?.parse::<u32>().ok());
    let programs = numbers.map(|n| (n, PathBuf::from(format!("/usr/lib/postgresql/{n}/bin"))));
    programs.filter(|(_, bin)| bin.join("initdb").is_file()).max().map(|(_, bin)| bin)
}

/// A copy of the packages that another user can read.
fn readable(packages: &Path) -> Result<TempDir> {
    let copy = TempDir::with_prefix("rutter-patroni-")?;
    std::fs::set_permissions(copy.path(), std::fs::Permissions::from_mode(0o755))?;
    let mut cp = Command::new("cp");
    cp.arg("-a").arg(packages).arg(copy.path());
    printed(cp)?;
    Ok(copy)
}
