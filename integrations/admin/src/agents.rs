//! `/v1/rutter/agents` and `/v1/rutter/shut-out/`: what servers allow client agents, and which of them they refuse.

use api::{AffectedAgent, AgentRulesChange};
use catalog::acl::Change;
use catalog::acl::machines::room_for_exclusion;
use catalog::{Command, NodeKey, View};
use consul_api::members;
use model::acl::{AgentRules, Exclusion, Kind, Object};
use model::{Folded, Tenant};
use rutter_core::{Consistency, Finding, FindingKind, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

const TENANT: Tenant = Tenant::DEFAULT;

/// `GET agents`: the rules, and the agents that depend on them.
pub async fn rules(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    let view = call.here().reader.current(Consistency::Default).await?;

    let affected = without_tokens(&call, &view).await;
    Ok(Answer::json(&shape(&view, needs_tokens(&view), &affected)))
}

/// `PUT agents`. Nothing is written with `?dry-run`, or without `?force` if agents would be affected.
pub async fn set_rules(mut call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;
    let requested: AgentRulesChange = serde_json::from_slice(&call.body().await?)
        .map_err(|it| Problem::Decode(it.to_string()))?;
    if requested.trust == Some(true) {
        return Err(Problem::bad(
            "servers always check the tokens of agents, so nothing was changed; give the agents the tokens that they need",
        ));
    }

    let view = call.here().reader.current(Consistency::Default).await?;
    let old = needs_tokens(&view);
    let new = requested.require_tokens.unwrap_or(old);
    let affected = if new { without_tokens(&call, &view).await } else { Vec::new() };

    let is_applied = !flag(&call, "dry-run")? && (affected.is_empty() || flag(&call, "force")?);
    // A server of 0.3 may trust its agents until the stored rules say otherwise.
    if is_applied && (new != old || requested.trust.is_some()) {
        let rules = AgentRules { need_tokens: new };
        write(&call, vec![view.acl(TENANT).put(Object::AgentRules(rules))]).await?;
    }

    let mut shape = shape(&view, if is_applied { new } else { old }, &affected);
    shape.applied = Some(is_applied);
    Ok(Answer::json(&shape))
}

/// `PUT shut-out/:node`.
pub async fn shut_out(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;
    let node = call.required_name("node")?;
    let view = call.here().reader.current(Consistency::Default).await?;
    let objects = view.acl(TENANT);
    if members::servers(&call.context)
        .iter()
        .any(|it| it.name.as_ref().is_some_and(|name| Folded::same(name, &node)))
    {
        return Err(Problem::Bad(format!(
            "{node} is a server, which has all secrets, so nothing was changed. Remove it with `rutter nodes \
             remove`, and replace the root, the gossip key and the tokens"
        )));
    }
    let is_member =
        members::of_datacenter(&call.context).iter().any(|it| Folded::same(&it.name, &node));
    let authority = call.evaluate(view.clone(), |view| Ok(view.authority()?.cloned())).await?;
    let is_datacenter = authority.is_some_and(|row| {
        row.peers.iter().any(|peer| Folded::same(&peer.exclusion_name(), &node))
    });
    let primary = &call.context.identity.primary_datacenter;
    if is_datacenter && !primary.eq_ignore_ascii_case(call.context.datacenters.own()) {
        return Err(Problem::Bad(format!(
            "only the primary shuts out a datacenter, so nothing was changed; run this command on a node of {primary}"
        )));
    }

    let is_known = is_member
        || is_datacenter
        || view.node_row(&NodeKey::new(TENANT, &node.as_str().into()))?.is_some()
        || objects.enrolment(&node).is_some()
        || objects.exclusion(&node).is_some();
    if !is_known && !flag(&call, "force")? {
        return Err(Problem::Absent(format!(
            "no node is named {node:?}, so nothing was changed; -force shuts the name out nevertheless"
        )));
    }

    let room = room_for_exclusion(objects)
        .map_err(|error| Problem::Invalid(format!("{error}; nothing was changed")))?;
    let mut changes =
        Vec::from_iter(room.filter(|key| *key != Kind::Exclusion.key(&node)).map(Change::Remove));

    let barred = objects.exclusion(&node).map(|it| it.barred.clone()).unwrap_or_default();
    let exclusion = Exclusion { node: node.into(), lifted: None, barred };
    changes.push(objects.put(Object::Exclusion(exclusion)));
    write(&call, changes).await?;
    Ok(Answer::json(&true))
}

/// `DELETE shut-out/:node`: the name is free for any machine, and its former certificates stay invalid.
pub async fn admit(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_write(), "acl:write", "")?;
    let node = call.required_name("node")?;
    let view = call.here().reader.current(Consistency::Default).await?;
    let objects = view.acl(TENANT);
    let known = objects
        .exclusion(&node)
        .ok_or_else(|| Problem::Absent(format!("{node:?} is not shut out")))?;
    if known.lifted.is_none() {
        let lifted = Exclusion { lifted: Some(call.here().reader.now()), ..known.clone() };
        let freed = objects.enrolment(&node).map(|_| Change::Remove(Kind::Enrolment.key(&node)));
        write(
            &call,
            freed.into_iter().chain([Change::Update(Object::Exclusion(lifted))]).collect(),
        )
        .await?;
    }
    Ok(Answer::json(&true))
}

fn needs_tokens(view: &View) -> bool {
    view.acl(TENANT).agent_rules().is_some_and(|rules| rules.need_tokens)
}

/// The agents that would lose something if tokens became required, and the nodes of which that is not known.
async fn without_tokens(call: &Call, view: &View) -> Vec<Finding> {
    if needs_tokens(view) || view.acl_settings().is_none() {
        return Vec::new();
    }
    let Some(membership) = call.membership() else { return Vec::new() };

    let mut found = membership.findings(call.credential()).await;
    found.retain(|it| {
        use FindingKind::{AgentWithoutToken, Rejected, Unreachable};
        matches!(it.kind, AgentWithoutToken | Unreachable | Rejected)
    });

    let members = membership.members();
    found.retain(|it| {
        !members
            .iter()
            .any(|member| member.status == MemberStatus::Left && member.name == it.subject.node)
    });
    let failed = members.iter().filter(|member| member.status == MemberStatus::Failed);
    found.extend(failed.map(|it| {
        FindingKind::Unreachable
            .about(&it.name, format!("{} has failed, so what it needs is not known", it.name))
    }));
    rutter_core::sort_worst_first(&mut found);
    found.dedup();
    found
}

fn shape(view: &View, require_tokens: bool, affected: &[Finding]) -> api::AgentRules {
    let affected = affected.iter().map(|it| AffectedAgent {
        node: it.subject.node.clone(),
        kind: it.kind.word().to_owned(),
        text: it.detail.clone(),
    });

    api::AgentRules {
        acls: view.acl_settings().is_some(),
        trust: false,
        require_tokens,
        shut_out: view.acl(TENANT).shut_out().map(str::to_owned).collect(),
        affected: affected.collect(),
        applied: None,
    }
}

pub(super) fn flag(call: &Call, name: &str) -> Result<bool, Problem> {
    let value =
        call.query.given(name).map_or(Ok(call.query.has(name)), gocompat::number::parse_bool);
    value.map_err(|error| Problem::Bad(format!("Invalid {name}: {error}")))
}

async fn write(call: &Call, changes: Vec<Change>) -> Result<(), Problem> {
    let commands = changes.into_iter().map(|change| Command::Acl(change.into())).collect();
    match call.write(call.here(), &call.authorizer(), commands, "").await? {
        true => Ok(()),
        false => Err(Problem::invalid("another request has changed the same; try again")),
    }
}
