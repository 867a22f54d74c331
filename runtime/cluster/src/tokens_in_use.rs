//! The ACL tokens that the components of a node use, and the findings that warn operators of expiring or missing
//! tokens.
//!
//! A server judges its own tokens and those of its agents, always against its present catalog. So a finding ends as
//! soon as the token is replaced or restored.

use catalog::{NodeKey, View};
use model::{Tenant, Timestamp};
use rutter_core::{Finding, FindingKind, TokenInUse};
use std::collections::BTreeMap;
use std::time::Duration;

/// A token is reported in the last quarter of its lifetime. These two constants bound the length of that period.
const SHORTEST_NOTICE: Duration = Duration::from_secs(3600);
const LONGEST_NOTICE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The tokens of this node, by the part of the process that has named them.
#[derive(Debug, Default)]
pub(crate) struct TokensInUse(BTreeMap<String, Vec<TokenInUse>>);

impl TokensInUse {
    /// Replaces the tokens of a part. Returns whether they have changed.
    pub fn set(&mut self, part: &str, mut tokens: Vec<TokenInUse>) -> bool {
        tokens.retain(|it| !it.token.is_anonymous());

        let old = self.0.remove(part).unwrap_or_default();
        let has_changed = old != tokens;
        if !tokens.is_empty() {
            self.0.insert(part.to_owned(), tokens);
        }

        has_changed
    }

    /// The tokens of all parts.
    pub fn iter(&self) -> impl Iterator<Item = &TokenInUse> {
        self.0.values().flatten()
    }
}

/// The finding about a token that a node uses, if it is missing, has expired or expires soon.
pub(crate) fn finding(
    view: &View,
    node: &str,
    used: &TokenInUse,
    now: Timestamp,
) -> Option<Finding> {
    // Without ACLs, no token is needed.
    view.acl_settings()?;

    let purpose = &used.purpose;
    let stored = view.acl(Tenant::DEFAULT).presented(&used.token).and_then(|row| row.token());
    let Some(token) = stored.filter(|token| token.expires.is_none_or(|end| now < end)) else {
        let text =
            format!("the token that {node} uses for {purpose} does not exist or has expired");
        return Some(
            FindingKind::TokenGone.about(node, text).about_service(service_of(view, node, purpose)),
        );
    };

    let end = token.expires?;
    let left = Duration::from_millis(end.0 - now.0);
    let lifetime = Duration::from_millis(end.0.saturating_sub(token.created.0));
    if left > notice(lifetime) {
        return None;
    }

    let left = match left.as_secs().div_ceil(60) {
        minutes @ ..120 => format!("{minutes} min"),
        minutes => format!("{} h", minutes / 60),
    };
    let text = format!("the token that {node} uses for {purpose} expires in {left}");
    Some(FindingKind::TokenExpires.about(node, text).about_service(service_of(view, node, purpose)))
}

/// The service of the registration that a purpose names; empty if it names none.
///
/// Agents send a purpose only as text. If the registration has not reached the catalog, its ID stands in for
/// the service, which it equals by default.
fn service_of<'v>(view: &'v View, node: &str, purpose: &'v str) -> &'v str {
    let node = NodeKey::new(Tenant::DEFAULT, &node.into());

    if let Some(id) = purpose.strip_prefix("the service ") {
        let row = view.instance(&node.instance(&id.into())).ok().flatten();
        row.map_or(id, |row| row.service.as_str())
    } else if let Some(id) = purpose.strip_prefix("the check ") {
        let row = view.check(&node.check(&id.into())).ok().flatten();
        row.map_or(id, |row| row.service.as_str())
    } else {
        ""
    }
}

/// How long before its end a token with this lifetime is reported.
fn notice(lifetime: Duration) -> Duration {
    (lifetime / 4).clamp(SHORTEST_NOTICE, LONGEST_NOTICE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_reported_in_the_last_quarter_of_its_life_within_limits() {
        let hours = |count: u64| Duration::from_secs(count * 3600);

        for (lifetime, expected) in [(1, 1), (24, 6), (365 * 24, 7 * 24)] {
            assert_eq!(notice(hours(lifetime)), hours(expected), "{lifetime} h");
        }
    }

    #[test]
    fn only_the_token_of_a_registration_is_about_a_service() {
        for (purpose, service) in [("the service web", "web"), ("the sink haproxy/edge", "")] {
            assert_eq!(service_of(&View::default(), "n1", purpose), service);
        }
    }
}
