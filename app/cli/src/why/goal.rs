//! What `rutter why -wait` waits for. The explanation that ends the wait is also the one that is printed.

use crate::output::escaped;
use api::{ExplainedCheck, ExplainedInstance, Explanation};
use clap::ValueEnum;

/// A state of the instances behind a name.
#[derive(ValueEnum, Debug, Clone, Copy, Default)]
pub(super) enum Goal {
    /// The name exists, and each of its checks has a result
    #[default]
    Checked,
    /// All instances are served
    Served,
    /// Each check has a result, and an instance is withheld
    Withheld,
}

impl Goal {
    /// Completes "Still waiting for".
    pub(super) fn describe(self, name: &str) -> String {
        match self {
            Goal::Checked => format!("the check results of {name}"),
            Goal::Served => format!("all instances of {name} to be served"),
            Goal::Withheld => format!("a withheld instance of {name}"),
        }
    }

    /// Why the goal is not reached yet; `None` once it is.
    pub(super) fn obstacle(self, found: &Explanation) -> Option<String> {
        if let Some(instance) = found.unsynced.first() {
            return Some(format!("{} is not in the catalog yet", escaped(&instance.id)));
        }
        if found.instances.is_empty() && !super::is_served(found) {
            return Some("nothing is registered under this name".to_owned());
        }

        let of_instances = found.instances.iter().flat_map(|instance| &instance.checks);
        if let Some(check) = of_instances.chain(&found.checks).find(|check| lacks_result(check)) {
            return Some(format!("the check {} has no result yet", escaped(&check.id)));
        }

        match (self, found.instances.iter().find(|instance| is_withheld(instance))) {
            (Goal::Served, Some(instance)) => {
                Some(format!("{} is withheld", escaped(&instance.id)))
            }
            (Goal::Withheld, None) => Some("no instance is withheld".to_owned()),
            (Goal::Checked, _) | (Goal::Served, None) | (Goal::Withheld, Some(_)) => None,
        }
    }
}

/// Whether a health check is still as it was registered. The catalog has no other mark for that.
///
/// Checks with a role, such as maintenance, never run.
fn lacks_result(check: &ExplainedCheck) -> bool {
    check.role.is_empty() && check.status == "critical" && check.output.is_empty()
}

fn is_withheld(instance: &ExplainedInstance) -> bool {
    instance.verdicts.iter().any(|verdict| !verdict.served)
}
