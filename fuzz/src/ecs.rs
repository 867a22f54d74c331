//! The events of ECS.

use bundle::ecs::events::{self, Event};

/// A task has an id that is one label of a DNS name, and is the same in a notification of SNS.
pub fn event(bytes: &[u8]) {
    let Ok(Event::Task(task)) = events::parse(bytes) else { return };
    assert!(!task.id().is_empty() && task.id().is_ascii() && !task.id().contains('.'));
    let message = String::from_utf8_lossy(bytes);
    // A notification is not unwrapped twice. An escape could hide the name of its member.
    if !message.contains("Message") && !message.contains('\\') {
        let wrapped = serde_json::json!({ "Type": "Notification", "Message": message });
        assert_eq!(events::parse(wrapped.to_string().as_bytes()), Ok(Event::Task(task)));
    }
}
