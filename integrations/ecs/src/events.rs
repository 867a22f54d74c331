//! Parses the events that EventBridge delivers, directly or wrapped in a notification of SNS.
//!
//! Unknown members and unknown kinds of events are ignored, since AWS adds both without notice.

use super::documents::{Task, last_segment, remove_nulls};
use serde_json::Value;

/// The longest task id that is accepted: that of an instance in Cloud Map.
const MAX_ID: usize = 64;

/// What a message means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A task has changed.
    Task(Box<Task>),
    /// The scheduler reports on a service.
    Service {
        /// The service's ARN.
        arn: String,
        /// The report, such as `SERVICE_STEADY_STATE`.
        name: String,
    },
    /// SNS delivers nothing until this URL is requested.
    Subscription(String),
    /// An event that says nothing about instances.
    Other,
}

/// What is wrong with a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The message, or the event in a notification, is not JSON. The text is the parser's.
    #[error("it is not JSON: {0}")]
    NotJson(String),
    /// The message is JSON, but does not say which kind of event it is.
    #[error("it is no event of EventBridge: detail-type is missing")]
    NotAnEvent,
    /// The event's detail does not have the shape of a task. The text is the parser's.
    #[error("detail: {0}")]
    InvalidTask(String),
    /// This member of the task is missing or empty.
    #[error("detail.{0} is missing")]
    MissingMember(&'static str),
    /// The task's id is too long, or has other characters than ASCII letters, digits and hyphens.
    #[error("detail.taskArn does not end with the id of a task")]
    InvalidTaskId,
}

/// Parses a message.
pub fn parse(message: &[u8]) -> Result<Event, ParseError> {
    let mut event = json(message)?;
    match (event["Type"].as_str(), event["Message"].as_str()) {
        (Some("SubscriptionConfirmation"), _) => {
            return Ok(Event::Subscription(text(&event["SubscribeURL"])));
        }
        (Some("UnsubscribeConfirmation"), _) => return Ok(Event::Other),
        (_, Some(inner)) => event = json(inner.as_bytes())?,
        _ => {}
    }
    let Some(kind) = event["detail-type"].as_str() else {
        return Err(ParseError::NotAnEvent);
    };
    match (event["source"].as_str(), kind) {
        (Some("aws.ecs"), "ECS Task State Change") => task(event["detail"].take()),
        (Some("aws.ecs"), "ECS Service Action") => Ok(Event::Service {
            arn: text(&event["resources"][0]),
            name: text(&event["detail"]["eventName"]),
        }),
        _ => Ok(Event::Other),
    }
}

fn json(bytes: &[u8]) -> Result<Value, ParseError> {
    serde_json::from_slice(bytes).map_err(|error| ParseError::NotJson(error.to_string()))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn task(mut detail: Value) -> Result<Event, ParseError> {
    remove_nulls(&mut detail);
    // Tags come only from `DescribeTasks`, so a member of this name must not make an event invalid.
    if let Some(members) = detail.as_object_mut() {
        members.remove("tags");
    }

    let task: Task = serde_json::from_value(detail)
        .map_err(|error| ParseError::InvalidTask(error.to_string()))?;
    let required = [
        ("taskArn", task.id()),
        ("clusterArn", last_segment(&task.cluster_arn)),
        ("lastStatus", &task.last_status),
        ("taskDefinitionArn", &task.task_definition_arn),
    ];
    if let Some((name, _)) = required.iter().find(|(_, value)| value.is_empty()) {
        return Err(ParseError::MissingMember(name));
    }
    let fits = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    if task.id().len() > MAX_ID || !task.id().chars().all(fits) {
        return Err(ParseError::InvalidTaskId);
    }
    Ok(Event::Task(Box::new(task)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn event() -> Value {
        json!({
            "version": "0", "detail-type": "ECS Task State Change", "source": "aws.ecs", "new": [1],
            "detail": {
                "taskArn": "arn:aws:ecs:us-east-1:123456789012:task/tutorial/16be",
                "clusterArn": "arn:aws:ecs:us-east-1:123456789012:cluster/tutorial",
                "taskDefinitionArn": "arn:aws:ecs:us-east-1:123456789012:task-definition/web:1",
                "group": "service:web", "lastStatus": "RUNNING", "version": 3, "startedBy": null,
                "updatedAt": "2026-11-20T16:53:13.2Z",
                "containers": [{
                    "name": "app",
                    "networkBindings": [{ "bindIP": "0.0.0.0", "containerPort": 80, "hostPort": 32768 }],
                }],
            },
        })
    }

    fn parsed(message: &Value) -> Result<Event, ParseError> {
        parse(message.to_string().as_bytes())
    }

    #[test]
    fn a_task_is_read_from_an_event_and_from_a_notification_with_it() {
        let Ok(Event::Task(task)) = parsed(&event()) else { panic!("no task") };
        assert_eq!((task.id(), task.service(), task.version), ("16be", Some("web"), 3));
        assert_eq!(task.containers[0].network_bindings[0].host_port, 32768);
        let wrapped = json!({ "Type": "Notification", "Message": event().to_string() });
        assert_eq!(parsed(&wrapped), Ok(Event::Task(task)));
    }

    #[test]
    fn other_messages_change_no_task() {
        let of = |source, kind| {
            let detail = json!({ "eventName": "SERVICE_STEADY_STATE" });
            json!({ "source": source, "detail-type": kind, "resources": ["a"], "detail": detail })
        };
        let steady = Event::Service { arn: "a".into(), name: "SERVICE_STEADY_STATE".into() };
        let confirm =
            json!({ "Type": "SubscriptionConfirmation", "SubscribeURL": "u", "Message": "m" });
        for (message, expected) in [
            (of("aws.ecs", "ECS Service Action"), steady),
            (of("aws.ecs", "ECS Container Instance State Change"), Event::Other),
            (of("mine", "ECS Task State Change"), Event::Other),
            (confirm, Event::Subscription("u".into())),
        ] {
            assert_eq!(parsed(&message), Ok(expected), "{message}");
        }
    }

    #[test]
    fn the_error_says_what_is_wrong_with_a_message() {
        let with = |name: &str, value: Value| {
            let mut event = event();
            event["detail"][name] = value;
            event.to_string()
        };
        for (message, expected) in [
            ("{".to_owned(), "it is not JSON"),
            ("[]".to_owned(), "it is no event of EventBridge"),
            (json!({ "Message": "hello" }).to_string(), "it is not JSON"),
            (with("taskArn", Value::Null), "detail.taskArn is missing"),
            (with("taskArn", json!("task/a b")), "detail.taskArn does not end with"),
            (with("lastStatus", json!("")), "detail.lastStatus is missing"),
            (with("version", json!("3")), "detail: invalid type"),
        ] {
            let error = parse(message.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{message}: {error}");
        }
    }
}
