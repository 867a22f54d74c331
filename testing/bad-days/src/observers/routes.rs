//! A client that lists the routes at a server, to find an acknowledged route that is lost.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::PAUSE;
use crate::background::repeat;
use crate::chronicle::{RouteListing, Target};
use crate::stage::Stage;

pub(super) fn keep_listing(stage: Stage) -> Result<()> {
    repeat(PAUSE, || {
        let asked = stage.diary.now();

        // The clients of keys record the errors of such reads.
        if let Ok(targets) = list(stage) {
            let listing = RouteListing { span: stage.diary.since(asked), targets };
            stage.diary.chronicle().routes.listings.push(listing);
        }
        Ok(())
    })
}

/// A route with an unknown target is left out, so the judge takes it for lost.
fn list(stage: Stage) -> Result<BTreeMap<String, Target>> {
    let rows = stage.site.get(stage.site.working_server()?, "/v1/rutter/routes?consistent")?;
    let mut targets = BTreeMap::new();

    for row in rows.as_array().context("the routes are not a list")? {
        let is_it = |it: &Target| row["Service"] == it.service() && row["Tag"] == it.tag();

        if let Some(name) = row["Route"].as_str()
            && let Some(target) = Target::ALL.into_iter().find(is_it)
        {
            targets.insert(name.to_owned(), target);
        }
    }
    Ok(targets)
}
