//! An operator sets routes for a host and a port, switches them between tags and services, and removes them.
//!
//! Meanwhile the labels of another service claim the same host and port, and for a while the routes have no instance.

use anyhow::Result;
use blackbox::wait::let_pass;
use serde_json::json;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::{Entrance, Target};
use crate::observers;
use crate::world::routes;
use crate::world::websites::{self, Labels};

pub(super) static MISHAP: Mishap = Mishap::new("switch-routes", befall);

const HOST: &str = "bazaar.example";

/// A port that no other site or service has.
const PORT: u16 = 10_300;

/// The service, and its only instance, whose labels claim the host and the port.
const RIVAL: &str = "staging";

fn entrances() -> [Entrance; 2] {
    [Entrance::Host(HOST.to_owned()), Entrance::Port(PORT)]
}

fn befall(scene: &mut Scene) -> Result<()> {
    let stage = scene.stage();
    let worker = scene.worker_that_survives();

    routes::add_proxy(stage, worker)?;
    routes::publish_targets(stage)?;

    observers::list_routes(stage);
    observers::visit_route(stage, worker, Entrance::Port(PORT));
    for entrance in entrances() {
        observers::visit_route(stage, Node::Edge, entrance);
    }

    let endured = endure(scene);

    // This happens even if a step was refused, or the rest of the day would not be calm. The rival goes first, because
    // its labels may take a name that has no route.
    websites::withdraw(stage, RIVAL)?;
    lead_all(scene, None)?;
    endured
}

fn endure(scene: &mut Scene) -> Result<()> {
    lead_all(scene, Some(Target::Blue))?;
    let_pass(scene.dice.seconds(2..5));

    let labels = Labels { port: PORT, host: HOST.to_owned(), is_host_mistyped: false };
    websites::start(scene.stage(), RIVAL, json!({ "Service": RIVAL, "Meta": labels.metadata() }))?;

    for target in [Target::Green, Target::Blue] {
        lead_all(scene, Some(target))?;
        let_pass(scene.dice.seconds(1..4));
    }

    // Only a target that lasts longer than the judge's bound shows that the switch has arrived.
    lead_all(scene, Some(Target::Green))?;
    scene.hold();

    lead_all(scene, Some(Target::Vacant))?;
    let_pass(scene.dice.seconds(3..6));

    lead_all(scene, Some(Target::Successor))?;
    scene.hold();
    Ok(())
}

fn lead_all(scene: &Scene, target: Option<Target>) -> Result<()> {
    entrances().iter().try_for_each(|entrance| routes::lead(scene.stage(), entrance, target))
}
