//! Blue and green: two apps of Marathon with the same `HAPROXY_DEPLOYMENT_GROUP` are one app, while the new one replaces
//! the old one. The old one defines labels and ports, and as many of its tasks are drained as the new one replaces.

use super::super::app::{App, Condition, Task};
use crate::diagnostic::EdgeDiagnostic;
use model::{Owner, Text};
use std::collections::BTreeMap;

const GROUP: &str = "HAPROXY_DEPLOYMENT_GROUP";
const STARTED_AT: &str = "HAPROXY_DEPLOYMENT_STARTED_AT";
const TARGET: &str = "HAPROXY_DEPLOYMENT_TARGET_INSTANCES";
const NEW_INSTANCES: &str = "HAPROXY_DEPLOYMENT_NEW_INSTANCES";

/// An app, with what Marathon knows of it.
pub struct Member<'v> {
    /// The app.
    pub app: App,
    /// `None` for a service.
    pub marathon: Option<&'v model::App>,
    /// How many of its tasks get traffic although they are unhealthy. They replace no old ones.
    pub unhealthy: usize,
}

impl Member<'_> {
    fn label(&self, name: &str) -> Option<&Text> {
        self.app.definition.labels.get(name)
    }

    /// The id of the app that it belongs to.
    fn group(&self) -> Option<Text> {
        let group = self.label(GROUP)?.trim();
        let is_member = self.marathon.is_some() && !group.is_empty();
        is_member.then(|| Text::from(format!("/{}", group.trim_start_matches('/'))))
    }

    /// How many tasks the app should have.
    fn desired(&self) -> usize {
        let desired = self.marathon.map_or(0, |app| app.instances);
        usize::try_from(desired).unwrap_or(usize::MAX)
    }
}

/// The apps by id, with those of a group as one.
pub fn join(members: Vec<Member<'_>>, diagnostics: &mut Vec<EdgeDiagnostic>) -> Vec<App> {
    let mut groups: BTreeMap<(Text, Option<Owner>), Vec<Member<'_>>> = BTreeMap::new();
    let mut apps = Vec::with_capacity(members.len());
    for member in members {
        match member.group() {
            Some(group) => {
                groups.entry((group, member.app.source.clone())).or_default().push(member)
            }
            None => apps.push(member.app),
        }
    }
    if groups.is_empty() {
        return apps;
    }
    let mut joined = Vec::with_capacity(groups.len());
    for ((id, source), mut members) in groups {
        let mut namesakes =
            apps[apps.partition_point(|app| app.id < id)..].iter().take_while(|app| app.id == id);
        if namesakes.any(|app| app.source == source) {
            let first = &members[0].app.id;
            let id = id.escape_debug();
            let message = format_args!("label {GROUP}: there is an app {id}; use another name");
            diagnostics.push(EdgeDiagnostic::of_app(first, "label cannot be used", message));
            continue;
        }
        // The stable sort keeps the order of ids.
        members.sort_by_key(|member| member.label(STARTED_AT).cloned());
        let member = members.into_iter().reduce(replace).expect("a group has a member");
        joined.push(App { id, ..member.app });
    }
    apps.append(&mut joined);
    apps.sort_by(|one, other| one.id.cmp(&other.id));
    apps
}

/// Joins an app and the one that replaces it.
fn replace<'v>(mut old: Member<'v>, mut new: Member<'v>) -> Member<'v> {
    let scaled = |member: &Member<'v>| member.marathon.map(|app| &app.scaled);
    // If both should remain, the one that was scaled later is the new one.
    if new.label(NEW_INSTANCES).is_some() && scaled(&old) > scaled(&new) {
        std::mem::swap(&mut old, &mut new);
    }
    let target = match new.label(NEW_INSTANCES) {
        None => 1,
        // Without a number that can be read, no task is drained.
        Some(_) => new.label(TARGET).and_then(|it| it.trim().parse().ok()).unwrap_or(usize::MAX),
    };
    let is_ready = |task: &&Task| task.condition == Condition::Ready;
    let ready = new.app.tasks.iter().filter(is_ready).count().saturating_sub(new.unhealthy);
    let drained = ready.min((ready + old.desired()).saturating_sub(target));
    let tasks = &mut old.app.tasks;
    // Always the same tasks.
    tasks.sort_by(|one, other| one.instance.id.cmp(&other.instance.id));
    let remaining = tasks.iter_mut().filter(|task| task.condition.is_listed());
    remaining.take(drained).for_each(|task| task.condition = Condition::Draining);

    // The new app has service ports of its own, which say nothing about the ports of the old app.
    for endpoint in new.app.tasks.iter_mut().flat_map(|task| &mut task.endpoints) {
        endpoint.service_port = 0;
    }
    tasks.append(&mut new.app.tasks);
    old.app.since = old.app.since.min(new.app.since);
    old.app.is_suspended &= new.app.is_suspended;
    old
}
