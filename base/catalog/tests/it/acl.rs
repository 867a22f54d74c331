//! Rules decide as Consul's do, and tokens follow their policies through every change, snapshot and replica.

use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use crate::samples::entry;
use catalog::acl::{Access, Change, Resource, Rules, templates};
use catalog::{Acl, Authorizer, Command, Entry, Interests, Outcome, Replica, Reply, View, apply};
use model::acl::{
    AuthMethod, BindingRule, Enabled, Identity, Kind, Links, Object, Policy, Role, Secret,
    Settings, Templated, Token,
};
use model::{Index, Nanos, Tenant, Timestamp};
use proptest::prelude::*;
use uuid::Uuid;

pub fn id(number: u8) -> Uuid {
    Uuid::from_u128(100 + u128::from(number))
}

pub fn policy(number: u8, rules: &str) -> Object {
    let name = format!("p{number}").into();
    Object::Policy(Policy { id: id(number), name, rules: rules.into(), ..Policy::default() })
}

pub fn links(policies: &[u8], roles: &[u8]) -> Links {
    let ids = |numbers: &[u8]| numbers.iter().copied().map(id).collect();
    Links { policies: ids(policies), roles: ids(roles), ..Links::default() }
}

fn create(token: Token, secret: &str) -> Change {
    Change::Create(Object::Token(token), Some(Secret(secret.into())))
}

pub fn token(number: u8, links: Links) -> Change {
    create(Token { accessor: id(number), links, ..Token::default() }, &format!("s{number}"))
}

fn enabled(default_allows: bool) -> Change {
    let settings = Settings { default_allows, checks_key_lists: true };
    Change::Create(Object::Enabled(Enabled { settings, datacenter: "dc1".into() }), None)
}

pub fn entry_of(changes: impl IntoIterator<Item = Change>) -> Entry {
    let commands = changes.into_iter().map(|change| Command::Acl(Box::new(change))).collect();
    Entry { request: None, ..entry(commands) }
}

pub fn after(view: &View, changes: impl IntoIterator<Item = Change>) -> View {
    apply(view, [(Index(view.index().0 + 1), entry_of(changes))]).view
}

pub fn permissions(view: &View, number: u8) -> Authorizer {
    view.authorizer(&catalog::Token::new(&format!("s{number}")))
}

/// The permissions of a token with these policies.
fn with(default_allows: bool, policies: &[&str]) -> Authorizer {
    let numbers: Vec<u8> = (0..).take(policies.len()).collect();
    let all =
        numbers.iter().zip(policies).map(|(n, rules)| Change::Create(policy(*n, rules), None));
    let all = all.chain([enabled(default_allows), token(0, links(&numbers, &[]))]);
    permissions(&after(&View::default(), all), 0)
}

#[test]
fn a_conditional_update_does_not_undo_a_change_that_came_between() {
    let rules = |access| policy(0, &format!(r#"key "a" {{ policy = "{access}" }}"#));
    let stored = |view: &View| {
        view.acl(entry_of([]).tenant).get(rules("").key()).cloned().expect("it exists")
    };

    let original = after(&View::default(), [Change::Create(rules("write"), None)]);
    let revoked = after(&original, [Change::Update(rules("deny"))]);

    for (read, expected) in [(&original, "deny"), (&revoked, "read")] {
        let saved =
            after(&revoked, [Change::UpdateUnchanged(rules("read"), stored(read).modified)]);
        assert_eq!(stored(&saved).claim, rules(expected));
    }
}

#[test]
fn an_edit_of_a_policy_with_many_tokens_reaches_them_all_and_no_other_view() {
    let rules = |access| policy(0, &format!(r#"key "a" {{ policy = "{access}" }}"#));
    let secrets: Vec<String> = (0..5_000).map(|number| format!("s{number}")).collect();
    let tokens = secrets.iter().zip(1_000..).map(|(secret, number)| {
        let accessor = Uuid::from_u128(number);
        create(Token { accessor, links: links(&[0], &[]), ..Token::default() }, secret)
    });
    let original = after(&View::default(), [enabled(false), Change::Create(rules("read"), None)]);
    let original = after(&original, tokens);

    let edit = entry_of([Change::Update(rules("deny"))]);
    let denied = apply(&original, [(Index(original.index().0 + 1), edit)]);
    for secret in &secrets {
        assert!(denied.touched.concerns(&catalog::Token::new(secret).watch()));
    }

    // The three views share the token's entry, and must not share its rules.
    let widened = after(&original, [Change::Update(rules("write"))]);
    for _ in 0..2 {
        assert!(permissions(&widened, 7).key_write("a"));
        assert!(!permissions(&denied.view, 7).key_read("a"));
        assert!(permissions(&original, 7).key_read("a"));
        assert!(!permissions(&original, 7).key_write("a"));
    }
}

#[test]
fn hcl_and_both_forms_of_json_are_the_same_rules() {
    let hcl = "\u{feff}# a comment\r\nKey_Prefix \"a/\" {\r\n Policy = \"WRITE\"\r\n}\r\noperator = \"read\"";
    let map = r#"{"key_prefix": {"a/": {"policy": "write"}}, "operator": "read", "acl": ""}"#;
    let list = r#"{"key_prefix": [{"a/": [{"policy": "write"}]}], "operator": "read"}"#;
    assert_eq!([hcl, list].map(Rules::parse), [map, map].map(Rules::parse));
    assert!(with(false, &[hcl]).key_write("a/b"));
    let misspelt = Rules::parse(r#"servce "web" { policy = "deny" }"#).expect("accepted");
    assert_eq!(misspelt.ignored(), ["servce"]);
}

#[test]
fn invalid_rules_are_refused_with_their_place() {
    for (text, expected) in [
        (
            "\nnode \"a\" { policy = \"list\" }",
            "line 2, column 21: Invalid node policy: \"list\" is not",
        ),
        ("key \"a\" { }", "Invalid key policy: \"a\" has none"),
        ("acl = true", "Invalid acl policy: a bool is not read, write or deny"),
        ("service = \"read\"", "expected a block"),
        ("key \"a\" {", "line 1"),
        ("quota \"q\" { keys = -1 }", "keys of quota \"q\" must be a whole number"),
        ("quota \"q\" { key = 1 }", "quota \"q\" has no key \"key\""),
        ("quota \"a b\" { }", "the name of quota \"a b\""),
    ] {
        let error = Rules::parse(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn the_default_policy_never_gives_acls_and_mesh_follows_operator() {
    let open = with(true, &[]);
    assert!(open.operator_write() && !open.acl_read() && !open.acl_write());
    assert!(with(false, &["operator = \"write\""]).mesh_write());
    assert!(!with(false, &["operator = \"write\"", "mesh = \"read\""]).mesh_write());
    let [management, read_only] =
        templates::built_in_policies().map(|it| with(false, &[&it.rules]));
    for resource in Resource::ALL {
        assert!(management.allows_all(resource, "", Access::Write), "{resource:?}");
        assert!(read_only.allows_all(resource, "", Access::Read), "{resource:?}");
        assert!(!read_only.allows_any(resource, Access::Write), "{resource:?}");
    }
}

#[test]
fn another_case_evades_no_rule_for_a_service_and_the_reason_names_the_rule() {
    let permissions =
        with(true, &[r#"service "Db" { policy = "deny" } key "a" { policy = "deny" }"#]);
    assert!(
        !permissions.service_read("dB")
            && !permissions.intention_read("db")
            && permissions.key_read("A")
    );
    let reason = permissions.reason(Resource::Service, "DB", Access::Read);
    assert_eq!(reason, r#"policy "p0" has the rule service "db" { policy = "deny" }"#);
    assert!(
        permissions
            .reason(Resource::Key, "", Access::Write)
            .ends_with(r#"key "a" { policy = "deny" }"#)
    );
}

#[test]
fn identities_and_policies_apply_only_in_their_datacenters() {
    let of =
        |name: &str, place: &str| Identity { name: name.into(), datacenters: vec![place.into()] };
    let rules = "operator = \"read\"".into();
    let far = Policy { id: id(0), rules, datacenters: vec!["dc2".into()], ..Policy::default() };
    let dns = Templated { template: "builtin/dns".into(), ..Templated::default() };
    let services = vec![of("web", "dc1"), of("db", "dc2")];
    let nodes = vec![of("n1", "dc1")];
    let links = Links { services, nodes, templated: vec![dns], ..links(&[0], &[]) };
    let changes = [Change::Create(Object::Policy(far), None), token(0, links), enabled(false)];
    let permissions = permissions(&after(&View::default(), changes), 0);
    assert!(permissions.service_write("web") && permissions.service_write("web-sidecar-proxy"));
    assert!(
        permissions.node_write("n1")
            && permissions.query_read("q")
            && permissions.service_read("db")
    );
    assert!(
        !permissions.service_write("db")
            && !permissions.node_write("n2")
            && !permissions.operator_read()
    );
}

#[test]
fn a_token_expires_by_the_later_of_two_clocks() {
    let view = after(&View::default(), [enabled(true)]);
    let expiring = |number, end| {
        let token =
            Token { accessor: id(number), expires: Some(Timestamp(end)), ..Token::default() };
        create(token, &format!("s{number}"))
    };
    let now = view.time().0;
    let view = after(&view, [expiring(0, now), expiring(1, now + 1)]);
    assert!(permissions(&view, 0).is_unknown() && !permissions(&view, 0).key_read("a"));
    assert!(permissions(&view, 1).key_read("a") && permissions(&view, 2).is_unknown());
    let mut late = catalog::Token::new("s1");
    late.present_at(Timestamp(now + 1));
    assert!(view.authorizer(&late).is_unknown());
}

#[test]
fn the_stricter_of_the_own_and_the_leaders_settings_applies() {
    let on = |default_allows| Acl::On(Settings { default_allows, checks_key_lists: false });
    for (own, leader, allows) in [
        (Acl::Off, false, false),
        (on(true), false, false),
        (on(false), true, false),
        (on(true), true, true),
    ] {
        let view = after(&View::new(own), [enabled(leader)]);
        assert_eq!(view.authorizer(&catalog::Token::default()).key_read("a"), allows, "{own:?}");
    }
}

fn everything() -> Vec<Change> {
    let identity = Identity { name: "web".into(), datacenters: vec!["dc1".into()] };
    let datacenters = vec!["dc1".into()];
    let templated = Templated { template: "builtin/node".into(), name: "n1".into(), datacenters };
    let services = vec![identity.clone()];
    let nodes = vec![identity];
    let links = Links { services, nodes, templated: vec![templated], ..links(&[0], &[1]) };
    let method = AuthMethod {
        name: "M".into(),
        kind: "jwt".into(),
        display_name: "shown".into(),
        description: "a method".into(),
        max_token_ttl: Nanos::seconds(60),
        token_locality: "global".into(),
        config: "{}".into(),
    };
    let rule = BindingRule {
        id: id(2),
        description: "a rule".into(),
        auth_method: "m".into(),
        selector: "value.a == b".into(),
        bind_type: "service".into(),
        bind_name: "web".into(),
        bind_variable: Some("v".into()),
    };
    let role =
        Role { id: id(1), name: "r".into(), description: "a role".into(), links: links.clone() };
    let login = Token {
        accessor: id(3),
        description: "a login".into(),
        links,
        is_local: true,
        auth_method: "m".into(),
        created: Timestamp(5),
        expires: Some(Timestamp(u64::MAX)),
        ..Token::default()
    };
    let first = Token { accessor: id(4), ..Token::default() };
    let objects =
        [policy(0, ""), Object::Role(role), Object::AuthMethod(method), Object::BindingRule(rule)];
    let mut all: Vec<_> = objects.into_iter().map(|it| Change::Create(it, None)).collect();
    all.extend([enabled(false), create(login, "s3"), token(5, Links::default())]);
    all.push(Change::Bootstrap { token: first, secret: Secret("s4".into()), reset: Index(0) });
    all.extend([
        Change::Update(policy(0, "acl = \"read\"")),
        Change::Remove(Kind::Token.key(id(5))),
    ]);
    all
}

#[test]
fn the_golden_entry_and_snapshot_are_read() {
    check_entry(11, "entry-acl.bin", &entry_of(everything()));
    let view = after(&View::default(), everything());
    check_snapshot(11, "snapshot.bin", &view);
}

#[test]
fn a_change_against_the_rules_of_the_table_changes_nothing() {
    let view = after(&View::default(), everything());
    let Object::Policy(taken) = policy(0, "") else { unreachable!("it is a policy") };
    let new = Token { accessor: id(9), ..Token::default() };
    for change in [
        Change::Create(Object::Policy(Policy { id: id(9), name: "P0".into(), ..taken }), None),
        Change::Update(policy(9, "")),
        create(new.clone(), "s3"),
        create(new.clone(), "anonymous"),
        create(Token { auth_method: "other".into(), ..new.clone() }, "s9"),
        Change::Bootstrap { token: new, secret: Secret("s9".into()), reset: Index(0) },
    ] {
        let applied = apply(&view, [(Index(9), entry_of([change.clone()]))]);
        assert_eq!(applied.outcomes, [Outcome::Done(vec![Reply::ConditionFailed])], "{change:?}");
        assert!(applied.touched.is_empty(), "{change:?}");
    }
    let view = after(&view, [Change::Remove(Kind::AuthMethod.key("m"))]);
    assert!(permissions(&view, 3).is_unknown() && !permissions(&view, 4).is_unknown());
    assert_eq!(view.acl(Tenant::DEFAULT).all(Kind::BindingRule).count(), 0);
}

type Line = (bool, String, Access);

fn lines() -> impl Strategy<Value = Vec<Line>> {
    let access =
        proptest::sample::select(&[Access::Read, Access::List, Access::Write, Access::Deny]);
    proptest::collection::vec((any::<bool>(), "[ab]{0,3}", access), 0..5)
}

fn text(lines: &[Line]) -> String {
    let line = |(is_prefix, name, access): &Line| {
        let kind = if *is_prefix { "key_prefix" } else { "key" };
        format!("{kind} {name:?} {{ policy = {:?} }}\n", access.as_str())
    };
    lines.iter().map(line).collect()
}

fn changes() -> impl Strategy<Value = Change> {
    let numbers = || proptest::collection::vec(0..3u8, 0..3);
    (0..9, 0..3u8, lines(), numbers(), numbers()).prop_map(|(kind, n, lines, policies, roles)| {
        let name = format!("r{}", policies.len()).into();
        let role = Role { id: id(n), name, links: links(&policies, &[]), ..Role::default() };
        match kind {
            0 | 1 => Change::Create(policy(n, &text(&lines)), None),
            2 => Change::Update(policy(n, &text(&lines))),
            3 => Change::Create(Object::Role(role), None),
            4 => Change::Update(Object::Role(role)),
            5 | 6 => create(
                Token { accessor: id(n), links: links(&policies, &roles), ..Token::default() },
                &format!("s{}", roles.len()),
            ),
            _ => Change::Remove([Kind::Policy, Kind::Role, Kind::Token][roles.len()].key(id(n))),
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(200)
    })]

    #[test]
    fn rules_decide_as_a_search_of_all_of_them_does(
        policies in proptest::collection::vec(lines(), 0..4),
        default in any::<bool>(),
        name in "[ab]{0,3}",
    ) {
        let texts: Vec<String> = policies.iter().map(|lines| text(lines)).collect();
        let permissions = with(default, &texts.iter().map(String::as_str).collect::<Vec<_>>());
        let expected = |name: &str, needed: Access| {
            let matches = |(is_prefix, of, _): &&Line| if *is_prefix { name.starts_with(of) } else { name == of };
            let best = policies.iter().flatten().filter(matches).max_by_key(|it| (!it.0, it.1.len(), it.2));
            best.map_or(default, |it| it.2 != Access::Deny && it.2 >= needed)
        };
        for needed in [Access::Read, Access::List, Access::Write] {
            prop_assert_eq!(permissions.allows(Resource::Key, &name, needed), expected(&name, needed));
        }
        let mut below = vec![name.clone()];
        for _ in 0..4 {
            below = below.iter().flat_map(|it| ["", "a", "b", "c"].map(|more| format!("{it}{more}"))).collect();
        }
        prop_assert_eq!(permissions.key_write_prefix(&name), below.iter().all(|it| expected(it, Access::Write)));
    }

    #[test]
    fn permissions_are_the_same_after_a_snapshot_and_on_an_agent_and_their_changes_wake(
        batches in proptest::collection::vec(proptest::collection::vec(changes(), 1..6), 1..12),
    ) {
        let mut view = after(&View::default(), [enabled(false)]);
        let mut replica = Replica::default();
        for batch in batches {
            let next = apply(&view, [(Index(view.index().0 + 1), entry_of(batch))]);
            let changes = next.view.changes(replica.position(), None, &Interests::default(), &[]);
            let on_agent = replica.apply(changes, &[]);
            prop_assert_eq!(&load(&save(&next.view)).expect("read"), next.view.state());
            let held = replica.view(Acl::Off, Interests::default());
            for number in 0..3 {
                let now = permissions(&next.view, number);
                let there = permissions(&held, number);
                prop_assert_eq!((&now, now.accessor()), (&there, there.accessor()));
                let watch = catalog::Token::new(&format!("s{number}")).watch();
                let is_woken = next.touched.concerns(&watch) && on_agent.concerns(&watch);
                prop_assert!(is_woken || now == permissions(&view, number));
                let secrets = held.restricted(Default::default());
                prop_assert_eq!(secrets.secret_of(Tenant::DEFAULT, id(number)), Ok(None));
            }
            view = next.view;
        }
    }
}
