//! The operator's commands for routes, and the instances to which the routes lead.

use anyhow::Result;
use serde_json::json;

use super::websites;
use crate::cast::Node;
use crate::chronicle::{Entrance, RouteCommand, Target};
use crate::site::Token;
use crate::stage::Stage;

/// Starts and registers the instance of each target that has one.
pub fn publish_targets(stage: Stage) -> Result<()> {
    for target in Target::ALL {
        let Some(id) = target.instance() else { continue };

        websites::start(stage, id, json!({ "Service": target.service(), "Tags": [target.tag()] }))?;
    }
    Ok(())
}

/// Gives a worker the TCP proxy that `rutter join -proxy` configures.
pub fn add_proxy(stage: Stage, worker: Node) -> Result<()> {
    let token = stage.site.secret(Token::VirtualIps);
    let settings = format!(
        r#"sink "vip" "proxy" {{
          token = "{token}" service_ports = true
        }}"#
    );

    let machine = stage.site.machine(worker);
    machine.configure("proxy.hcl", &settings)?;
    machine.reload();
    Ok(())
}

/// Sets a route, or removes it if there is no target. Retries until a server confirms it, and records each run.
pub fn lead(stage: Stage, entrance: &Entrance, target: Option<Target>) -> Result<()> {
    let Stage { site, diary, .. } = stage;
    let name = entrance.route_name();

    // A restore can take the instances away at any time, so every switch is forced.
    let words = match target {
        Some(to) => vec!["route", "set", &name, to.service(), "-tag", to.tag(), "-force"],
        None => vec!["route", "remove", &name],
    };
    let command = format!("rutter {}", words.join(" "));

    site.persist(&command, |server| {
        let began = diary.now();
        let outcome = site.rutter(server, &words);

        let confirmed = outcome.is_ok().then(|| diary.now());
        let run = RouteCommand { entrance: entrance.clone(), target, server, began, confirmed };
        diary.chronicle().routes.commands.push(run);
        outcome
    })?;

    diary.note(format!("the operator ran `{command}`"));
    Ok(())
}
