//! An operator restores the backup of the morning into the running cluster.

use anyhow::Result;
use blackbox::wait::let_pass;

use super::{Mishap, Scene};
use crate::chronicle::Trouble;

pub(super) static MISHAP: Mishap = Mishap::new("restore", befall).repeatable();

fn befall(scene: &mut Scene) -> Result<()> {
    let site = scene.site;
    let backup = site.backup();

    // The backup must be old enough to differ from the catalog.
    let_pass(scene.dice.seconds(5..15));

    let _trouble = scene.begin(Trouble::Restore);
    site.persist("the restore", |server| {
        match site.rutter(server, &["snapshot", "restore", &backup]) {
            // After a recovery, the backup is of another cluster.
            Err(refusal) if refusal.to_string().contains("restore -force") => {
                site.rutter(server, &["snapshot", "restore", "-force", &backup])
            }
            outcome => outcome,
        }
    })?;

    Ok(())
}
