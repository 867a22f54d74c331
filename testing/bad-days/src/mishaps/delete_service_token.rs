//! Somebody deletes the token with which a running service was registered. It is issued again later.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::cast::Service;
use crate::chronicle::Trouble;
use crate::site::Token;

pub(super) static MISHAP: Mishap = Mishap::with_protection("delete-service-token", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let service = scene.dice.pick(&Service::OF_AGENTS);

    let _trouble = scene.begin(Trouble::ServiceTokenDeleted(service));
    scene.site.delete(Token::Service(service))?;

    scene.hold();
    scene.site.issue(Token::Service(service))
}
