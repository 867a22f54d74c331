//! Fills in the body of a request: pure.
//!
//! A template is a JSON document, and placeholders are replaced only inside its strings. So no name and no output of a check
//! can change the document's structure.

use jiff::Timestamp;
use serde_json::{Value, json};

/// Alertmanager takes an alert for resolved unless it is repeated or names its end.
const NEVER: &str = "9999-01-01T00:00:00Z";

/// That a service has gone down or has recovered.
#[derive(Default)]
pub struct Event<'e> {
    pub service: &'e str,
    pub datacenter: &'e str,
    /// Why the service is down; `None` if it has recovered.
    pub cause: Option<&'e str>,
    pub time: Timestamp,
}

/// A body whose placeholders are all known.
pub struct Template(Value);

impl Template {
    /// Reads the key `body`.
    pub fn parse(text: &str) -> Result<Template, String> {
        let document = match text {
            "json" => json!({
                "Service": "{{service}}",
                "Datacenter": "{{datacenter}}",
                "Status": "{{status}}",
                "Cause": "{{cause}}",
                "Time": "{{time}}",
            }),
            "slack" => json!({ "text": "{{slack_summary}}", "mrkdwn": false }),
            "alertmanager" => json!([{
                "labels": { "alertname": "RutterServiceDown", "service": "{{service}}", "datacenter": "{{datacenter}}" },
                "annotations": { "summary": "{{summary}}" },
                "endsAt": "{{ends_at}}",
            }]),
            own => serde_json::from_str(own).map_err(|error| {
                format!("body must be json, slack, alertmanager or a JSON document: {error}")
            })?,
        };

        fill(&mut document.clone(), &Event::default())?;
        Ok(Template(document))
    }

    pub fn render(&self, event: &Event<'_>) -> String {
        let mut document = self.0.clone();
        fill(&mut document, event).expect("`parse` has tried the placeholders");

        document.to_string()
    }
}

impl Event<'_> {
    fn value_of(&self, placeholder: &str) -> Result<String, String> {
        let is_down = self.cause.is_some();

        Ok(match placeholder {
            "service" => self.service.to_owned(),
            "datacenter" => self.datacenter.to_owned(),
            "status" => if is_down { "down" } else { "up" }.to_owned(),
            "cause" => self.cause.unwrap_or_default().to_owned(),
            "summary" => self.summary(),
            // In Slack, `<!channel>` would notify everybody.
            "slack_summary" => {
                self.summary().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
            }
            "ends_at" if is_down => NEVER.to_owned(),
            "ends_at" | "time" => self.time.to_string(),
            unknown => return Err(format!("body has the unknown placeholder {unknown:?}")),
        })
    }

    fn summary(&self) -> String {
        let Event { service, datacenter, .. } = self;

        match self.cause {
            Some(cause) => format!("{service} in {datacenter} is down: {cause}"),
            None => format!("{service} in {datacenter} has recovered"),
        }
    }
}

fn fill(value: &mut Value, event: &Event<'_>) -> Result<(), String> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill(item, event))?,
        Value::Object(fields) => fields.values_mut().try_for_each(|field| fill(field, event))?,
        Value::String(text) => *text = fill_text(text, event)?,
        _ => {}
    }
    Ok(())
}

fn fill_text(mut rest: &str, event: &Event<'_>) -> Result<String, String> {
    let mut filled = String::new();

    while let Some((before, opened)) = rest.split_once("{{") {
        let (placeholder, after) = opened.split_once("}}").ok_or("body has `{{` without `}}`")?;
        filled += before;
        filled += &event.value_of(placeholder.trim())?;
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
            service: r#"a","b":"{{cause}}"#,
            datacenter: "dc1",
            cause: Some("<!channel>\n"),
            ..Event::default()
        };
        let render = |body| {
            serde_json::from_str::<Value>(&Template::parse(body).unwrap().render(&event)).unwrap()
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
