//! Kept drains as bare checks.
//!
//! The `service_tags` of such a check hold its selections. `apply` replaces that field when it writes the check, so
//! clients never see them. The drain of a tag is a check on an invented node.

use super::checks;
use crate::drain::kept::{KeptDrain, TagDrain};
use crate::drain::{Ids, Selection};
use crate::steering::{Change, Selector};
use model::{Folded, Text, empty_tags};

/// The node of the check that stands for the drain of a tag. Its instance is `TAG@NODE`.
const PLACEHOLDER_NODE: &str = "_drain:tag";

/// The first of the five tags of a selection. The node, the address, the tag and the ids follow it.
const SELECTION_MARK: &str = "_drain:selection";

pub(super) fn upgrade_change(change: &mut Change) {
    match change {
        Change::KeepDrain(drain) => upgrade(drain),
        Change::ForgetDrains(selector) if selector.node.as_str() == PLACEHOLDER_NODE => {
            if let Some(of_tag) = tag_of_placeholder(selector) {
                *change = Change::ForgetTagDrain(of_tag);
            }
        }
        _ => {}
    }
}

/// The tag of the selector says where to split an id with several `@`.
fn tag_of_placeholder(placeholder: &Selector) -> Option<Selector> {
    let id = placeholder.id.as_str();
    let at =
        if placeholder.tag.is_empty() { id.rfind('@')? } else { placeholder.tag.as_str().len() };

    let (tag, rest) = id.split_at_checked(at)?;
    let node = rest.strip_prefix('@')?;
    Some(Selector { tag: Folded::new(tag), node: Folded::new(node), ..Selector::default() })
}

pub(super) fn upgrade(drain: &mut KeptDrain) {
    let KeptDrain::Instance(own) = drain else { return };
    checks::upgrade(&mut own.check);
    if !own.selections.is_empty() {
        return;
    }

    own.selections = own.check.service_tags.chunks(5).filter_map(decode_selection).collect();
    if !own.selections.is_empty() {
        own.check.service_tags = empty_tags();
    }

    if own.check.node.as_str() == PLACEHOLDER_NODE
        && let [selection] = &own.selections[..]
        && let Some(since) = own.check.draining_since()
    {
        *drain = KeptDrain::Tag(TagDrain {
            service: own.check.service.clone(),
            tag: selection.tag.clone(),
            node: selection.node.clone(),
            reason: own.check.output.clone(),
            since,
        });
    }
}

/// `None` for ordinary tags, which version 0.1 has left in that field.
fn decode_selection(texts: &[Text]) -> Option<Selection> {
    let [mark, node, address, tag, ids] = texts else { return None };
    if mark.as_str() != SELECTION_MARK {
        return None;
    }

    let ids = match ids.split_at_checked(1) {
        Some(("=", id)) => Ids::Exactly(Folded::new(id)),
        Some(("^", stem)) => Ids::Generated(Folded::new(stem)),
        _ if ids.is_empty() => Ids::Any,
        _ => return None,
    };

    Some(Selection {
        node: Folded::new(node),
        address: Folded::new(address),
        tag: Folded::new(tag),
        ids,
    })
}
