//! What Marathon sends.

use mesos::marathon::sse::{Event, Parser};
use mesos::marathon::{app, events as actions, pods, ports};

/// A stream of events, which may be cut anywhere.
pub fn events(bytes: &[u8]) {
    let read = |parts: &[&[u8]]| {
        let mut parser = Parser::default();
        let mut events = Vec::<Event>::new();
        let mut parts = parts.iter();
        let read = parts.try_for_each(|part| parser.read(part, &mut |event| events.push(event)));
        (events, read)
    };
    let whole = read(&[bytes]);
    let (first, second) = bytes.split_at(bytes.len() / 2);
    assert_eq!(read(&[first, second]), whole, "the parts matter");
    for event in whole.0 {
        // An error is answered by reading everything.
        let _ = actions::action(&event.kind, &event.data);
    }
}

/// A response with apps or pods.
pub fn apps(bytes: &[u8]) {
    for read in [app::many(bytes), pods::many(bytes)].into_iter().flatten() {
        for app in &read.apps {
            assert!(!app.id.is_empty(), "an app without a name");
            for task in &app.tasks {
                let definition = task.definition.as_ref().unwrap_or(&app.definition);
                let ports = ports::of_task(&definition.ports, &task.host_ports);
                assert!(ports.iter().all(|port| port.number > 0), "a port without a number");
                task.phase(definition.checks);
            }
        }
    }
}
