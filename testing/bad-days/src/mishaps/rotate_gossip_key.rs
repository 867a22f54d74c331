//! An operator replaces the gossip key, as `tls.md` describes.

use anyhow::{Context, Result, ensure};

use super::{Mishap, Scene};
use crate::cast::Node;

pub(super) static MISHAP: Mishap =
    Mishap::with_protection("rotate-gossip-key", befall).repeatable();

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;
    let new_key = site.new_gossip_key()?;

    let keyrings =
        site.persist("the keyring", |server| site.get(server, "/v1/operator/keyring"))?;
    let old_key = keyrings[0]["Keys"].as_object().and_then(|keys| keys.keys().next());
    let old_key = old_key.context("the keyring is empty")?;

    // A member that was down during the first step makes the second one fail, so both are repeated together.
    site.persist("the use of the new key", |server| {
        site.rutter(server, &["keyring", &format!("-install={new_key}")])?;
        site.rutter(server, &["keyring", &format!("-use={new_key}")])
    })?;
    site.configure_gossip_key(&new_key)?;

    // The manual says to postpone the last step until all members are back.
    scene.hold();
    site.persist("the return of all members", |server| {
        let alive = site.rutter(server, &["members", "-status=alive"])?;
        let mut expected = Node::ALL.into_iter().filter(|node| !site.machine(*node).is_lost());

        ensure!(expected.all(|node| alive.contains(&node.address().to_string())), "{alive}");
        Ok(())
    })?;

    site.operate(&["keyring", &format!("-remove={old_key}")]).map(drop)
}
