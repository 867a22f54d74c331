//! Alias checks, which take their status from the checks of another instance or of a node. Pure.
//!
//! | target | evaluates | evaluated again |
//! |---|---|---|
//! | an instance of this agent | its checks and those of this node, from the agent's state | when the instance or one of its checks changes, and every minute |
//! | another node, or an instance on it | its checks and those of its node, from the catalog | when a row of that node changes, and every minute |
//!
//! For a target on this agent, the node's checks are included but do not trigger an evaluation
//! (recorded Consul behaviour). If an alias is among the checks that it evaluates, it is included,
//! too, and so stays critical once it is. Its output is then constant.
//!
//! Source: Consul, "Alias checks"; the responses recorded in `testing/fixtures/consul/http/16-agent-checks.json`.

mod follow;

pub use follow::Aliases;

use crate::probe::{self, Observation};
use catalog::assessment::CheckRole;
use catalog::{IfCached, NodeKey, View};
use model::{Check, CheckDefinition, CheckId, InstanceId, NodeName, Status, Tenant};

/// The target of an alias check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The node's name in the catalog; empty for an instance of this agent.
    pub node: NodeName,
    /// The instance; empty for the node itself.
    pub instance: InstanceId,
}

/// Whether a definition is an alias check. If it also defines a check that can be run, it is not.
pub fn is_alias(definition: &CheckDefinition) -> bool {
    let named = !definition.alias_node.is_empty() || !definition.alias_service.is_empty();
    named && probe::find(definition).is_none()
}

impl Target {
    /// The target of a definition; `None` if it is not an alias check.
    pub fn of(definition: &CheckDefinition) -> Option<Target> {
        is_alias(definition).then(|| Target {
            node: definition.alias_node.as_str().into(),
            instance: definition.alias_service.as_str().into(),
        })
    }

    /// Whether the target is an instance of this agent.
    pub fn is_local(&self) -> bool {
        self.node.is_empty()
    }
}

/// One of the target's checks.
#[derive(Debug, Clone, Copy)]
pub struct TargetCheck<'c> {
    /// The check.
    pub check: &'c Check,
    /// Restored after a restart and not run since, so its real status is unknown.
    pub unproven: bool,
}

/// The result of an alias check, computed from the checks of its target; `None` while it is
/// unknown.
///
/// `found` is true if the target is known to exist, even without checks.
pub fn evaluate<'c>(
    alias: &CheckId,
    target: &Target,
    found: bool,
    checks: impl Iterator<Item = TargetCheck<'c>>,
) -> Option<Observation> {
    let mut result = observation(Status::Passing, "No checks found.".to_owned());
    let mut found = found;
    let mut unproven = false;
    for TargetCheck { check, unproven: unknown } in checks {
        found |= check.instance.fold() == target.instance.fold();
        match check.status {
            Status::Critical if unknown => unproven = true,
            Status::Critical => {
                result = failing(alias, check);
                break;
            }
            Status::Warning => result = failing(alias, check),
            _ if result.status == Status::Passing => {
                "All checks passing.".clone_into(&mut result.output)
            }
            _ => {}
        }
    }
    if !found {
        let text =
            format!("Service {} could not be found on node {}", target.instance, target.node);
        result = Observation::critical(text);
    }
    (!unproven || result.status == Status::Critical).then_some(result)
}

/// The result of an alias check on the node `here`, computed from the catalog.
pub fn evaluate_in_catalog(
    view: &View,
    here: &NodeName,
    alias: &CheckId,
    target: &Target,
) -> IfCached<Option<Observation>> {
    let node = NodeKey::new(Tenant::DEFAULT, &target.node);
    let instance = node.instance(&target.instance);
    let row = view.instance(&instance)?;
    let dependence = row.map(|row| view.node_dependence(Tenant::DEFAULT, row));
    // As for a target on this agent, flap damping is not passed on: it does not know what the alias's service can spare.
    let own =
        view.instance_checks(&instance).filter(|check| CheckRole::of(check) != CheckRole::Flapping);
    let of_node = if target.instance.is_empty() { None } else { Some(view.node_checks(&node)) };
    let is_on_this_node = target.node.fold() == here.fold();
    // Other nodes may have a check with the same ID, which is not this alias.
    let alias = if is_on_this_node { alias.clone() } else { CheckId::default() };
    let checks = own
        .chain(
            of_node
                .into_iter()
                .flatten()
                .filter(|check| dependence.is_none_or(|it| it.includes(check))),
        )
        .map(|row| TargetCheck { check: &row.claim, unproven: false });
    Ok(evaluate(&alias, target, row.is_some(), checks))
}

fn failing(alias: &CheckId, check: &Check) -> Observation {
    // Its own output is omitted, because it would grow with every evaluation.
    let output = if check.id.fold() == alias.fold() { "" } else { check.output.as_str() };
    let text = format!("Aliased check {} failing: {output}", gocompat::quote(&check.name));
    observation(check.status.clone(), text)
}

fn observation(status: Status, output: String) -> Observation {
    Observation { status, output }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(id: &str, instance: &str, status: &str, output: &str) -> Check {
        Check {
            id: id.into(),
            name: id.to_uppercase().into(),
            instance: instance.into(),
            status: Status::parse(status),
            output: output.into(),
            ..Check::default()
        }
    }

    /// Evaluates the alias `me` of the instance `target` on this node for checks given as (id,
    /// instance, status). An ID that starts with `?` is that of an unproven check.
    #[track_caller]
    fn check_result(
        target: &str,
        found: bool,
        checks: &[(&str, &str, &str)],
        expected: Option<(&str, &str)>,
    ) {
        let target = Target { node: "".into(), instance: target.into() };
        let rows: Vec<Check> =
            checks.iter().map(|(id, instance, status)| check(id, instance, status, "o")).collect();
        let checks = rows.iter().map(|check| {
            let unproven = check.id.as_str().starts_with('?');
            TargetCheck { check, unproven }
        });
        let result = evaluate(&"me".into(), &target, found, checks);
        let result = result.map(|result| (result.status.to_string(), result.output));
        let expected = expected.map(|(status, text)| (status.to_owned(), text.to_owned()));
        assert_eq!(result, expected);
    }

    #[test]
    fn the_worst_check_of_the_instance_and_the_node_is_the_result() {
        let passing = Some(("passing", "All checks passing."));
        let warns = "Aliased check \"B\" failing: o";
        let fails = "Aliased check \"N\" failing: o";
        check_result("web", true, &[], Some(("passing", "No checks found.")));
        check_result("web", true, &[("a", "web", "passing")], passing);
        check_result("web", false, &[("a", "WEB", "odd"), ("n", "", "passing")], passing);
        let mut rows = vec![("b", "web", "warning"), ("c", "web", "passing")];
        check_result("web", true, &rows, Some(("warning", warns)));
        rows.push(("n", "", "critical"));
        rows.push(("o", "", "warning"));
        check_result("web", true, &rows, Some(("critical", fails)));
    }

    #[test]
    fn a_missing_target_is_critical_whatever_its_node_says() {
        let text = "Service web could not be found on node ";
        check_result("web", false, &[], Some(("critical", text)));
        check_result("web", false, &[("n", "", "passing")], Some(("critical", text)));
    }

    #[test]
    fn an_alias_among_its_own_targets_does_not_quote_itself() {
        let fails = Some(("critical", "Aliased check \"ME\" failing: "));
        check_result("web", true, &[("me", "", "critical")], fails);
    }

    #[test]
    fn until_checks_have_run_after_a_restart_only_a_proven_failure_counts() {
        let restored = ("?a", "web", "critical");
        check_result("web", true, &[restored, ("n", "", "passing")], None);
        check_result("web", true, &[restored, ("n", "", "warning")], None);
        let fails = Some(("critical", "Aliased check \"N\" failing: o"));
        check_result("web", true, &[restored, ("n", "", "critical")], fails);
    }

    #[test]
    fn a_definition_with_a_target_and_nothing_to_run_is_an_alias() {
        let alias = |node: &str, service: &str| CheckDefinition {
            alias_node: node.into(),
            alias_service: service.into(),
            interval: model::Nanos::seconds(10),
            ..CheckDefinition::default()
        };
        let target = |definition: &CheckDefinition| {
            Target::of(definition)
                .map(|t| (t.node.to_string(), t.instance.to_string(), t.is_local()))
        };
        assert_eq!(target(&alias("", "")), None);
        assert_eq!(target(&alias("", "web")), Some((String::new(), "web".to_owned(), true)));
        assert_eq!(target(&alias("n", "")), Some(("n".to_owned(), String::new(), false)));
        let tcp = CheckDefinition { tcp: "127.0.0.1:1".into(), ..alias("", "web") };
        assert_eq!(target(&tcp), None);
    }
}
