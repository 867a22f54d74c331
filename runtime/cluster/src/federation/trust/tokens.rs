//! Compares the tokens that another datacenter owns with their copies here. This module does no I/O.

use catalog::acl::Change;
use catalog::{IfCached, View};
use model::Tenant;
use model::acl::{Kind, Object, Token};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The tokens in a view that belong to the datacenter `home`, by their accessors.
fn tokens_of<'v>(home: &str, view: &'v View) -> BTreeMap<Uuid, &'v Token> {
    let all = view.acl(Tenant::DEFAULT).all(Kind::Token).filter_map(|row| row.token());
    all.filter(|token| token.home.as_str() == home).map(|token| (token.accessor, token)).collect()
}

/// The changes that make the copies in `own` equal to the tokens of `home`, whose catalog is `theirs`.
pub(super) fn differences(home: &str, theirs: &View, own: &View) -> IfCached<Vec<Change>> {
    let originals = tokens_of(home, theirs);
    let mut copies = tokens_of(home, own);
    let mut changes = Vec::new();

    // Removals come first, so that their secrets are free. An update cannot change a secret.
    copies.retain(|accessor, copy| {
        let is_kept =
            originals.get(accessor).is_some_and(|original| original.digest == copy.digest);
        if !is_kept {
            changes.push(Change::Remove(Kind::Token.key(accessor)));
        }
        is_kept
    });

    for (accessor, original) in originals {
        match copies.get(&accessor) {
            Some(copy) if *copy == original => {}
            Some(_) => changes.push(Change::Update(Object::Token(original.clone()))),
            None => {
                let secret = theirs.secret_of(Tenant::DEFAULT, accessor)?.cloned();
                changes.push(Change::Create(Object::Token(original.clone()), secret));
            }
        }
    }
    Ok(changes)
}

/// The changes that remove all copies of the tokens of `home`.
pub(super) fn removals(home: &str, own: &View) -> Vec<Change> {
    tokens_of(home, own).keys().map(|accessor| Change::Remove(Kind::Token.key(accessor))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command, Entry, apply};
    use model::acl::Secret;
    use model::{Index, Timestamp};

    fn after(view: &View, changes: Vec<Change>) -> View {
        let commands = changes.into_iter().map(|change| Command::Acl(change.into())).collect();
        apply(view, [(Index(view.index().0 + 1), Entry::new(Timestamp(1), commands))]).view
    }

    fn token(id: u128, home: &str, secret: &str) -> Change {
        let token = Token { accessor: Uuid::from_u128(id), home: home.into(), ..Token::default() };
        Change::Create(Object::Token(token), Some(Secret(secret.into())))
    }

    fn valid_secrets(view: &View) -> String {
        let all = ["new", "replaced", "old", "deleted", "global", "third", "foreign"].into_iter();
        let valid = all.filter(|secret| {
            view.acl(Tenant::DEFAULT).presented(&catalog::Token::new(secret)).is_some()
        });
        Vec::from_iter(valid).join(" ")
    }

    #[test]
    fn a_datacenter_decides_only_about_its_own_tokens() {
        let empty = View::new(Acl::DENY);
        let theirs = after(
            &empty,
            vec![
                token(11, "dc2", "new"),
                token(12, "dc2", "replaced"),
                token(13, "dc3", "foreign"),
            ],
        );
        let own = after(
            &empty,
            vec![
                token(12, "dc2", "old"),
                token(14, "dc2", "deleted"),
                token(15, "", "global"),
                token(16, "dc3", "third"),
            ],
        );

        let copied = after(&own, differences("dc2", &theirs, &own).unwrap());
        assert_eq!(valid_secrets(&copied), "new replaced global third");
        assert!(differences("dc2", &theirs, &copied).unwrap().is_empty());

        assert_eq!(valid_secrets(&after(&copied, removals("dc2", &copied))), "global third");
    }
}
