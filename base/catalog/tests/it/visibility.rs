//! An agent has what its tokens may read and nothing else, while rows, rules, tokens and interests change at random.

use crate::acl::{links, policy, token};
use crate::logs::{Dice, KEYS, NODES, SERVICES, Writer};
use crate::replicas::{interest, view_of};
use catalog::acl::Change;
use catalog::format::{decode_changes, encode_changes};
use catalog::{
    Authorizer, Command, Exposure, Holdings, Interest, KvRowKey, Replica, ServiceKey, ServiceTags,
    Token, View, Visibility, query,
};
use model::acl::{AuthMethod, Enabled, Object, Settings};
use model::{Folded, PreparedQuery, ServiceQuery, Tenant};
use std::collections::BTreeSet;
use testkit::scheduled;

const TENANT: Tenant = Tenant::DEFAULT;
const HELD: &str = "the view holds it";

/// The secret of the token of the query `q`.
const OF_QUERY: &str = "s200";

pub fn rules(dice: &mut Dice) -> String {
    let rule = |_| {
        let (kind, names) =
            [("node", &NODES[..]), ("service", &SERVICES), ("key", &KEYS), ("session", &NODES)]
                [dice.below(4)];
        let name = match dice.below(3) {
            0 => "_prefix \"\"".to_owned(),
            1 => format!("_prefix {:?}", dice.pick(names)),
            _ => format!(" {:?}", dice.pick(names)),
        };
        format!("{kind}{name} {{ policy = {:?} }}\n", dice.pick(&["read", "read", "write", "deny"]))
    };
    let mut rules: String = (0..7).map(rule).collect();

    // Tokens that may read whole tables are the usual case, and take shorter paths.
    if dice.one_in(3) {
        rules = rules.replace("deny", "read");
        for kind in &["node", "service", "key", "session"][..=dice.below(4)] {
            rules += &format!("{kind}_prefix \"\" {{ policy = \"read\" }}\n");
        }
    }
    rules
}

pub fn acl(change: Change) -> Command {
    Command::Acl(change.into())
}

/// A log that begins with four tokens, a query with the last one, and an auth method.
pub fn protected(seed: u64, dice: &mut Dice) -> Writer {
    let settings = Settings { default_allows: false, checks_key_lists: seed % 3 == 2 };
    let method = AuthMethod {
        name: "k".into(),
        kind: "kubernetes".into(),
        config: "credential".into(),
        ..AuthMethod::default()
    };
    let objects = [
        Object::Enabled(Enabled { settings, datacenter: "dc1".into() }),
        Object::AuthMethod(method),
    ];
    let mut commands = Vec::from(objects.map(|it| acl(Change::Create(it, None))));
    for number in [0, 1, 2, 200] {
        commands.extend(
            [
                Change::Create(policy(number, &rules(dice)), None),
                token(number, links(&[number], &[])),
            ]
            .map(acl),
        );
    }
    let service = ServiceQuery { service: "web".into(), ..ServiceQuery::default() };
    let query = PreparedQuery {
        id: uuid::Uuid::max(),
        name: "q".into(),
        token: OF_QUERY.into(),
        service,
        ..PreparedQuery::default()
    };
    commands.push(Command::CreateQuery(query.into()));
    let mut writer = Writer::new(seed);
    writer.write(commands);
    writer
}

pub fn visibility(view: &View, tokens: &[Token], executes: bool) -> Visibility {
    let mut visibility = Visibility::new(view, Exposure::OwnNode, Some(Folded::new("n2")));
    tokens.iter().for_each(|token| visibility.add_token(view, token));
    if executes {
        visibility.add_query(view, "q");
    }
    visibility
}

pub fn follow(
    replica: &mut Replica,
    server: &View,
    last: Option<&View>,
    requested: &[Interest],
    before: Option<&Visibility>,
    now: &Visibility,
) {
    let bytes = encode_changes(&server.visible_changes(
        replica.position(),
        last,
        replica.interests(),
        requested,
        before,
        now,
    ));
    let text = String::from_utf8_lossy(&bytes);
    assert!(!text.contains(OF_QUERY) && !text.contains("credential"), "a secret was sent");
    replica.apply(decode_changes(&bytes).expect("it is read"), requested);
}

/// The rows of a view, each with whether one of these permissions may read it or it is on the agent's node.
pub fn rows(view: &View, permissions: &[Authorizer]) -> BTreeSet<(String, bool)> {
    let view = view.restricted(Holdings::Everything);
    let may = |node: &str, test: &dyn Fn(&Authorizer) -> bool| {
        node == "n2" || permissions.iter().any(test)
    };
    let mut found = BTreeSet::new();
    for it in view.nodes(TENANT).expect(HELD).value {
        found.insert((
            format!("{:?}", it.claim),
            may(it.name.as_str(), &|one| one.node_read(it.name.as_str())),
        ));
    }
    for it in view.services(TENANT).expect(HELD).value {
        // The other row of a task is sent for its checks.
        found.insert((
            format!("{:?}", it.claim),
            it.mesos.is_some() || may(it.node.as_str(), &|one| one.instance_read(it)),
        ));
    }
    for it in view.checks(TENANT).expect(HELD).value {
        found.insert((
            format!("{:?}", it.claim),
            may(it.node.as_str(), &|one| one.node_read(it.node.as_str())),
        ));
    }
    for (key, it) in view.kv_list(&KvRowKey::new(TENANT, b"")).expect(HELD).value {
        found.insert((
            format!("{key} {:?}", it.claim),
            may("", &|one| one.key_read(&key.to_string())),
        ));
    }
    for it in view.sessions(TENANT).expect(HELD).value {
        found.insert((
            format!("{:?}", it.claim),
            may("", &|one| one.session_read(it.node.as_str())),
        ));
    }
    found
}

/// What a token gets for an interest.
fn answer(view: &View, token: &Token, interest: &Interest) -> String {
    let permissions = view.authorizer(token);
    let of_service = |key: &ServiceKey| {
        let offers = view
            .service(key)
            .expect(HELD)
            .into_iter()
            .filter(|it| permissions.instance_read(it.instance));
        let checks = |it| Vec::from_iter(view.checks_for(TENANT, it).map(|row| &row.claim));
        format!(
            "{:?}",
            Vec::from_iter(offers.map(|it| (
                &it.node.claim,
                &it.instance.claim,
                checks(it.instance)
            )))
        )
    };
    match interest {
        Interest::Service(key) => of_service(key),
        Interest::Registry(_) | Interest::Everything => {
            SERVICES.map(|it| of_service(&ServiceKey::new(TENANT, &it.into()))).concat()
        }
        Interest::ServiceNames(_) => {
            let all = view.service_names(TENANT).expect(HELD).value.into_iter();
            format!("{:?}", Vec::from_iter(all.filter(|it| permissions.service_read(&it.name))))
        }
        Interest::Key(key) if permissions.key_read(&key.key.to_string()) => {
            format!("{:?}", view.kv(key).expect(HELD).value)
        }
        Interest::Kv(prefix) if permissions.key_list(&prefix.key.to_string()) => {
            let all = view.kv_list(prefix).expect(HELD).value.into_iter();
            format!(
                "{:?}",
                Vec::from_iter(all.filter(|(key, _)| permissions.key_read(&key.to_string())))
            )
        }
        Interest::Query(_, name) => {
            let caller = query::Caller {
                token,
                agent: "",
                address: None,
                near: "",
                connect: false,
                limit: 99,
                random: 0,
            };
            let found = query::resolve(view, TENANT, name).expect(HELD).expect("it exists");
            let judged = found.judge(&caller).expect(HELD).0.into_iter();
            format!(
                "{:?}",
                Vec::from_iter(judged.map(|(it, health)| (
                    &it.node.claim,
                    &it.instance.claim,
                    health.ok()
                )))
            )
        }
        _ => String::new(),
    }
}

/// What a sink with a token reads for an interest. It checks no permissions itself.
fn seen_by_sink(view: &View, token: &Token, interest: &Interest) -> String {
    let visible = view.visible_to(&view.authorizer(token));
    if let Some(missing) = visible.denial_of(interest) {
        return missing.to_string();
    }

    match interest {
        Interest::ServiceNames(_) => {
            format!("{:?}", visible.service_names(TENANT).expect(HELD).value)
        }
        Interest::Nodes(_) => format!("{:?}", visible.nodes(TENANT).expect(HELD).value),
        Interest::Key(key) => format!("{:?}", visible.kv(key).expect(HELD).value),
        Interest::Kv(prefix) => format!("{:?}", visible.kv_list(prefix).expect(HELD).value),
        _ => String::new(),
    }
}

/// Asserts that a sink reads the same on an agent as on its server, with each of these tokens.
fn compare_sinks(replica: &Replica, server: &View, tokens: &[Token], context: &str) {
    let view = view_of(replica);

    // An agent may also derive the names of services from other rows.
    let names = Interest::ServiceNames(TENANT);
    let interests = replica.interests().iter().chain([&names]);

    for interest in interests.filter(|interest| view.require((*interest).clone()).is_ok()) {
        for token in tokens {
            let expected = seen_by_sink(server, token, interest);
            assert_eq!(seen_by_sink(&view, token, interest), expected, "{context}: {interest}");
        }
    }
}

/// Returns how many rows the agent had, summed over all steps.
fn check(seed: u64) -> usize {
    let mut dice = Dice::new(seed);
    let mut replica = Replica::default();
    let mut compared = 0;
    let mut writer = protected(seed, &mut dice);
    let mut before = None;
    let mut tokens = Vec::new();
    let web = Interest::Service(ServiceKey::new(TENANT, &"web".into()));
    let of_query = [Interest::Query(TENANT, "q".into()), Interest::Queries(TENANT), web];
    for step in 0..80 {
        let last = dice.one_in(2).then(|| writer.view.clone());
        (0..=dice.below(12)).for_each(|_| drop(writer.step()));
        match dice.below(8) {
            0 => writer.write(vec![acl(Change::Update(policy(
                [0, 1, 2, 200][dice.below(4)],
                &rules(&mut dice),
            )))]),
            1 | 2 => {
                tokens = (0..3)
                    .filter(|_| dice.one_in(2))
                    .map(|it| Token::new(&format!("s{it}")))
                    .collect()
            }
            _ => {}
        }
        let released =
            replica.interests().iter().filter(|it| !of_query.contains(it) && dice.one_in(10));
        replica.release(&released.cloned().collect::<Vec<_>>());
        let server = &writer.view;
        let executes = step >= 40;
        let requested =
            if step == 40 { of_query.to_vec() } else { vec![interest(&mut dice, server)] };
        let now = visibility(server, &tokens, executes);
        follow(&mut replica, server, last.as_ref(), &requested, before.as_ref(), &now);

        let view = view_of(&replica);
        let mut fresh = Replica::default();
        let interests = Vec::from_iter(replica.interests().iter().cloned());
        follow(&mut fresh, server, None, &interests, None, &now);
        let all = tokens.iter().cloned().chain(executes.then(|| Token::new(OF_QUERY)));
        let permissions: Vec<_> = all.map(|token| server.authorizer(&token)).collect();
        let held = rows(&view, &permissions);
        let expected = rows(&view_of(&fresh), &permissions);
        assert_eq!(held.symmetric_difference(&expected).next(), None, "seed {seed}, step {step}");
        assert_eq!(held.iter().find(|(_, may_read)| !may_read), None, "seed {seed}, step {step}");
        assert_eq!(
            Vec::from_iter(view.counts()),
            Vec::from_iter(view_of(&fresh).counts()),
            "seed {seed}, step {step}"
        );
        if replica.interests().contains(&Interest::ServiceNames(TENANT)) {
            let mut names = view.service_names(TENANT).expect(HELD).value.into_iter();
            let is_hidden =
                |it: &ServiceTags| !permissions.iter().any(|one| one.service_read(&it.name));
            assert_eq!(names.find(is_hidden), None, "seed {seed}, step {step}");
        }
        for (token, interest) in
            tokens.iter().flat_map(|it| replica.interests().iter().map(move |of| (it, of)))
        {
            assert_eq!(
                answer(&view, token, interest),
                answer(server, token, interest),
                "seed {seed}, step {step}: {interest}"
            );
        }
        compare_sinks(&replica, server, &tokens, &format!("seed {seed}, step {step}"));
        before = Some(now);
        compared += held.len();
    }
    compared
}

#[test]
fn a_view_for_a_sink_does_not_hold_the_tables_that_it_drops() {
    let server = protected(0, &mut Dice::new(0)).view;
    let full_replica =
        server.restricted(Holdings::Only([Interest::Everything].into_iter().collect()));

    for view in [server, full_replica] {
        let visible = view.visible_to(&view.authorizer(&Token::new("s0")));

        assert!(visible.services(TENANT).is_ok() && visible.service_names(TENANT).is_ok());
        assert!(visible.kv_list(&KvRowKey::new(TENANT, b"a")).is_ok());
        for dropped in [
            Interest::Sessions(TENANT),
            Interest::Queries(TENANT),
            Interest::ConfigEntries(TENANT),
            Interest::CloudMap(TENANT),
            Interest::History,
        ] {
            assert!(visible.require(dropped.clone()).is_err(), "{dropped}");
        }
    }
}

#[test]
fn a_read_is_denied_if_the_rules_hide_all_of_its_possible_rows() {
    let prefix = |name: &str| Interest::Kv(KvRowKey::new(TENANT, name.as_bytes()));
    let web = || Interest::Service(ServiceKey::new(TENANT, &"web".into()));
    let rule =
        |of: &str, name: &str, access: &str| format!("{of} {name:?} {{ policy = {access:?} }}\n");
    let all_but_app = rule("key_prefix", "", "read") + &rule("key_prefix", "app/", "deny");

    let rows = [
        (rule("key_prefix", "other/", "read"), prefix("app/"), Some("key:read")),
        (rule("key_prefix", "app/", "read"), prefix("app"), None),
        (rule("key_prefix", "app/sub/", "read"), prefix("app/"), None),
        (rule("key", "app/one", "read"), prefix(""), None),
        (all_but_app.clone(), prefix("app/"), Some("key:read")),
        (all_but_app.clone(), prefix("app"), Some("key:read")),
        (all_but_app + &rule("key", "app/one", "read"), prefix("app"), None),
        (rule("service", "web", "read"), web(), Some("node:read")),
        (rule("service", "web", "read"), Interest::ServiceNames(TENANT), None),
        (rule("service", "web", "read"), Interest::Nodes(TENANT), Some("node:read")),
        (
            rule("service", "db", "read") + &rule("node_prefix", "", "read"),
            web(),
            Some("service:read"),
        ),
        (rule("service", "web", "read") + &rule("node", "n1", "read"), web(), None),
        (rule("node_prefix", "", "read"), Interest::Registry(TENANT), Some("service:read")),
    ];

    let mut writer = protected(0, &mut Dice::new(0));
    for (rules, interest, expected) in rows {
        writer.write(vec![acl(Change::Update(policy(0, &rules)))]);

        let missing = writer.view.authorizer(&Token::new("s0")).lacks_for(&interest);
        assert_eq!(missing.map(|it| it.right()), expected, "{interest} with {rules}");
    }
}

#[test]
fn an_agent_has_exactly_what_its_tokens_may_read() {
    assert!((0..6).map(check).sum::<usize>() > 500);
}

#[test]
fn that_holds_when_the_prefix_that_allowed_a_list_is_released() {
    assert!(check(3_312_367_337) > 0);
}

#[test]
#[ignore = "full tier: slow"]
fn that_holds_for_many_seeds() {
    assert!(scheduled::seeds(6..14, 120).map(check).sum::<usize>() > scheduled::size(400, 5000));
}

#[test]
fn no_client_can_present_the_alias_of_a_token() {
    let server = protected(0, &mut Dice::new(0)).view;
    let mut replica = Replica::default();
    let visibility = visibility(&server, &[], true);
    follow(&mut replica, &server, None, &[Interest::Everything], None, &visibility);

    let view = view_of(&replica);
    let alias = Token::new(&view.queries(TENANT).expect(HELD).value[0].token);
    assert_ne!(view.authorizer(&alias), server.authorizer(&Token::new(OF_QUERY)));
    assert!(server.authorizer(&alias).is_unknown());
}
