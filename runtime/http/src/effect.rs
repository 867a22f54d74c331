//! Reports the effect of a change on the table of names, and refuses the harm that nobody has asked for.

use crate::call::Call;
use crate::problem::Problem;
use api::{ConsequenceKind, Effect};
use catalog::Authorizer;
use catalog::names::effect::{Consequence, Kind};
use catalog::names::{Entry, Target};
use http::StatusCode;

/// The most consequences in a response.
pub const MAX_CONSEQUENCES: usize = 100;

/// The most side effects that a refusal names.
const MAX_NAMED: usize = 5;

/// How a request wants its change to be made.
#[derive(Debug, Clone, Copy)]
pub struct Mode {
    /// Whether harmful side effects are accepted.
    pub force: bool,
    /// Whether nothing is written.
    pub dry_run: bool,
}

impl Mode {
    /// From the parameters `force` and `dry-run`.
    pub fn of(call: &Call) -> Mode {
        let is_set = |name| call.query.has(name) && call.query.first(name) != Some("false");

        Mode { force: is_set("force"), dry_run: is_set("dry-run") }
    }

    /// Refuses an effect with side effects, unless they are accepted. A dry run is refused as the change would be.
    pub fn check(self, effect: &Effect) -> Result<(), Problem> {
        let harms = Vec::from_iter(effect.consequences.iter().filter(|it| it.is_side_effect));
        if self.force || harms.is_empty() {
            return Ok(());
        }

        let mut deeds = Vec::from_iter(harms.iter().take(MAX_NAMED).map(|harm| deed(harm)));
        if harms.len() > MAX_NAMED {
            deeds.push("do more, which -dry-run -force lists".to_owned());
        }
        Err(conflict(format!(
            "the change would {}; afterwards {}; nothing changed. Use -force to make it anyway",
            deeds.join(", and "),
            harms[0].text
        )))
    }
}

/// A harm as words to follow "would".
fn deed(api::Consequence { name, kind, .. }: &api::Consequence) -> String {
    match kind {
        ConsequenceKind::Down => format!("take {name} down"),
        ConsequenceKind::Exposed => format!("expose {name}"),
        ConsequenceKind::Plain => format!("serve {name} without HTTPS"),
        ConsequenceKind::Unprotected => format!("remove the protection of {name}"),
        ConsequenceKind::Certificate => format!("remove the certificate of {name}"),
        ConsequenceKind::New
        | ConsequenceKind::Switched
        | ConsequenceKind::Restricted
        | ConsequenceKind::Paused
        | ConsequenceKind::Resumed => {
            format!("change {name}")
        }
    }
}

/// The refusal of a change of the names.
pub fn conflict(text: String) -> Problem {
    Problem::Own { status: StatusCode::CONFLICT, code: "RouteConflict", text }
}

/// Describes consequences for a caller. `is_asked` tells whether the request says that a harm should happen.
pub fn describe(
    consequences: &[Consequence],
    permissions: &Authorizer,
    is_asked: impl Fn(&Consequence) -> bool,
) -> Effect {
    let mut all =
        Vec::from_iter(consequences.iter().map(|it| (it.kind.is_harm() && !is_asked(it), it)));
    all.sort_by_key(|(is_side_effect, _)| !is_side_effect);

    let shown = all.iter().take(MAX_CONSEQUENCES).map(|(is_side_effect, consequence)| {
        let (kind, clause) = words(consequence, permissions);
        let name = consequence.name.to_string();

        api::Consequence {
            text: format!("{name} {clause}"),
            name,
            kind,
            is_side_effect: *is_side_effect,
        }
    });
    Effect {
        consequences: shown.collect(),
        omitted: all.len().saturating_sub(MAX_CONSEQUENCES),
        left_behind: Vec::new(),
    }
}

fn words(
    Consequence { kind, before, after, .. }: &Consequence,
    permissions: &Authorizer,
) -> (ConsequenceKind, String) {
    let Some(after) = after else { return (ConsequenceKind::Down, "leads nowhere".to_owned()) };
    let target = target(after, permissions);

    match kind {
        Kind::Down if after.protection.admits_nobody() => (
            ConsequenceKind::Down,
            "admits nobody, because a client must be in its networks and in those of its site"
                .to_owned(),
        ),
        Kind::Down => (
            ConsequenceKind::Down,
            format!("is down, because it has no healthy instance of {target}"),
        ),
        Kind::Exposed => (ConsequenceKind::Exposed, format!("is served by {}", audience(after))),
        Kind::Plain => (ConsequenceKind::Plain, "is served in plain text".to_owned()),
        Kind::Unprotected => {
            let has_lost_password = !after.protection.has_password()
                && before.as_ref().is_some_and(|it| it.protection.has_password());
            let clause =
                if has_lost_password { "loses the password" } else { "admits further networks" };
            (ConsequenceKind::Unprotected, clause.to_owned())
        }
        Kind::Certificate => {
            (ConsequenceKind::Certificate, "no longer has its certificate".to_owned())
        }
        Kind::New => match &after.serving.redirect {
            Some(host) => (ConsequenceKind::New, format!("redirects to {host}")),
            None => (ConsequenceKind::New, format!("leads to {target}")),
        },
        Kind::Switched => (ConsequenceKind::Switched, format!("leads to {target}")),
        Kind::Restricted => {
            (ConsequenceKind::Restricted, format!("is served {}", restrictions(after)))
        }
        Kind::Paused => match &after.serving.redirect {
            Some(host) => {
                (ConsequenceKind::Paused, format!("redirects to {host}, which is paused"))
            }
            None => (ConsequenceKind::Paused, "is paused, and answers 503".to_owned()),
        },
        Kind::Resumed => match &after.serving.redirect {
            Some(host) => {
                (ConsequenceKind::Resumed, format!("redirects to {host}, whose pause ends"))
            }
            None => (ConsequenceKind::Resumed, format!("leads to {target} again")),
        },
    }
}

fn target(entry: &Entry, permissions: &Authorizer) -> String {
    let (service, tag) = match &entry.target {
        Target::Route(stored) => (stored.route.service.as_str(), stored.route.tag.as_ref()),
        Target::Labels(service) => (service.as_str(), None),
    };

    match tag {
        _ if !permissions.service_read(service) => {
            "a service that the token may not read".to_owned()
        }
        Some(tag) => format!("{service} with the tag {tag}"),
        None => service.to_owned(),
    }
}

fn audience(entry: &Entry) -> String {
    match &entry.exposure.group {
        Some(group) => format!("the load balancers of the group {group}"),
        None if entry.name.port().is_some() => "all proxies, on loopback".to_owned(),
        None => "all load balancers".to_owned(),
    }
}

fn restrictions(entry: &Entry) -> String {
    let mut text = format!("by {}", audience(entry));

    if entry.exposure.is_https {
        text += ", with HTTPS";
    }
    let protection = &entry.protection;
    if protection.has_password() {
        text += ", with a password";
    }
    if !protection.admitted.is_empty() || !protection.networks.is_empty() {
        text += ", to some networks only";
    }
    text
}
