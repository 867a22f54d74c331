//! Dialogues. A resource is its name with a number, which `change` raises.

use super::*;
use crate::resources::Origin;
use Kind::{Cluster, Endpoints, Listener};
use catalog::{ServiceKey, Watch};
use model::Tenant;
use std::collections::BTreeMap;

#[derive(Default)]
struct Dialogue {
    session: Session<()>,
    changes: BTreeMap<&'static str, u32>,
    /// Whether the client has resources from an earlier stream.
    has_version: bool,
    /// The names that were looked up for the last request.
    looked_up: Vec<String>,
}

fn source(name: &str) -> Source {
    Source::here(Watch::Service(ServiceKey::new(Tenant::DEFAULT, &name.into())))
}

impl Dialogue {
    fn change(&mut self, name: &'static str) {
        *self.changes.entry(name).or_default() += 1;
        self.session.mark(|it| *it == source(name));
    }

    /// Sends a request, and checks the response as `NONCE: RESOURCES`.
    #[track_caller]
    fn check(&mut self, kind: Kind, answer: Answer<'_>, names: &str, expected: Option<&str>) {
        self.session.answer(kind, answer.nonce, answer.error.map(Text::new).as_ref());
        let names = names.split_whitespace().collect();
        self.session.subscribe(Request { kind, names, has_version: self.has_version }, |_| ());

        self.looked_up.clear();
        let current = |slot: &Slot<()>| {
            let name = slot.name.as_str();
            self.looked_up.push(name.to_owned());

            let changes = *self.changes.get(name).unwrap_or(&0);
            let resource = Resource {
                bytes: format!(" {name}{changes}").into(),
                names: if name == "*" { ["a".into()].into() } else { Box::default() },
                settings: if kind == Cluster { changes.into() } else { 0 },
                origin: Origin { sources: vec![source(name)], ..Origin::default() },
                ..Resource::default()
            };
            (name != "missing").then(|| Arc::new(resource))
        };

        let response = self.session.respond(kind, Index(1), current);
        let shown = response
            .map(|it| format!("{}:{}", it.nonce, String::from_utf8_lossy(&it.resources.concat())));
        assert_eq!(shown.as_deref(), expected);
    }
}

/// What a request says about the last response.
struct Answer<'a> {
    nonce: &'a str,
    error: Option<&'a str>,
}

fn ack(nonce: &str) -> Answer<'_> {
    Answer { nonce, error: None }
}

#[test]
fn only_changed_endpoints_are_sent_and_changes_wait_for_the_answer() {
    let mut it = Dialogue::default();
    it.check(Endpoints, ack("from another stream"), "b a a missing *", Some("1: a0 b0"));
    it.change("a");
    it.check(Endpoints, ack(""), "a b c", None);
    it.change("a");
    it.check(Endpoints, ack("1"), "a b c", Some("2: a2 c0"));
    it.check(Endpoints, ack("1"), "a b c", None);
    it.check(Endpoints, ack("2"), "a b c", None);
    it.check(Endpoints, ack("2"), "", None);
}

#[test]
fn a_name_that_is_dropped_and_listed_again_is_sent_again() {
    let mut it = Dialogue::default();
    it.check(Endpoints, ack(""), "a b", Some("1: a0 b0"));
    it.check(Endpoints, ack(""), "a", None);
    it.check(Endpoints, ack("1"), "a b", Some("2: b0"));
}

#[test]
fn what_was_rejected_is_not_sent_again() {
    let mut it = Dialogue::default();
    let state = |it: &Dialogue| {
        let slot = &it.session.slots(Endpoints)[0];
        (slot.accepted.as_ref().map(|it| it.resource.bytes.clone()), slot.rejection.is_some())
    };
    it.check(Endpoints, ack(""), "a", Some("1: a0"));
    it.change("a");
    it.check(Endpoints, ack("1"), "a", Some("2: a1"));
    it.check(Endpoints, Answer { nonce: "2", error: Some("no") }, "a", None);
    assert_eq!(state(&it), (Some(" a0".into()), true));
    it.change("a");
    it.check(Endpoints, ack("2"), "a", Some("3: a2"));
    it.check(Endpoints, ack("3"), "a", None);
    assert_eq!(state(&it), (Some(" a2".into()), false));
}

#[test]
fn clusters_are_sent_whole_and_an_empty_list_means_all_only_until_one_is_named() {
    let mut it = Dialogue::default();
    it.check(Cluster, ack(""), "", Some("1: *0"));
    it.check(Cluster, ack("1"), "* a b", Some("2: *0 b0"));
    it.check(Cluster, ack("2"), "a b missing", None);
    it.check(Cluster, ack("2"), "a b c", Some("3: a0 b0 c0"));
    it.check(Cluster, ack("3"), "", None);
}

#[test]
fn a_change_looks_up_only_the_names_that_depend_on_it() {
    let mut it = Dialogue::default();
    it.check(Endpoints, ack(""), "a b c", Some("1: a0 b0 c0"));
    it.check(Endpoints, ack("1"), "a b c", None);
    assert!(it.looked_up.is_empty());

    it.change("b");
    it.check(Endpoints, ack("1"), "a b c", Some("2: b1"));
    assert_eq!(it.looked_up, ["b"]);
}

#[test]
fn an_unknown_listener_holds_up_the_others_only_if_its_absence_would_delete_it() {
    let mut new = Dialogue::default();
    new.check(Listener, ack(""), "a missing", Some("1: a0"));

    let mut returning = Dialogue { has_version: true, ..Dialogue::default() };
    returning.check(Listener, ack(""), "a missing", None);
    returning.check(Listener, ack(""), "a", Some("1: a0"));
    returning.check(Listener, ack("1"), "a b missing", Some("2: a0 b0"));
}

#[test]
fn endpoints_are_sent_again_after_new_settings_of_a_cluster() {
    let mut it = Dialogue::default();
    it.check(Cluster, ack(""), "", Some("1: *0"));
    it.check(Endpoints, ack(""), "a", Some("2: a0"));

    it.change("*");
    it.check(Cluster, ack("1"), "", Some("3: *1"));
    it.check(Endpoints, ack("2"), "a", Some("4: a0"));
    it.check(Endpoints, ack("4"), "a", None);
}
