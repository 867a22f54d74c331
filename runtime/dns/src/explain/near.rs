//! Explains how a response prefers an availability zone, from the rows that it was made of.

use crate::encoded::{CONSUL, Chunk, EncodedView, Encoder, QUERY_KEY};
use crate::naming::Lookup;
use crate::pick::RecordChoice;
use catalog::why::{Cause, Causes, Preference};
use catalog::{NodeKey, View};
use model::{InstanceId, NodeName, Tenant};

/// How the response for a name of Consul's scheme prefers a zone; `None` if it does not.
pub(super) fn preference(
    encoder: &Encoder,
    encoded: &EncodedView,
    lookup: &Lookup<'_>,
    qtype: u16,
) -> Option<Preference> {
    let (key, tag) = match *lookup {
        Lookup::Rows { key, tag, .. } => (key, tag),
        Lookup::Query { .. } => (QUERY_KEY.as_bytes(), &[][..]),
        _ => return None,
    };
    let enough = encoded.enough_near_now()?;
    let (service, tag) = encoded.selected(encoded.rows(CONSUL).service(key)?, tag);
    let choice =
        Some(RecordChoice::of(qtype, CONSUL)).filter(|choice| *choice != RecordChoice::Nothing)?;
    let mut nearness = service.nearness(tag, choice, enough);
    // Host names are returned only if no instance has the wanted records.
    if nearness.near + nearness.far == 0 && choice.may_be_alias() {
        nearness = service.nearness(tag, RecordChoice::Host, enough);
    }
    let withheld = |chunk: &Chunk| (chunk.withheld_making(choice, tag) & chunk.near).count_ones();
    Some(Preference {
        availability_zone: encoder.preferred_zone()?.clone(),
        nearness,
        near_withheld: service.chunks.iter().map(|chunk| withheld(chunk)).sum(),
        is_srv: choice == RecordChoice::Srv,
    })
}

/// Adds the cause to the instances that would be served if they were near.
pub(super) fn omit_far(
    view: &View,
    preference: Option<&Preference>,
    instances: &mut [(NodeName, InstanceId, Causes)],
) {
    let Some(preference) = preference.filter(|it| it.omits_far()) else { return };

    let zone = &preference.availability_zone;
    let is_far = |node: &NodeName, id: &InstanceId| {
        let offer = view.listed(&NodeKey::new(Tenant::DEFAULT, node).instance(id))?;
        Some(offer.instance.availability_zone(offer.node) != Some(zone))
    };
    for (node, id, causes) in instances {
        if causes.is_empty() && is_far(node, id) == Some(true) {
            causes.push(Cause::Far(zone.clone()));
        }
    }
}
