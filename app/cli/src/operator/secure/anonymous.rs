//! Reads what the decision in `transition` depends on, and applies that decision to the anonymous token.

use super::transition::{self, POLICY, Situation, Transition};
use super::{PATH, STEP_LIMIT, cause, repeat};
use crate::output::{items, text};
use api::SecuringProgress;
use catalog::acl::Rules;
use client::{Client, Query};
use serde_json::{Value, json};

const DNS_TEMPLATE: &str = "builtin/dns";

/// Lets requests without a token keep their access to data after the last step. The client needs a management token.
pub(super) async fn keep_permissions(client: &Client) -> Result<(), String> {
    // The token is replicated to joined datacenters, which have default policies of their own. Every step is refused
    // while there are any, so repeating a finished step finds that out before the token changes.
    let finished_step = format!("{PATH}/step/open-acls");
    let query = Query::new().with_timeout(STEP_LIMIT);
    repeat(|| client.put(&finished_step, &query, "")).await.map_err(cause)?;

    match transition::decide(&situation(client).await?) {
        Transition::Unchanged => Ok(()),
        Transition::Grant { rules } => {
            create_policy(client, &rules).await?;
            link_policy(client).await
        }
        Transition::Conflict { denying_node } => Err(format!(
            "{denying_node} denies by default, but the leader does not. A policy that keeps programs without a token \
             working would also open {denying_node} to them. Give tokens to your programs and to DNS, and then add \
             -no-transition."
        )),
    }
}

/// Whether the anonymous token is known to have the policy of the transition.
pub(super) async fn is_in_transition(client: &Client) -> bool {
    read(client, &token_path(), consistent()).await.is_ok_and(|token| has_policy(&token))
}

fn has_policy(token: &Value) -> bool {
    items(&token["Policies"]).iter().any(|link| text(&link["Name"]).eq_ignore_ascii_case(POLICY))
}

fn token_path() -> String {
    format!("/v1/acl/token/{}", model::acl::ANONYMOUS)
}

fn consistent() -> Query {
    Query::new().with_flag("consistent", true)
}

async fn read(client: &Client, path: &str, query: Query) -> Result<Value, String> {
    repeat(|| client.get_json(path, &query)).await.map_err(cause)
}

async fn situation(client: &Client) -> Result<Situation, String> {
    let query = Query::new().with_timeout(STEP_LIMIT);
    let progress =
        repeat(|| client.get_typed::<SecuringProgress>(PATH, &query)).await.map_err(cause)?;
    let raft = read(client, "/v1/operator/raft/configuration", Query::new()).await?;
    let datacenters = read(client, "/v1/catalog/datacenters", Query::new()).await?;
    let token = read(client, &token_path(), consistent().with_flag("expanded", true)).await?;

    let leader = items(&raft["Servers"]).iter().find(|server| server["Leader"] == true);
    let leader = leader.ok_or("the cluster has no leader")?;

    let mut denying_nodes = Vec::new();
    for member in progress.body.members {
        if member.done.iter().any(|step| step == "deny-by-default") {
            denying_nodes.push(member.name);
        }
    }
    // The settings of a leader that has just left apply until its successor replaces them.
    if token["AgentACLDefaultPolicy"] != "allow" {
        denying_nodes.push(text(&token["ResolvedByAgent"]).to_owned());
    }

    Ok(Situation {
        denying_nodes,
        leader: text(&leader["Node"]).to_owned(),
        has_begun: has_policy(&token),
        anonymous_rules: rules_of(&token, text(&datacenters[0]))?,
    })
}

/// The rules that an expanded token has in a datacenter.
fn rules_of(token: &Value, datacenter: &str) -> Result<Vec<Rules>, String> {
    let mut all = Vec::new();
    for policy in items(&token["ExpandedPolicies"]) {
        let scope = items(&policy["Datacenters"]);
        if scope.is_empty() || scope.iter().any(|it| text(it).eq_ignore_ascii_case(datacenter)) {
            let rules = Rules::parse(text(&policy["Rules"])).map_err(|error| {
                format!("cannot read the policy {} of the anonymous token: {error}", policy["Name"])
            })?;
            all.push(rules);
        }
    }
    Ok(all)
}

/// Creates the policy, unless an interrupted run has left the same policy behind.
async fn create_policy(client: &Client, rules: &str) -> Result<(), String> {
    let path = format!("/v1/acl/policy/name/{POLICY}");
    let policy =
        json!({"Name": POLICY, "Description": "What programs did before ACLs", "Rules": rules});
    let stored = repeat(|| async {
        match client.find(&path, &consistent()).await? {
            Some(existing) => existing.json(),
            None => client.put("/v1/acl/policy", &Query::new(), policy.to_string()).await?.json(),
        }
    });
    let stored = stored.await.map_err(cause)?;

    // Other tokens may have that policy, so replacing its rules could grant something too.
    if text(&stored["Rules"]) != rules {
        return Err(format!(
            "A policy named {POLICY} exists with other rules, which requests without a token must not get. Rename or \
             delete it."
        ));
    }
    Ok(())
}

async fn link_policy(client: &Client) -> Result<(), String> {
    let path = token_path();
    let mut token = read(client, &path, consistent()).await?;

    // The template only allows reading, so it overrides no existing rule. It keeps DNS working after the transition.
    for (list, field, name) in
        [("Policies", "Name", POLICY), ("TemplatedPolicies", "TemplateName", DNS_TEMPLATE)]
    {
        let mut links = items(&token[list]).to_vec();
        links.retain(|link| link[field] != name);
        links.push(json!({field: name}));
        token[list] = links.into();
    }

    let none = Query::new();
    repeat(|| client.put(&path, &none, token.to_string())).await.map(drop).map_err(cause)
}
