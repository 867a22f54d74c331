//! `/v1/operator/keyring`: lists and changes the gossip keys of all members.
//!
//! Consul has a second pool of the servers, the WAN pool, and its clients expect both. Here a server has one keyring,
//! which is shown for each, and all datacenters have the same keys.
//!
//! Source: Consul, "Keyring Operator HTTP API"; story 33.

use super::error::format_errors;
use super::json::{FieldPath, members as fields};
use super::members::{is_server, of_datacenter};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gocompat::json::Json;
use gocompat::number;
use http::Method;
use model::Text;
use rutter_core::{KeyAction, KeyReport, Member, MemberError, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most members that an error names; the others are counted.
const NAMED_MAX: usize = 20;

/// How far a request has come, which an error must tell the operator.
#[derive(Clone, Copy)]
enum Stage {
    Listing,
    /// No datacenter has made the change yet.
    Unchanged,
    /// The caller's datacenter has made the change.
    PartlyChanged,
}

/// All methods.
pub async fn keyring(mut call: Call) -> Result<Answer, Problem> {
    let action = match call.request.head.method {
        Method::POST => Some(KeyAction::Install),
        Method::PUT => Some(KeyAction::Use),
        Method::DELETE => Some(KeyAction::Remove),
        _ => None,
    };
    let lists = action.is_none();
    let key = if lists { Text::default() } else { read_key(&call.json().await?)? };
    check_relay(&call)?;
    let is_local_only = is_local_only(&call, lists)?;
    let authorizer = call.authorizer();
    match lists {
        true => Problem::unless(authorizer.keyring_read(), "keyring:read", "")?,
        false => Problem::unless(authorizer.keyring_write(), "keyring:write", "")?,
    }
    let dc = &call.context.identity.datacenter;
    let in_both = |why: &str| {
        let errors = [format!("WAN error: {why}"), format!("{dc} (LAN) error: {why}")];
        Problem::Invalid(format_errors(&errors))
    };
    let key = gocompat::base64::decode(&key).map_err(|error| in_both(&error.to_string()))?;
    if !call.context.identity.encrypted
        && !call.context.pool.as_ref().is_some_and(|pool| pool.stats().has_key)
    {
        return Err(not_encrypted(&call, lists));
    }
    let Some(pool) = &call.context.pool else {
        return Err(in_both("this server runs without gossip, because its port is in use"));
    };
    let here = |action: Option<KeyAction>| {
        let report = pool.keys(action.map(|action| (action, key.as_slice())));
        report.ok_or_else(|| in_both("key size must be 16, 24 or 32 bytes"))
    };
    let own = here(action)?;
    let remotes =
        if is_local_only { Default::default() } else { call.context.datacenters.remotes() };
    let mut reports = of_remote_datacenters(&call, &remotes, None, "nothing was changed").await?;
    if let Some(action) = action {
        // Each datacenter checks its own members again, but by then another may have made the change.
        if !remotes.is_empty() {
            reports.push((dc.clone(), here(None)?.await));
        }
        reports.iter().try_for_each(|(dc, report)| {
            check(&refusals(report, action, &key), dc, Stage::Unchanged)
        })?;
        check(&own.await, dc, Stage::Unchanged)?;
        of_remote_datacenters(
            &call,
            &remotes,
            Some((action, key.clone())),
            "others have made the change, so retry it",
        )
        .await?;
        return Ok(Answer::empty());
    }
    reports.insert(0, (dc.clone(), own.await));
    check(&reports[0].1, dc, Stage::Listing)?;
    let all = KeyReport {
        members: reports.iter().flat_map(|(_, it)| it.members.clone()).collect(),
        is_sent: false,
    };
    let wan = (!is_local_only).then(|| shape(&call, dc, &all, true));
    let lans = reports.iter().map(|(dc, report)| shape(&call, dc, report, false));
    Ok(Answer::json(&wan.into_iter().chain(lans).collect::<Value>()))
}

/// Lists or changes the keys in the other datacenters, which must all succeed. `outcome` is what holds otherwise.
async fn of_remote_datacenters(
    call: &Call,
    remotes: &[std::sync::Arc<rutter_core::RemoteDatacenter>],
    change: Option<(KeyAction, Vec<u8>)>,
    outcome: &str,
) -> Result<Vec<(String, KeyReport)>, Problem> {
    let stage = if change.is_some() { Stage::PartlyChanged } else { Stage::Listing };

    let mut reports = Vec::new();
    for remote in remotes {
        let failed = |error| {
            Problem::Invalid(format_errors(&[format!(
                "{} (LAN) error: {error}; {outcome}",
                remote.name
            )]))
        };
        let report = remote.gossip.keys(call.credential(), change.clone()).await.map_err(failed)?;
        check(&report, &remote.name, stage)?;
        reports.push((remote.name.clone(), report));
    }
    Ok(reports)
}

/// A list in which the members have failed that would refuse a change.
fn refusals(listed: &KeyReport, action: KeyAction, key: &[u8]) -> KeyReport {
    let judge = |keys: Vec<Vec<u8>>| match action {
        KeyAction::Use if !keys.iter().any(|it| it == key) => {
            Err(MemberError("Requested key is not in the keyring; install it first".to_owned()))
        }
        KeyAction::Remove if keys.first().is_some_and(|it| it == key) => Err(MemberError(
            "Removing the primary key is not allowed; use another one first".to_owned(),
        )),
        _ => Ok(keys),
    };
    let members =
        listed.members.iter().map(|(member, keys)| (member.clone(), keys.clone().and_then(judge)));
    KeyReport { members: members.collect(), is_sent: false }
}

/// Consul's error, which has this node for each pool.
fn not_encrypted(call: &Call, lists: bool) -> Problem {
    let node = &call.context.identity.node_name;
    let dc = &call.context.identity.datacenter;
    let why = match lists {
        true => "Keyring is empty (encryption not enabled)",
        false => "No keyring to modify (encryption not enabled)",
    };
    let failed = "1/1 nodes reported failure";
    Problem::Invalid(format_errors(&[
        format!("WAN error: {failed}"),
        format!("{node}.{dc}: {why}"),
        format!("{dc} (LAN) error: {failed}"),
        format!("{node}: {why}"),
    ]))
}

/// An error with the members that have failed, if there are any.
fn check(report: &KeyReport, dc: &str, stage: Stage) -> Result<(), Problem> {
    let failed = report.members.iter().filter_map(|(member, keys)| {
        keys.as_ref().err().map(|why| format!("{}: {why}", member.name))
    });
    let failed: Vec<String> = failed.collect();
    if failed.is_empty() {
        return Ok(());
    }

    let outcome = match stage {
        Stage::Listing => "",
        _ if report.is_sent => "; the others have made the change, retry it for these",
        Stage::Unchanged => "; nothing was changed",
        Stage::PartlyChanged => {
            "; another datacenter has made the change, so retry it for this one"
        }
    };

    let count = failed.len();
    let all = report.members.len();
    let first = format!("{dc} (LAN) error: {count}/{all} nodes reported failure{outcome}");
    let errors: Vec<String> =
        [first].into_iter().chain(failed.into_iter().take(NAMED_MAX)).collect();
    Err(Problem::Invalid(format_errors(&errors)))
}

/// How many members of a pool have each key.
fn shape(call: &Call, dc: &str, report: &KeyReport, is_wan: bool) -> Value {
    let is_in_pool = |member: &Member| !is_wan || is_server(member);
    let members = report.members.iter().filter(|(member, _)| is_in_pool(member));
    let keyrings: Vec<_> = members.filter_map(|(_, keys)| keys.as_ref().ok()).collect();
    let counted = |of_each: usize| {
        let mut counts = BTreeMap::<String, usize>::new();
        for key in keyrings.iter().flat_map(|keys| keys.iter().take(of_each)) {
            *counts.entry(STANDARD.encode(key)).or_default() += 1;
        }
        counts
    };
    let mut shape = json!({
        "WAN": is_wan,
        "Datacenter": dc,
        "Segment": "",
        "Keys": counted(usize::MAX),
        "PrimaryKeys": counted(1),
        "NumNodes": keyrings.len(),
    });
    if dc == call.context.identity.datacenter {
        for member in of_datacenter(&call.context) {
            if member.status == MemberStatus::Failed && is_in_pool(&member) {
                shape["Messages"][member.name] = "has failed; its keys are not known".into();
            }
        }
    }
    shape
}

fn read_key(body: &Json) -> Result<Text, Problem> {
    let path = FieldPath::root("keyringArgs");
    let mut key = Text::default();
    fields(body, "agent.keyringArgs", true, &mut |name, value| {
        match name {
            "key" => path.text("Key", value, &mut key)?,
            "token" => path.text("Token", value, &mut Text::default())?,
            "relayfactor" => path.number("RelayFactor", value, &mut 0)?,
            "localonly" => path.boolean("LocalOnly", value, &mut false)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(key)
}

fn check_relay(call: &Call) -> Result<(), Problem> {
    let Some(text) = call.query.given("relay-factor") else { return Ok(()) };
    let factor = number::parse_int(text)
        .map_err(|error| Problem::Bad(format!("Error parsing relay factor: {error}")))?;
    match (0..=5).contains(&factor) {
        true => Ok(()),
        false => Err(Problem::bad("Invalid relay-factor: Relay factor must be in range: [0, 5]")),
    }
}

fn is_local_only(call: &Call, lists: bool) -> Result<bool, Problem> {
    let Some(text) = call.query.given("local-only") else { return Ok(false) };
    let local = number::parse_bool(text)
        .map_err(|error| Problem::Bad(format!("Error parsing local-only: {error}")))?;
    match local && !lists {
        true => Err(Problem::bad(
            "Invalid use of local-only: local-only can only be set for list requests",
        )),
        false => Ok(local),
    }
}
