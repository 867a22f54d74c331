//! Describes how a withheld instance gets served again.
//!
//! Commands and paths in the text can be copied.

use super::quoting::{path_segment, shell_word};
use catalog::why::{Family, Remedy};
use model::cloud_map::CHECK_KIND;
use model::{Check, Owner, Row};
use reconcile::doctor::Symptom;

/// The description of a remedy.
pub fn text(remedy: &Remedy) -> String {
    match remedy {
        Remedy::Confirm(source) => {
            format!("wait until {source} lists the task; `rutter sources` shows why it does not")
        }
        Remedy::Register(check) if is_external(check) => repair_target(check),
        Remedy::Register(_) => "no agent runs it: register it again with Status passing".to_owned(),
        Remedy::Deregister(check) => {
            let id = check.id.as_str();
            let node = check.node.as_str();
            format!("no agent has it: deregister check {id:?} of node {node:?} from the catalog")
        }
        Remedy::Resume(check) => resume(check),
        Remedy::EndDrain(check) => format!("`rutter drain -undo {}`", subject(check)),
        Remedy::Release(check) => {
            format!("wait until it is stable, or `rutter flapping -release {}`", subject(check))
        }
        Remedy::Report(check) => match path_segment(check.id.as_str()) {
            None => register_again("as a check that needs no reports", check),
            Some(id) => {
                format!(
                    "report it as passing: `PUT /v1/agent/check/pass/{id}` to the agent on {}",
                    check.node
                )
            }
        },
        Remedy::Follow { node, instance } if instance.is_empty() => {
            format!("wait until the checks of node {node} pass")
        }
        Remedy::Follow { node, instance } => {
            format!("wait until the checks of instance {instance} on {node} pass")
        }
        Remedy::Run(check) => match Symptom::of(check) {
            Some(symptom @ Symptom::MalformedTarget) => symptom.remedy().to_owned(),
            Some(symptom) => format!("{}; then {}", symptom.remedy(), run(check)),
            None => run(check),
        },
        Remedy::Restart => {
            "read the output of `rutter run` on its node, which shows the program's errors and a \
             refused token; if it has ended, start it again"
                .to_owned()
        }
        Remedy::Source => "wait until its source reports it as running".to_owned(),
        Remedy::Tag { asked, meant: Some(meant) } => {
            format!("query the tag {meant:?}, or register it with the tag {asked:?}")
        }
        Remedy::Tag { asked, meant: None } => format!("register it with the tag {asked:?}"),
        Remedy::Port(asked) => format!("register it with a port named {asked:?}"),
        Remedy::Query => "change the prepared query, or register it so that it matches".to_owned(),
        Remedy::Address(Family::Service) => {
            "query A or AAAA; names of SRV records begin with _".to_owned()
        }
        Remedy::Address(Family::Below) => "query SRV".to_owned(),
        Remedy::Address(Family::None | Family::Zone) => "query A, AAAA or SRV".to_owned(),
        Remedy::Address(family) => {
            format!("register it with {} {}", article(*family), family.as_str())
        }
        Remedy::Resolve(host) => format!("give {host} an address in DNS or /etc/hosts"),
        Remedy::HostName => "register it with an IP address, or query SRV".to_owned(),
        Remedy::Far => "query SRV, or raise dns_config.prefer_min_instances".to_owned(),
    }
}

/// Whether a check in the catalog has a definition that the leader or consul-esm can run.
///
/// Its next run would overwrite a status that an operator has set.
pub fn is_external(check: &Check) -> bool {
    check.definition.as_ref().is_some_and(|it| !it.http.is_empty() || !it.tcp.is_empty())
}

/// The remedy for an external check.
fn repair_target(check: &Check) -> String {
    if check.output.is_empty() {
        return "it has no result yet: wait for its first probe, which needs the block external_checks on the servers".to_owned();
    }

    "correct what its output reports; then wait for its next probe, which the leader runs if the servers have the block \
     external_checks".to_owned()
}

/// The instance of a check as the argument of a command.
fn subject(check: &Check) -> String {
    shell_word(&format!("{}@{}", check.instance, check.node)).into_owned()
}

/// The command that ends maintenance mode.
fn resume(check: &Row<Check>) -> String {
    let id = check.instance.as_str();
    let node = &check.node;
    if id.is_empty() {
        return format!("`rutter maint -disable` on node {node}");
    }
    match path_segment(id) {
        None => register_again("with ?replace-existing-checks", check),
        Some(_) => format!("`rutter maint -disable -service={}` on node {node}", shell_word(id)),
    }
}

/// The event that a check depends on, if its owner runs it.
fn run(check: &Row<Check>) -> String {
    match &*check.kind {
        "" if check.owner == Owner::leader() => {
            "wait until the leader reports it as passing".to_owned()
        }
        "" => "wait until it passes".to_owned(),
        // A probe has its own output.
        CHECK_KIND if check.output == "UNHEALTHY" => format!(
            "report it as healthy: `aws servicediscovery update-instance-custom-health-status --service-id {} \
             --instance-id {} --status HEALTHY`",
            shell_word(check.node.as_str()),
            // The row of an id that differs from another only in case has a suffix.
            shell_word(check.instance.as_str().split('~').next().unwrap_or_default())
        ),
        CHECK_KIND => "wait until the leader's probes of its HealthCheckConfig pass".to_owned(),
        "alias" => "wait until the checks that it depends on pass".to_owned(),
        kind if check.interval.is_empty() => format!("wait for its next {kind} probe"),
        kind => format!("wait for its next {kind} probe, which runs every {}", check.interval),
    }
}

/// The remedy for a check whose id cannot be used in a path.
fn register_again(how: &str, check: &Row<Check>) -> String {
    format!(
        "its id cannot be used in a URL path: register it again with the agent on {} {how}",
        check.node
    )
}

/// The article for the family's name.
fn article(family: Family) -> &'static str {
    match family {
        Family::V4 | Family::V6 | Family::Any | Family::Below => "an",
        Family::Host | Family::Service | Family::None | Family::Zone => "a",
    }
}

#[cfg(test)]
mod tests;
