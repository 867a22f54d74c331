//! The site's DNS server does not respond. It is the recursor of all nodes, and knows the names of the orchestrators.

use anyhow::Result;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;
use crate::site::Firewall;

pub(super) static MISHAP: Mishap = Mishap::new("site-dns-down", befall);

fn befall(scene: &mut Scene) -> Result<()> {
    let _trouble = scene.begin(Trouble::SiteDnsDown);
    let _firewall = Firewall::on_shared_host("th dport 53 drop")?;

    scene.hold();
    Ok(())
}
