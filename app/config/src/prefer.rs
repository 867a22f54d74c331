//! `dns_config.prefer`: whether DNS prefers the instances in this node's availability zone.

use crate::raw::{Raw, RawDns};
use anyhow::{Context, bail};
use integration::KeyError;
use model::{Node, Text};
use std::num::NonZeroU32;

/// Which instances are near.
pub(super) fn kind(typed: &RawDns) -> anyhow::Result<dns::Prefer> {
    match typed.prefer.as_deref().unwrap_or_default() {
        "" | "none" => Ok(dns::Prefer::None),
        "availability_zone" => Ok(dns::Prefer::AvailabilityZone),
        other => bail!(KeyError::that(
            "dns_config.prefer",
            format!("{other:?} is neither \"availability_zone\" nor \"none\"")
        )),
    }
}

/// How many near instances are enough.
pub(super) fn min_instances(typed: &RawDns, usual: NonZeroU32) -> anyhow::Result<NonZeroU32> {
    let Some(given) = typed.prefer_min_instances else { return Ok(usual) };
    u32::try_from(given).ok().and_then(NonZeroU32::new).with_context(|| {
        KeyError::that(
            "dns_config.prefer_min_instances",
            format!("cannot be {given}. Must be from 1 to {}", u32::MAX),
        )
    })
}

/// The availability zone of this node.
pub(super) fn own_zone(raw: &Raw) -> Option<Text> {
    let meta =
        raw.node_meta.iter().flatten().map(|(key, value)| (Text::new(key), Text::new(value)));
    Node { meta: Some(meta.collect()), ..Node::default() }.availability_zone().cloned()
}

/// A warning if a zone is to be preferred, but this node has none.
pub(super) fn warning(raw: &Raw) -> Option<String> {
    let text =
        "dns_config.prefer has no effect: this node has no zone; set node_meta.availability_zone";
    let prefers = matches!(kind(&raw.dns_config), Ok(dns::Prefer::AvailabilityZone));
    (prefers && own_zone(raw).is_none()).then(|| text.to_owned())
}
