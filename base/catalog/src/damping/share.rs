//! Which flapping instances of a service may be withheld without making an outage worse.
//!
//! Only stable instances make room: those that pass, run and do not flap themselves. So if all instances flap, as when
//! their database does, none is withheld. Clients also select a part of a service: a tag, a service of Cloud Map, an app
//! of Marathon. An instance is withheld only if each of its parts has a stable instance.

use crate::{Health, ServiceKey, View};
use model::{Folded, Instance, Phase, Text};
use std::collections::BTreeSet;

/// A part of a service that a client can select.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Tag(Folded),
    /// By its id, which is the name of the node.
    CloudMapService(Folded),
    App(Text),
}

fn parts(instance: &Instance) -> impl Iterator<Item = Part> {
    let tags = instance.tags.iter().filter(|tag| !tag.is_empty());
    tags.map(|tag| Part::Tag(Folded::new(tag)))
        .chain(instance.cloud_map.is_some().then(|| Part::CloudMapService(instance.node.fold())))
        .chain(instance.app().map(|app| Part::App(app.id.clone())))
}

/// For each of the flapping instances of a service, whether it may be withheld. Earlier ones take precedence.
pub(super) fn grant(
    view: &View,
    service: &ServiceKey,
    flapping: &[&Instance],
    max_percent: u32,
) -> Vec<bool> {
    let key = |row: &Instance| (row.node.fold(), row.id.fold());
    let unstable: BTreeSet<_> = flapping.iter().map(|row| key(row)).collect();
    let mut uncovered: BTreeSet<Part> = flapping.iter().flat_map(|row| parts(row)).collect();
    let percent = max_percent.min(99) as usize;
    let mut stable = 0;
    let room = |stable: usize| stable * percent / (100 - percent);
    for row in view.state().instances_of_service(service) {
        // A large service is not read to its end.
        if room(stable) >= flapping.len() && uncovered.is_empty() {
            break;
        }
        let is_stable = row.phase == Phase::Running
            && !unstable.contains(&key(row))
            && view.state().stands_for_itself(service.tenant, row)
            && view.health(service.tenant, row) == Health::Passing;
        if is_stable {
            stable += 1;
            for part in parts(row) {
                uncovered.remove(&part);
            }
        }
    }
    let mut left = room(stable);
    let take = |row: &&Instance| {
        let is_granted = left > 0 && !parts(row).any(|part| uncovered.contains(&part));
        left -= usize::from(is_granted);
        is_granted
    };
    flapping.iter().map(take).collect()
}
