//! Explains the instances that a service lacks: how their programs have ended, and how many it needs.

use super::authors;
use catalog::{IfCached, ServiceKey};
use model::{Folded, Index};
use rutter_http::read::ReadInput;

/// The most crashes, and the most other endings, that are listed. So a rollout does not push the crashes out.
const MAX_ENDINGS: usize = 5;

/// The latest endings of a service, on a node, or both.
pub fn endings(input: &ReadInput, service: Option<&str>, node: Option<&str>) -> Vec<api::Ending> {
    let mut endings: Vec<api::Ending> = Vec::new();

    for past in input.view.endings(input.tenant(), Index(0)) {
        let check = past.check;
        let is_requested = service.is_none_or(|name| Folded::same(name, check.service.as_str()))
            && node.is_none_or(|name| Folded::same(name, check.node.as_str()));
        let is_readable = input.auth.service_read(check.service.as_str())
            && input.auth.node_read(check.node.as_str());

        let is_crash = past.ending.kind.is_crash();
        let listed = endings.iter().filter(|other| other.is_crash == is_crash).count();
        if is_requested && is_readable && listed < MAX_ENDINGS {
            endings.push(api::Ending {
                id: check.instance.to_string(),
                node: check.node.to_string(),
                text: past.ending.text,
                is_crash,
                recorded: authors::trace(input, past.index),
            });
        }
    }

    endings
}

/// The minimum of a service, if it states one.
pub fn minimum(input: &ReadInput, key: &ServiceKey) -> IfCached<Option<api::Minimum>> {
    let view = input.view;
    let needed = view.min_healthy(key)?.into();
    if needed == 0 {
        return Ok(None);
    }

    let counts = crate::overview::health_counts(view, input.auth, &key.service)?;
    Ok(Some(api::Minimum { needed, healthy: counts.map_or(0, |counts| counts.healthy()) }))
}
