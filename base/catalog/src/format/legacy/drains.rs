//! Kept drains as bare checks.
//!
//! The `service_tags` of such a check hold its selections. `apply` replaces that field when it writes the check, so
//! clients never see them. The drain of a tag is a check on an invented node.

use super::checks::{downgrade_check, upgrade_check};
use crate::drain::kept::{InstanceDrain, KeptDrain, TagDrain};
use crate::drain::{Ids, Selection, check};
use crate::steering::{Change, Selector};
use model::{Folded, Instance, InstanceId, NodeName, Text, empty_tags};

/// The node of the check that stands for the drain of a tag. Its instance is `TAG@NODE`.
const PLACEHOLDER_NODE: &str = "_drain:tag";

/// The first of the five tags of a selection. The node, the address, the tag and the ids follow it.
const SELECTION_MARK: &str = "_drain:selection";

pub(super) fn is_typed(change: &Change) -> bool {
    match change {
        Change::KeepDrain(drain) => match &**drain {
            KeptDrain::Instance(own) => !own.selections.is_empty() || own.check.fact.is_some(),
            KeptDrain::Tag(_) => true,
        },
        Change::ForgetTagDrain(_) => true,
        _ => false,
    }
}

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

pub(super) fn downgrade_removal(change: &mut Change) {
    let Change::ForgetTagDrain(Selector { tag, node, .. }) = change else { return };

    // Older servers ignore the tag of this selector. It says where to split an id with several `@`.
    *change = Change::ForgetDrains(Selector {
        id: Folded::new(&format!("{tag}@{node}")),
        node: Folded::new(PLACEHOLDER_NODE),
        tag: tag.clone(),
    });
}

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
    upgrade_check(&mut own.check);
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

pub(super) fn downgrade(drain: &mut KeptDrain) {
    let InstanceDrain { mut check, selections } = match &*drain {
        KeptDrain::Instance(own) => own.clone(),
        KeptDrain::Tag(of_tag) => placeholder(of_tag),
    };

    downgrade_check(&mut check);
    if !selections.is_empty() {
        check.service_tags = selections.iter().flat_map(encode_selection).collect();
    }

    *drain = KeptDrain::Instance(InstanceDrain { check, selections: Vec::new() });
}

fn placeholder(drain: &TagDrain) -> InstanceDrain {
    let instance = Instance {
        node: NodeName::new(PLACEHOLDER_NODE),
        id: InstanceId::new(format!("{}@{}", drain.tag, drain.node)),
        ..Instance::default()
    };

    let mut check = check(&instance, &drain.reason, drain.since);
    check.service = drain.service.clone();

    InstanceDrain { check, selections: vec![drain.selection()] }
}

fn encode_selection(selection: &Selection) -> [Text; 5] {
    let Selection { node, address, tag, ids } = selection;
    let ids = match ids {
        Ids::Any => String::new(),
        Ids::Exactly(id) => format!("={id}"),
        Ids::Generated(stem) => format!("^{stem}"),
    };

    [SELECTION_MARK, node.as_str(), address.as_str(), tag.as_str(), &ids].map(Text::new)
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
