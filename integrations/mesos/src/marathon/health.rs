//! The results of a task's health checks.
//!
//! Marathon stores results by instance, and since 1.8 an instance outlives its task. So a replacement is listed with the
//! results of the task that it replaces, until each check has run again. Only their times tell them apart.
//!
//! A list has one entry for each check that has run, in the order of the definition. A resident task also has entries for
//! the checks of its earlier versions. So a position identifies a check only if the list is as long as the definition's.
//!
//! Source: Marathon, `HealthCheckActor`, `MarathonHealthCheckManager.statuses`.

use super::types::{self, HealthResult, sortable_time, text};
use model::Text;

/// The result of a health check.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Health {
    /// Whether it succeeded; `None` if the task has no result of its own yet.
    pub is_alive: Option<bool>,
    /// Why it did not.
    pub cause: Text,
}

/// The listed results of a task, in which an inherited result counts as none.
pub fn own_results(task: &types::Task) -> Vec<Health> {
    let results = task.health_check_results.iter().flatten();

    results
        .map(|result| match result {
            Some(result) if !is_inherited(result, task) => Health {
                // Marathon ignores failures in the grace period. Such an entry has neither a success nor a failure.
                is_alive: (result.alive || checked_at(result).is_some()).then_some(result.alive),
                cause: text(&result.last_failure_cause),
            },
            _ => Health::default(),
        })
        .collect()
}

/// Whether a task is listed with a result of its predecessor.
pub fn has_inherited(task: &types::Task) -> bool {
    task.health_check_results.iter().flatten().flatten().any(|result| is_inherited(result, task))
}

fn is_inherited(result: &HealthResult, task: &types::Task) -> bool {
    // The first task of an instance has no predecessor, even if the clock of a new leader is behind.
    if task.id.ends_with("._app.1") {
        return false;
    }
    let Some(checked_at) = checked_at(result) else { return false };

    match &task.started_at {
        // A start that is no time would make every result look inherited for ever.
        Some(started_at) if !started_at.starts_with(|first: char| first.is_ascii_digit()) => false,
        Some(started_at) => checked_at < sortable_time(started_at),
        None => task.staged_at.is_some(),
    }
}

fn checked_at(result: &HealthResult) -> Option<&str> {
    let times = result.last_success.iter().chain(&result.last_failure);
    times.map(|time| sortable_time(time)).max()
}

/// How many checks have a result.
pub fn count(results: &[Health]) -> usize {
    results.iter().filter(|result| result.is_alive.is_some()).count()
}

/// The results of a task with this number of checks, after a read has `listed` some.
///
/// A `known` result is kept while Marathon has none: it forgets the results of a task that is unreachable, and a new
/// leader begins without any.
pub fn merge(mut listed: Vec<Health>, known: &[Health], checks: usize) -> Vec<Health> {
    if listed.len() > checks {
        listed.retain(|result| result.is_alive.is_some());
    }
    if count(&listed) >= checks {
        return listed;
    }

    if listed.len() == checks && known.len() == checks {
        for (result, known) in listed.iter_mut().zip(known) {
            if result.is_alive.is_none() {
                result.clone_from(known);
            }
        }
        return listed;
    }

    // The positions say nothing here. Mixing the lists could count one success twice, or hide a failure.
    let has_failure = listed.iter().any(|result| result.is_alive == Some(false));
    if has_failure || count(&listed) >= count(known) { listed } else { known.to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Parses `+` for a success, `-` for a failure and `?` for no result.
    fn results(signs: &str) -> Vec<Health> {
        let verdicts = signs.chars().map(|sign| (sign != '?').then_some(sign == '+'));
        verdicts.map(|is_alive| Health { is_alive, cause: Text::EMPTY }).collect()
    }

    #[test]
    fn missing_results_never_make_a_task_healthier() {
        for (checks, known, listed, expected) in [
            (1, "+", "", "+"),
            (1, "-", "?", "-"),
            (1, "", "?+", "+"),
            (1, "+", "??", "+"),
            (2, "+", "?+", "?+"),
            (2, "-+", "+", "-+"),
            (2, "++", "+", "++"),
            (2, "++", "-", "-"),
            (2, "?+", "+?", "++"),
            (0, "-", "?", ""),
        ] {
            let merged = merge(results(listed), &results(known), checks);
            assert_eq!(merged, results(expected), "{known:?}, then {listed:?}");
        }
    }

    #[test]
    fn a_result_from_before_the_start_is_inherited() {
        for (id, started, succeeded, expected) in [
            ("a._app.2", Some("00:10.500Z"), "00:10.499Z", "?"),
            ("a._app.2", Some("00:10.500Z"), "00:10.500Z", "+"),
            ("a._app.2", Some("00:10Z"), "00:10.1Z", "+"),
            ("a._app.2", Some("00:10.51Z"), "00:10.5Z", "?"),
            ("a._app.2", Some("yesterday"), "00:10.500Z", "+"),
            ("a._app.2", None, "00:10.500Z", "?"),
            ("a._app.1", Some("00:10.500Z"), "00:09.000Z", "+"),
        ] {
            let task = json!({"id": id, "stagedAt": "00:08.000Z", "startedAt": started,
                "healthCheckResults": [{"alive": true, "lastSuccess": succeeded}]});
            let parsed = serde_json::from_value(task.clone()).unwrap();
            assert_eq!(own_results(&parsed), results(expected), "{task}");
        }
    }
}
