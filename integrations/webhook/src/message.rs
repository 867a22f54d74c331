//! Fills in the body of a request: pure.
//!
//! A template is a JSON document, and placeholders are replaced only inside its strings. So no name and no output of a check
//! can change the document's structure.

use jiff::{SignedDuration, Timestamp};
use model::Folded;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Alertmanager resolves an alert that is not repeated for so long. That is long enough for another node to take over.
const VALIDITY: SignedDuration = SignedDuration::from_mins(15);

/// The end of an alert that is not repeated.
const NEVER: &str = "9999-01-01T00:00:00Z";

/// The most bytes of a text for Slack, which recommends at most 4,000 characters.
const MAX_SLACK_TEXT: usize = 3_900;

/// What is wrong with a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// It has fewer healthy instances than it needs, or some of its instances keep crashing or failing requests.
    Degraded,
    /// It has no healthy instance, or keeps losing its last one.
    #[default]
    Down,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Alert {
    pub level: Level,
    pub began: Timestamp,
}

/// That an alert is firing or has ended.
#[derive(Clone, Default)]
pub struct Event<'e> {
    pub service: Folded,
    pub datacenter: &'e str,
    pub alert: Alert,
    /// Why the alert is firing; `None` if it has ended.
    pub cause: Option<String>,
    pub time: Timestamp,
}

/// The kinds of receivers that have rules of their own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Plain,
    /// Accepts one message per second.
    Slack,
    /// Keeps alerts only in memory, so they must be repeated.
    Alertmanager,
}

/// A body whose placeholders are all known.
pub struct Template {
    document: Value,
    pub dialect: Dialect,
}

impl Level {
    pub fn word(self) -> &'static str {
        match self {
            Level::Degraded => "degraded",
            Level::Down => "down",
        }
    }

    fn alert_name(self) -> &'static str {
        match self {
            Level::Degraded => "RutterServiceDegraded",
            Level::Down => "RutterServiceDown",
        }
    }
}

impl Template {
    /// Reads the key `body`.
    pub fn parse(text: &str) -> Result<Template, String> {
        let mut document = match text {
            "json" => json!({
                "Service": "{{service}}",
                "Datacenter": "{{datacenter}}",
                "Status": "{{status}}",
                "Cause": "{{cause}}",
                "Time": "{{time}}",
            }),
            "slack" => json!({ "text": "{{slack_summary}}", "mrkdwn": false }),
            "alertmanager" => json!([{
                "labels": { "alertname": "{{alert_name}}", "service": "{{service}}", "datacenter": "{{datacenter}}" },
                "annotations": { "summary": "{{summary}}" },
            }]),
            own => serde_json::from_str(own).map_err(|error| {
                format!("body must be json, slack, alertmanager or a JSON document: {error}")
            })?,
        };

        // Users write their own documents for these receivers too, for example to add a label.
        let dialect = if document[0]["labels"].is_object() {
            add_times(&mut document);
            Dialect::Alertmanager
        } else if document.to_string().contains("slack_summary") {
            Dialect::Slack
        } else {
            Dialect::Plain
        };

        fill(&mut document.clone(), &Event::default(), dialect)?;
        Ok(Template { document, dialect })
    }

    /// The body for events, oldest first. Only Alertmanager takes several, and any other receiver gets the last event.
    pub fn render(&self, events: &[Event<'_>]) -> String {
        let mut documents = events.iter().map(|event| self.filled(event));
        if self.dialect != Dialect::Alertmanager {
            return documents.next_back().unwrap_or_default().to_string();
        }

        // Labels identify an alert. The end of an earlier alert must not resolve a later one with the same labels.
        let mut by_labels = BTreeMap::new();
        for document in documents {
            for alert in document.as_array().into_iter().flatten() {
                by_labels.insert(alert["labels"].to_string(), alert.clone());
            }
        }
        Value::from_iter(by_labels.into_values()).to_string()
    }

    fn filled(&self, event: &Event<'_>) -> Value {
        let mut document = self.document.clone();
        fill(&mut document, event, self.dialect).expect("`parse` has tried the placeholders");

        document
    }
}

/// Without `startsAt`, Alertmanager would take the end of an alert for its start.
fn add_times(alerts: &mut Value) {
    for alert in alerts.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        alert.entry("startsAt").or_insert_with(|| "{{starts_at}}".into());
        alert.entry("endsAt").or_insert_with(|| "{{ends_at}}".into());
    }
}

impl Event<'_> {
    fn value_of(&self, placeholder: &str, dialect: Dialect) -> Result<String, String> {
        let is_firing = self.cause.is_some();

        Ok(match placeholder {
            "service" => self.service.to_string(),
            "datacenter" => self.datacenter.to_owned(),
            "status" => if is_firing { self.alert.level.word() } else { "up" }.to_owned(),
            "cause" => self.cause.clone().unwrap_or_default(),
            "summary" => self.summary(dialect),
            "slack_summary" => for_slack(&self.summary(dialect)),
            "alert_name" => self.alert.level.alert_name().to_owned(),
            // The alert may have begun on a node whose clock is ahead, and Alertmanager refuses an end before the start.
            "starts_at" => self.alert.began.min(self.time).to_string(),
            "ends_at" if is_firing && dialect == Dialect::Alertmanager => {
                (self.time + VALIDITY).to_string()
            }
            "ends_at" if is_firing => NEVER.to_owned(),
            "ends_at" | "time" => self.time.to_string(),
            unknown => return Err(format!("body has the unknown placeholder {unknown:?}")),
        })
    }

    fn summary(&self, dialect: Dialect) -> String {
        let Event { service, datacenter, .. } = self;
        let level = self.alert.level.word();

        match &self.cause {
            Some(cause) => format!("{service} in {datacenter} is {level}: {cause}"),
            // Alertmanager also hears of the end of an alert that another level replaces, which is no recovery.
            None if dialect == Dialect::Alertmanager => {
                format!("{service} in {datacenter} was {level}")
            }
            None => format!("{service} in {datacenter} has recovered"),
        }
    }
}

/// Escapes and shortens a text. In Slack, `<!channel>` would notify everybody.
fn for_slack(text: &str) -> String {
    let mut escaped = String::new();

    for character in text.chars() {
        match character {
            _ if escaped.len() >= MAX_SLACK_TEXT => return escaped + "…",
            '&' => escaped += "&amp;",
            '<' => escaped += "&lt;",
            '>' => escaped += "&gt;",
            other => escaped.push(other),
        }
    }
    escaped
}

fn fill(value: &mut Value, event: &Event<'_>, dialect: Dialect) -> Result<(), String> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill(item, event, dialect))?,
        Value::Object(fields) => {
            fields.values_mut().try_for_each(|field| fill(field, event, dialect))?
        }
        Value::String(text) => *text = fill_text(text, event, dialect)?,
        _ => {}
    }
    Ok(())
}

fn fill_text(mut rest: &str, event: &Event<'_>, dialect: Dialect) -> Result<String, String> {
    let mut filled = String::new();

    while let Some((before, opened)) = rest.split_once("{{") {
        let (placeholder, after) = opened.split_once("}}").ok_or("body has `{{` without `}}`")?;
        filled += before;
        filled += &event.value_of(placeholder.trim(), dialect)?;
        rest = after;
    }

    Ok(filled + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_causes_stay_text() {
        let event = Event {
            service: Folded::new(r#"a","b":"{{cause}}"#),
            datacenter: "dc1",
            cause: Some("<!channel>\n".to_owned()),
            ..Event::default()
        };
        let render = |body| {
            serde_json::from_str::<Value>(
                &Template::parse(body).unwrap().render(std::slice::from_ref(&event)),
            )
            .unwrap()
        };

        assert_eq!(
            render(r#"{"a": ["{{ service }} is {{status}}"]}"#),
            json!({ "a": [r#"a","b":"{{cause}} is down"#] })
        );
        assert_eq!(
            render("slack")["text"],
            format!("{} in dc1 is down: &lt;!channel&gt;\n", event.service)
        );
    }

    #[test]
    fn a_long_text_for_slack_is_cut_between_its_escapes() {
        let text = for_slack(&"é<".repeat(5_000));

        assert!(text.len() < 4_000 && text.ends_with("&lt;…"), "{text}");
    }

    #[test]
    fn a_change_of_level_resolves_only_an_alert_with_other_labels() {
        let degraded = Alert { level: Level::Degraded, ..Alert::default() };
        let events = [
            Event { alert: degraded, ..Event::default() },
            Event { cause: Some(String::new()), ..Event::default() },
        ];

        for (body, expected) in [
            ("alertmanager", &["1970-01-01T00:00:00Z", "1970-01-01T00:15:00Z"][..]),
            (r#"[{"labels": {"alertname": "Own"}}]"#, &["1970-01-01T00:15:00Z"]),
        ] {
            let rendered = Template::parse(body).unwrap().render(&events);
            let alerts: Vec<Value> = serde_json::from_str(&rendered).unwrap();

            let ends = Vec::from_iter(alerts.iter().filter_map(|alert| alert["endsAt"].as_str()));
            assert_eq!(ends, expected, "{body}");
        }
    }

    #[test]
    fn a_wrong_body_is_refused_with_its_cause() {
        for (body, cause) in [
            ("teams", "must be json"),
            (r#""{{name}}""#, "unknown placeholder"),
            (r#""{{service""#, "without"),
        ] {
            assert!(Template::parse(body).is_err_and(|error| error.contains(cause)), "{body}");
        }
    }
}
