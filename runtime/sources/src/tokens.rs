//! The token of a source, and those that the definitions in its files name.

use catalog::{Token, View};
use gocompat::settings::Key;
use rutter_core::{Denied, Diagnostic, Listed, Set};
use std::collections::BTreeSet;

/// The key of every source for its token.
pub const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs on a client agent, the secret of the token with which the source writes; without it, the agent's own permissions",
    "",
);

/// The different tokens that the instances of a set name.
pub fn named_in(set: &Set) -> Vec<Token> {
    let named = set.instances().filter_map(|it| Some(it.registration.token.as_ref()?.0.as_str()));
    named.collect::<BTreeSet<_>>().into_iter().map(Token::new).collect()
}

/// The set without the instances whose token may not register them, and a complaint for each.
pub fn permitted(view: &View, set: &Set) -> (Set, Vec<Diagnostic>) {
    let (mut permitted, mut complaints, mut denied) = (set.clone(), Vec::new(), Vec::new());
    let mut is_permitted = |listed: &Listed| {
        let (instance, Some(token)) = (&listed.registration.instance, &listed.registration.token)
        else {
            return true;
        };
        let Err(why) =
            Denied::unless(view, &Token::new(&token.0), |it| it.require_for_instance(instance))
        else {
            return true;
        };
        complaints.push(Diagnostic {
            cause: "permission denied",
            detail: format!("instance {}: {why}", instance.id),
        });
        denied.push(instance.id.clone());
        false
    };
    for (key, _, item) in set.changes(&Set::default()) {
        let mut item = item.cloned().unwrap_or_default();
        item.instances.retain(&mut is_permitted);
        permitted.put(key, item);
    }
    permitted.ended.extend(denied);
    (permitted, complaints)
}
