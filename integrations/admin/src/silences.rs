//! `/v1/rutter/silences/:kind`: declares findings as intended, so that they raise no alert and no exit code.
//!
//! A silence is a config entry of a private kind. So it is replicated and backed up, and older versions store it too.

use catalog::acl::config_entries::SILENCE;
use catalog::{Command, IfCached, View};
use model::{ConfigEntry, Folded, Nanos, Tenant, Timestamp};
use rutter_core::{CatalogReader, Component, Finding, FindingKind};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;

/// The most silences of a datacenter. Further ones are refused.
const MAX_SILENCES: usize = 256;

/// The most bytes of a name or a reason.
const MAX_TEXT: usize = 256;

/// How long a client agent waits for the silences.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Selects findings by their kind and subject. An empty name matches every subject.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Silence {
    #[serde(rename = "FindingKind")]
    pub kind: String,
    pub node: String,
    pub service: String,
    pub component: String,
    pub reason: String,
    /// In the cluster's time, as milliseconds since 1970.
    pub expires_ms: Option<u64>,
}

impl Silence {
    /// Whether it selects this finding.
    pub fn matches(&self, finding: &Finding) -> bool {
        let subject = &finding.subject;

        self.kind == finding.kind.word()
            && selects(&self.node, &subject.node)
            && selects(&self.service, &subject.service)
            && selects(&self.component, subject.component.as_ref().map_or("", Component::name))
    }

    fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_ms.is_some_and(|expiry| expiry <= now.0)
    }

    /// The name of its entry. A silence replaces an earlier one that selects the same findings.
    fn name(&self) -> String {
        let name = json!([self.kind, self.node, self.service, self.component]).to_string();
        Folded::new(&name).as_str().to_owned()
    }

    fn put(&self) -> Command {
        let name = self.name();
        let mut body = json!(self);
        body["Kind"] = SILENCE.into();
        body["Name"] = name.as_str().into();

        let entry =
            ConfigEntry { kind: SILENCE.into(), name: name.into(), body: body.to_string().into() };
        Command::PutConfigEntry(Box::new(entry), None)
    }

    fn remove(&self) -> Command {
        Command::RemoveConfigEntry {
            kind: SILENCE.into(),
            name: self.name().into(),
            unchanged: None,
        }
    }
}

fn selects(selector: &str, name: &str) -> bool {
    selector.is_empty() || Folded::same(selector, name)
}

fn stored(view: &View) -> IfCached<Vec<Silence>> {
    let entries = view.config_entries(Tenant::DEFAULT, SILENCE)?.value;
    Ok(entries.iter().filter_map(|entry| serde_json::from_str(&entry.body).ok()).collect())
}

/// The silences that are in effect. If a client agent cannot fetch them, nothing is silenced.
pub(crate) async fn active(reader: &dyn CatalogReader) -> Vec<Silence> {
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
    silence.expires_ms = lifetime(&call)?.map(|lifetime| now.after(lifetime).0);
    if FindingKind::named(&silence.kind).is_none() {
        return Err(Problem::Bad(format!(
            "there is no kind of finding {:?}; `rutter operator silence` lists the kinds of the current findings",
            silence.kind
        )));
    }

    let mut others = call.evaluate_current(|view: &View| Ok(stored(view)?)).await?;
    others.retain(|other| other.name() != silence.name());
    let expired = others.extract_if(.., |other| other.has_expired(now));
    let mut commands = Vec::from_iter(expired.map(|other| other.remove()));
    if others.len() >= MAX_SILENCES {
        return Err(Problem::Bad(format!(
            "a datacenter has at most {MAX_SILENCES} silences; remove one first"
        )));
    }

    commands.push(silence.put());
    call.write(call.here(), &permissions, commands, "").await?;
    Ok(Answer::json(&true))
}

/// `DELETE`: removes the silence with exactly this kind and these names. Returns whether there was one.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    Problem::unless(permissions.operator_write(), "operator:write", "")?;

    let silence = requested(&call)?;
    let all = call.evaluate_current(|view: &View| Ok(stored(view)?)).await?;
    let exists = all.iter().any(|other| other.name() == silence.name());

    if exists {
        call.write(call.here(), &permissions, vec![silence.remove()], "").await?;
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
        expires_ms: None,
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

            assert_eq!(silence.matches(&finding), expected, "{names:?}");
        }
    }
}
