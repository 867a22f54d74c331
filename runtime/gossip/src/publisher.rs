//! Keeps the published list of members up to date, at a cost that follows the changes.
//!
//! The list is changed in place. If a reader still holds it, the list before it is brought up to date instead, which the
//! readers have usually dropped by then. Only otherwise is it copied.

use crate::member::{Member, Status};
use crate::wire::Profile;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;

/// All members, ordered by their names in lower case.
pub(crate) type List = Arc<Vec<Member>>;

/// A member whose tags are still encoded.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) profile: Arc<Profile>,
    pub(crate) address: SocketAddr,
    pub(crate) status: Status,
}

/// The members that have these names in lower case now.
pub(crate) type Changes = BTreeMap<String, Option<Listed>>;

#[derive(Debug, Default)]
pub(crate) struct Publisher {
    /// An earlier list, and what has changed since.
    spare: Option<(List, Changes)>,
}

/// What happens at a place of a list.
enum Edit {
    Insert(Member),
    Replace(Member),
    Remove,
}

impl Listed {
    pub(crate) fn member(&self) -> Member {
        let Listed { profile, address, status } = self;
        let name = profile.name.clone();
        let id = profile.id;
        let tags = profile.tags();
        Member { name, id, address: *address, tags, status: *status }
    }
}

impl Publisher {
    /// Publishes a list of only these members.
    pub(crate) fn replace(&mut self, published: &watch::Sender<List>, all: &Changes) {
        self.spare = None;
        published.send_replace(Arc::new(all.values().flatten().map(Listed::member).collect()));
    }

    /// Publishes changes. Readers are woken also if the list is the same, as after the restart of a member.
    pub(crate) fn publish(&mut self, published: &watch::Sender<List>, changes: Changes) {
        if changes.is_empty() {
            return;
        }
        let current = Arc::clone(&published.borrow());
        let edits = compare(&current, &changes);
        if edits.is_empty() {
            return published.send_modify(|_| {});
        }
        // The channel and this function have it.
        if Arc::strong_count(&current) == 2 {
            self.spare.take_if(|(_, missed)| missed.len() > current.len());
            drop(current);
            published.send_modify(|list| apply(Arc::make_mut(list), edits));
            if let Some((_, missed)) = &mut self.spare {
                missed.extend(changes);
            }
            return;
        }
        let spare = self.spare.take();
        let spare = spare.and_then(|(list, missed)| Some((Arc::into_inner(list)?, missed)));
        let (mut list, missed) = spare.unwrap_or_else(|| (current.to_vec(), Changes::new()));
        let missed = compare(&list, &missed);
        apply(&mut list, missed);
        apply(&mut list, edits);
        self.spare = Some((published.send_replace(Arc::new(list)), changes));
    }
}

/// The edits for these changes, by rising place.
fn compare(list: &[Member], changes: &Changes) -> Vec<(usize, Edit)> {
    let edit = |(name, listed): (&String, &Option<Listed>)| {
        let place = list.binary_search_by(|member| member.name.to_lowercase().cmp(name));
        match (place, listed.as_ref().map(Listed::member)) {
            (Ok(at), Some(member)) => (list[at] != member).then_some((at, Edit::Replace(member))),
            (Ok(at), None) => Some((at, Edit::Remove)),
            (Err(at), member) => Some((at, Edit::Insert(member?))),
        }
    };
    changes.iter().filter_map(edit).collect()
}

fn apply(list: &mut Vec<Member>, edits: Vec<(usize, Edit)>) {
    // The members behind the first insertion or removal move, once.
    let moving = edits.iter().find(|(_, edit)| !matches!(edit, Edit::Replace(_)));
    let mut next = moving.map_or(list.len(), |(at, _)| *at);
    let mut rest = list.split_off(next).into_iter();
    for (at, edit) in edits {
        list.extend(rest.by_ref().take(at.saturating_sub(next)));
        next = next.max(at);
        match edit {
            Edit::Insert(member) => list.push(member),
            Edit::Replace(member) if at < next => list[at] = member,
            Edit::Replace(member) => {
                list.extend(rest.next().map(|_| member));
                next += 1;
            }
            Edit::Remove => {
                rest.next();
                next += 1;
            }
        }
    }
    list.extend(rest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Tags;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    fn listed(name: &str, id: u128) -> Listed {
        let profile = Arc::new(Profile::new(id, 1, name.to_uppercase(), &Tags::new()));
        Listed { profile, address: ([127, 0, 0, 1], 1).into(), status: Status::Alive }
    }

    proptest! {
        #[test]
        fn the_list_follows_the_changes_whichever_lists_are_held(
            rounds in vec((btree_map("[a-h]", proptest::option::of(0..3u128), 0..5), 0..3usize), 0..20),
        ) {
            let (published, mut reader) = watch::channel(List::default());
            let mut publisher = Publisher::default();
            let mut all = Changes::new();
            let mut held: Vec<List> = Vec::new();
            for (ids, kept) in rounds {
                let is_change = !ids.is_empty();
                held.insert(0, Arc::clone(&reader.borrow_and_update()));
                held.truncate(kept);
                let change = |(name, id): (String, Option<u128>)| {
                    (name.clone(), id.map(|id| listed(&name, id)))
                };
                let changes: Changes = ids.into_iter().map(change).collect();
                all.extend(changes.clone());
                publisher.publish(&published, changes);
                let expected: Vec<_> = all.values().flatten().map(Listed::member).collect();
                prop_assert_eq!(&**reader.borrow(), &expected);
                prop_assert_eq!(reader.has_changed().unwrap(), is_change);
            }
        }
    }
}
