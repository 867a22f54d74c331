//! Somebody deletes the token with which all nodes answer DNS. It is issued again later.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;
use crate::site::Token;

pub(super) static MISHAP: Mishap = Mishap::with_protection("delete-dns-token", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let _trouble = scene.begin(Trouble::DnsTokenDeleted);
    scene.site.delete(Token::Dns)?;

    scene.hold();
    scene.site.issue(Token::Dns)
}
