//! `/v1/rutter/silences/:kind`: declares findings as intended, so that they raise no alert and no exit code.

use catalog::{Command, Silence, View};
use model::{Folded, Nanos, Tenant};
use rutter_core::{CatalogReader, Component, Finding, FindingKind};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;

/// The most silences of a datacenter. Further ones are refused.
const MAX_SILENCES: usize = 256;

/// The most bytes of a name or a reason.
const MAX_TEXT: usize = 256;

/// How long a client agent waits for the silences.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a silence selects a finding.
pub(crate) fn covers(silence: &Silence, finding: &Finding) -> bool {
    let subject = &finding.subject;

    silence.kind == finding.kind.word()
        && selects(&silence.node, &subject.node)
        && selects(&silence.service, &subject.service)
        && selects(&silence.component, subject.component.as_ref().map_or("", Component::name))
}

fn selects(selector: &str, name: &str) -> bool {
    selector.is_empty() || Folded::same(selector, name)
}

/// The silences that are in effect. If a client agent cannot fetch them, nothing is silenced.
pub(crate) async fn active(reader: &dyn CatalogReader) -> Vec<Silence> {
    let stored = |view: &View| view.silences(Tenant::DEFAULT);
    let fetched = rutter_core::evaluate(reader, reader.view(), FETCH_TIMEOUT, stored).await;

    let mut silences = fetched.unwrap_or_default();
    silences.retain(|silence| !silence.has_expired(reader.now()));
    silences
}

/// `PUT`: adds or replaces a silence, and removes those that have expired.
pub async fn put(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    Problem::unless(permissions.operator_write(), "operator:write", "")?;

    let now = call.here().reader.now();
    let mut silence = requested(&call)?;
    silence.expires = lifetime(&call)?.map(|lifetime| now.after(lifetime));
    if FindingKind::named(&silence.kind).is_none() {
        return Err(Problem::Bad(format!(
            "there is no kind of finding {:?}; `rutter operator silence` lists the kinds of the current findings",
            silence.kind
        )));
    }

    let mut others =
        call.evaluate_current(|view: &View| Ok(view.silences(Tenant::DEFAULT)?)).await?;
    others.retain(|other| other.key(Tenant::DEFAULT) != silence.key(Tenant::DEFAULT));
    let expired = others.extract_if(.., |other| other.has_expired(now));
    let mut commands = Vec::from_iter(expired.map(|other| Command::RemoveSilence(Box::new(other))));
    if others.len() >= MAX_SILENCES {
        return Err(Problem::Bad(format!(
            "a datacenter has at most {MAX_SILENCES} silences; remove one first"
        )));
    }

    commands.push(Command::PutSilence(Box::new(silence)));
    call.write(call.here(), &permissions, commands, "").await?;
    Ok(Answer::json(&true))
}

/// `DELETE`: removes the silence with exactly this kind and these names. Returns whether there was one.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    Problem::unless(permissions.operator_write(), "operator:write", "")?;

    let silence = requested(&call)?;
    let all = call.evaluate_current(|view: &View| Ok(view.silences(Tenant::DEFAULT)?)).await?;
    let exists = all.iter().any(|other| other.key(Tenant::DEFAULT) == silence.key(Tenant::DEFAULT));

    if exists {
        let command = Command::RemoveSilence(Box::new(silence));
        call.write(call.here(), &permissions, vec![command], "").await?;
    }
    Ok(Answer::json(&exists))
}

fn requested(call: &Call) -> Result<Silence, Problem> {
    Ok(Silence {
        kind: call.required_name("kind of finding")?,
        node: parameter(call, "node")?,
        service: parameter(call, "service")?,
        component: parameter(call, "component")?,
        reason: parameter(call, "reason")?,
        expires: None,
    })
}

fn parameter(call: &Call, name: &str) -> Result<String, Problem> {
    let value = call.query.given(name).unwrap_or_default();
    if value.len() > MAX_TEXT {
        return Err(Problem::Bad(format!("the {name} of a silence has at most {MAX_TEXT} bytes")));
    }
    Ok(value.to_owned())
}

fn lifetime(call: &Call) -> Result<Option<Nanos>, Problem> {
    let Some(text) = call.query.given("for") else { return Ok(None) };

    match gocompat::duration::parse(text) {
        Ok(nanos) if nanos > 0 => Ok(Some(Nanos(nanos))),
        _ => Err(Problem::Bad(format!(
            "`for` must be a positive duration such as 72h, not {text:?}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_matches_if_its_kind_and_all_its_names_do() {
        let finding = FindingKind::BadInput
            .about("n1", String::new())
            .about_service("web")
            .about_component(Component::Sink("vip/a".to_owned()));

        for (names, expected) in [
            (["bad-input", "", "", ""], true),
            (["bad-input", "N1", "web", "vip/a"], true),
            (["failing", "n1", "web", "vip/a"], false),
            (["bad-input", "n", "", ""], false),
            (["bad-input", "n1", "db", ""], false),
            (["bad-input", "n1", "", "vip/b"], false),
        ] {
            let [kind, node, service, component] = names.map(str::to_owned);
            let silence = Silence { kind, node, service, component, ..Silence::default() };

            assert_eq!(covers(&silence, &finding), expected, "{names:?}");
        }
    }
}
