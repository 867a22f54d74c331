//! The token of a source, and those that the definitions in its files name.

use catalog::{Token, View};
use lang::settings::Key;
use seams::{Complaint, Denied, Set};
use std::collections::BTreeSet;

/// The key of every source for its token.
pub const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs on a client agent, the secret of the token with which the source writes; without it, the agent's own permissions",
    "",
);

/// The different tokens that the instances of a set name.
pub fn named_in(set: &Set) -> Vec<Token> {
    let named =
        set.instances.iter().filter_map(|it| Some(it.registration.token.as_ref()?.0.as_str()));
    named.collect::<BTreeSet<_>>().into_iter().map(Token::new).collect()
}

/// The set without the instances whose token may not register them, and a complaint for each.
pub fn permitted(view: &View, set: &Set) -> (Set, Vec<Complaint>) {
    let (mut permitted, mut complaints) = (set.clone(), Vec::new());
    permitted.instances.retain(|listed| {
        let (instance, Some(token)) = (&listed.registration.instance, &listed.registration.token)
        else {
            return true;
        };
        let Err(why) =
            Denied::unless(view, &Token::new(&token.0), |it| it.require_for_instance(instance))
        else {
            return true;
        };
        complaints.push(Complaint {
            cause: "permission denied",
            detail: format!("instance {}: {why}", instance.id),
        });
        permitted.ended.insert(instance.id.clone());
        false
    });
    (permitted, complaints)
}
