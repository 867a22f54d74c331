//! Which step is next, from what each member reports. Pure.

use config::steps::{Step, Steps};
use serde::{Deserialize, Serialize};

/// What a member reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    /// The steps that it has taken, and those that its configuration makes needless.
    pub steps: Steps,
    /// Whether its configuration has TLS between nodes.
    pub has_own_tls: bool,
    /// The fingerprint of its primary gossip key; empty without one.
    pub key: String,
    /// Whether it could not keep a new gossip key.
    pub forgets_keys: bool,
}

/// The step that all members take next; `None` if none is left. The error says what an operator must do first.
pub(super) fn next(members: &[(String, Report)]) -> Result<Option<Step>, String> {
    let any = |test: &dyn Fn(&Report) -> bool| {
        members.iter().find(|(_, it)| test(it)).map(|(name, _)| name)
    };
    let Some(step) = Step::all().find(|step| any(&|it| !it.steps.has(*step)).is_some()) else {
        return Ok(None);
    };
    let lacking = any(&|it| !it.steps.has(step)).cloned().unwrap_or_default();
    if let Some(name) = any(&|it| it.forgets_keys && !it.steps.has(Step::AcceptKey)) {
        return Err(format!(
            "{name} has disable_keyring_file, and would lose the gossip key; remove that setting"
        ));
    }
    if Step::TLS.contains(&step)
        && let Some(name) = any(&|it| it.has_own_tls)
    {
        return Err(format!(
            "{name} has TLS in its configuration, and that of {lacking} is not complete; give all nodes \
             verify_outgoing and all servers verify_incoming, or remove them everywhere"
        ));
    }
    let differs = any(&|it| it.key != members[0].1.key).is_some();
    match any(&|it| it.steps.has(Step::UseKey)) {
        _ if !differs || !Step::KEY.contains(&step) => Ok(Some(step)),
        // Two runs have each given a key to some members.
        None => Ok(Some(Step::AcceptKey)),
        Some(name) => Err(format!(
            "{name} uses a gossip key that not all members have; give those its key as encrypt, and restart them"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(steps: usize, key: &str) -> (String, Report) {
        let report = Report {
            steps: Steps { done: Step::all().take(steps).collect() },
            key: key.into(),
            ..Report::default()
        };
        (format!("n{steps}"), report)
    }

    #[test]
    fn the_next_step_is_that_of_the_last_member() {
        for (taken, step) in Step::all().enumerate() {
            assert_eq!(next(&[after(taken + 1, "k"), after(taken, "k")]), Ok(Some(step)));
        }
        assert_eq!(next(&[after(10, "k"), after(10, "other")]), Ok(None));
    }

    #[test]
    fn no_key_is_used_before_all_have_the_same() {
        assert_eq!(next(&[after(6, "k"), after(6, "other")]), Ok(Some(Step::AcceptKey)));
        assert_eq!(next(&[after(6, "k"), after(5, "")]), Ok(Some(Step::AcceptKey)));
        assert!(
            next(&[after(7, "k"), after(5, "")]).unwrap_err().starts_with("n7 uses a gossip key")
        );
    }

    #[test]
    fn nothing_begins_that_would_cut_a_member_off() {
        let with = |report| next(&[after(0, ""), ("odd".into(), report)]).unwrap_err();
        assert!(
            with(Report { has_own_tls: true, ..after(5, "").1 })
                .starts_with("odd has TLS in its configuration, and that of n0")
        );
        assert!(
            with(Report { forgets_keys: true, ..Report::default() })
                .starts_with("odd has disable_keyring_file")
        );
    }
}
