//! One of the two instances of a route answers every visitor with 500, and stays healthy in the catalog.

use anyhow::Result;
use blackbox::wait::let_pass;
use fakes::Fault;
use serde_json::json;

use super::{Mishap, Scene};
use crate::cast::Node;
use crate::chronicle::{Entrance, FAILING_HOST, Trouble};
use crate::observers;
use crate::world::websites;

pub(super) static MISHAP: Mishap = Mishap::new("failing-instance", befall);

const SERVICE: &str = "kiosk";

fn befall(scene: &mut Scene) -> Result<()> {
    let stage = scene.stage();
    let site = scene.site;
    websites::start(stage, "kiosk-sound", json!({ "Service": SERVICE }))?;
    let sick = websites::start(stage, "kiosk-sick", json!({ "Service": SERVICE }))?;

    site.persist("the route", |server| {
        site.rutter(server, &["route", "set", FAILING_HOST, SERVICE, "-force"])
    })?;
    observers::visit_route(stage, Node::Edge, Entrance::Host(FAILING_HOST.to_owned()));
    let_pass(scene.dice.seconds(4..7));

    sick.fault("/", Fault::Status(500));
    let trouble = scene.begin(Trouble::InstanceFails);
    scene.hold();
    drop(trouble);

    // Otherwise the rest of the day would not be calm.
    sick.heal();
    site.persist("the route's removal", |server| {
        site.rutter(server, &["route", "remove", FAILING_HOST])
    })?;
    Ok(())
}
