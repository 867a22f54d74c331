//! `/v1/operator/autopilot/`: its configuration, and the health of the servers of the log.
//!
//! Source: Consul, "Operator HTTP API"; story 33.

use super::json::{FieldPath, members as fields, nanos};
use super::members;
use super::operator::{must_read, must_write, servers};
use catalog::{AUTOPILOT_CREATED, Command};
use gocompat::json::Json;
use gocompat::{duration, number};
use http::StatusCode;
use jiff::Timestamp;
use model::{Autopilot, Index};
use rutter_core::{Consistency, Member, MemberStatus, ServerHealth};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Map, Value, json};

/// The longest tag of the configuration, in bytes.
const MAX_TAG: usize = 512;

/// The configuration in effect, and the index of its last change.
async fn in_effect(call: &Call, is_stale: bool) -> Result<(Autopilot, Index), Problem> {
    if let Some(membership) = call.membership() {
        return Ok(membership.autopilot(call.credential(), is_stale).await?);
    }
    let view = call.here().reader.view();
    let stored = view.autopilot().map(|row| (row.claim.clone(), row.modified));
    Ok(stored.unwrap_or((Autopilot::default(), AUTOPILOT_CREATED)))
}

/// `GET configuration`.
pub async fn configuration(call: Call) -> Result<Answer, Problem> {
    must_read(&call)?;
    let (it, modified) = in_effect(&call, call.query.has("stale")).await?;
    Ok(Answer::json(&json!({
        "CleanupDeadServers": it.cleanup_dead_servers,
        "LastContactThreshold": duration::format(it.last_contact_threshold.0),
        "MaxTrailingLogs": it.max_trailing_logs,
        "MinQuorum": it.min_quorum,
        "ServerStabilizationTime": duration::format(it.server_stabilization_time.0),
        "RedundancyZoneTag": it.redundancy_zone_tag.as_str(),
        "DisableUpgradeMigration": it.disable_upgrade_migration,
        "UpgradeVersionTag": it.upgrade_version_tag.as_str(),
        "CreateIndex": AUTOPILOT_CREATED.0,
        "ModifyIndex": modified.0,
    })))
}

/// `PUT configuration`: replaces it. A field that the body lacks gets its default.
pub async fn configure(mut call: Call) -> Result<Answer, Problem> {
    let wrong = |why: String| Problem::Bad(format!("Error parsing autopilot config: {why}"));
    let it = match call.json().await.and_then(|body| read(&body)) {
        Err(Problem::Decode(why)) => return Err(wrong(why)),
        other => other?,
    };
    if it.last_contact_threshold.0 < 0 || it.server_stabilization_time.0 < 0 {
        return Err(wrong("a duration must not be negative".to_owned()));
    }
    if it.redundancy_zone_tag.len().max(it.upgrade_version_tag.len()) > MAX_TAG {
        return Err(wrong(format!("a tag has at most {MAX_TAG} bytes")));
    }
    let bad = |error| Problem::Bad(format!("Error parsing cas value: {error}"));
    let unchanged = call.query.first("cas").map(number::parse_uint).transpose().map_err(bad)?;
    must_write(&call)?;
    let command = Command::PutAutopilot(Box::new(it), unchanged.map(Index));
    Ok(Answer::json(&call.write(call.here(), &call.authorizer(), vec![command], "").await?))
}

fn read(body: &Json) -> Result<Autopilot, Problem> {
    let path = FieldPath::root("AutopilotConfiguration");
    let mut it = Autopilot::default();
    fields(body, "api.AutopilotConfiguration", true, &mut |key, value| {
        match key {
            "cleanupdeadservers" => {
                path.boolean("CleanupDeadServers", value, &mut it.cleanup_dead_servers)?;
            }
            "disableupgrademigration" => {
                path.boolean("DisableUpgradeMigration", value, &mut it.disable_upgrade_migration)?;
            }
            "lastcontactthreshold" => nanos(value, &mut it.last_contact_threshold)?,
            "serverstabilizationtime" => nanos(value, &mut it.server_stabilization_time)?,
            "maxtrailinglogs" => {
                path.unsigned("MaxTrailingLogs", value, &mut it.max_trailing_logs)?
            }
            "minquorum" => path.unsigned("MinQuorum", value, &mut it.min_quorum)?,
            "redundancyzonetag" => {
                path.text("RedundancyZoneTag", value, &mut it.redundancy_zone_tag)?
            }
            "upgradeversiontag" => {
                path.text("UpgradeVersionTag", value, &mut it.upgrade_version_tag)?
            }
            "createindex" | "modifyindex" => {}
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(it)
}

/// A server with all that is known about it.
pub struct Server {
    /// What it reports.
    pub known: ServerHealth,
    /// What gossip knows of it.
    pub member: Option<Member>,
    /// How many of the leader's entries it lacks.
    pub behind: u64,
    /// Whether it is alive and keeps up with the leader.
    pub is_healthy: bool,
}

impl Server {
    fn name(&self) -> &str {
        self.known.server.name.as_deref().unwrap_or_default()
    }

    /// The common members of `health` and `state`.
    fn shape(&self, call: &Call) -> Value {
        let ServerHealth { server, last_contact, last_index, last_term, stable_since, .. } =
            &self.known;
        let build = self.member.as_ref().and_then(|member| member.tags.get("build"));
        let version = build.and_then(|build| build.split(':').next()).unwrap_or_default();
        let contact =
            last_contact.map_or(-1, |time| time.as_nanos().try_into().unwrap_or(i64::MAX));
        let since = stable_since.and_then(|since| Timestamp::try_from(since).ok());
        json!({
            "ID": server.id,
            "Name": self.name(),
            "Address": server.address,
            "Version": version,
            "LastContact": duration::format(contact),
            "LastTerm": last_term,
            "LastIndex": last_index,
            "Healthy": self.is_healthy,
            "StableSince": since.unwrap_or(call.since).to_string(),
        })
    }

    /// Its part in the log.
    pub fn role(&self) -> &'static str {
        match &self.known.server {
            server if server.is_leader => "leader",
            server if server.has_vote => "voter",
            _ => "non-voter",
        }
    }

    /// Its status as a member.
    pub fn serf_status(&self) -> &'static str {
        match self.member.as_ref().map(|member| member.status) {
            Some(MemberStatus::Alive) => "alive",
            Some(MemberStatus::Leaving) => "leaving",
            Some(MemberStatus::Left) => "left",
            Some(MemberStatus::Failed) => "failed",
            None => "none",
        }
    }
}

/// The servers with their health. An error if there is no leader.
pub async fn examine(call: &Call) -> Result<Vec<Server>, Problem> {
    must_read(call)?;
    call.here().reader.current(Consistency::Default).await?;
    let all = servers(call).await?;
    let (limits, _) = in_effect(call, true).await?;
    let members = call.remote.as_ref().map_or_else(
        || members::of_datacenter(&call.context),
        |remote| remote.membership.members(),
    );

    Ok(judge(all, &members, &limits))
}

/// Decides which of the servers are healthy, by what they and gossip report.
pub fn judge(all: Vec<ServerHealth>, members: &[Member], limits: &Autopilot) -> Vec<Server> {
    let leader = all.iter().find(|one| one.server.is_leader);
    let (index, term) = leader.map_or((0, 0), |leader| (leader.last_index, leader.last_term));

    let health = |known: ServerHealth| {
        let name = known.server.name.as_deref();
        let member = members.iter().find(|member| Some(&*member.name) == name).cloned();
        let behind = index.saturating_sub(known.last_index);
        let is_healthy = member.as_ref().is_some_and(|one| one.status == MemberStatus::Alive)
            && known.last_term == term
            && limits.keeps_up(known.last_contact, behind);
        Server { known, member, behind, is_healthy }
    };
    all.into_iter().map(health).collect()
}

/// How many servers may fail before the others are no majority.
pub fn tolerance(servers: &[Server]) -> usize {
    let voters = servers.iter().filter(|one| one.known.server.has_vote);
    let healthy = voters.clone().filter(|one| one.is_healthy).count();
    healthy.saturating_sub(voters.count() / 2 + 1)
}

fn with(mut server: Value, more: &[(&str, Value)]) -> Value {
    for (name, value) in more {
        server[*name] = value.clone();
    }
    server
}

/// `GET health`: the status is 429 if a server is not healthy.
pub async fn health(call: Call) -> Result<Answer, Problem> {
    let servers = examine(&call).await?;
    let is_healthy = servers.iter().all(|one| one.is_healthy);
    let shown = servers.iter().map(|one| {
        let more = [
            ("SerfStatus", one.serf_status().into()),
            ("Leader", one.known.server.is_leader.into()),
            ("Voter", one.known.server.has_vote.into()),
        ];
        with(one.shape(&call), &more)
    });
    let answer = Answer::json(&json!({
        "Healthy": is_healthy,
        "FailureTolerance": tolerance(&servers),
        "Servers": shown.collect::<Vec<_>>(),
    }));
    let status = if is_healthy { StatusCode::OK } else { StatusCode::TOO_MANY_REQUESTS };
    Ok(Answer { status, ..answer })
}

/// `GET state`.
pub async fn state(call: Call) -> Result<Answer, Problem> {
    let servers = examine(&call).await?;
    let id = |one: &Server| one.known.server.id.clone();
    let shown = servers.iter().map(|one| {
        let more = [
            ("NodeStatus", one.serf_status().into()),
            ("ReadReplica", false.into()),
            ("Status", one.role().into()),
            ("Meta", json!({})),
            ("NodeType", "voter".into()),
        ];
        (id(one), with(one.shape(&call), &more))
    });
    let leader = servers.iter().find(|one| one.known.server.is_leader).map(id);
    let voters = servers.iter().filter(|one| one.known.server.has_vote).map(id);
    Ok(Answer::json(&json!({
        "Healthy": servers.iter().all(|one| one.is_healthy),
        "FailureTolerance": tolerance(&servers),
        "OptimisticFailureTolerance": tolerance(&servers),
        "Servers": shown.collect::<Map<_, _>>(),
        "Leader": leader.unwrap_or_default(),
        "Voters": voters.collect::<Vec<_>>(),
    })))
}
