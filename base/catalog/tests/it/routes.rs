//! Who may change a route, where a request leads, and what snapshots, backups and agents keep of routes.

use crate::acl::{after, links, permissions, policy, token};
use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use crate::replicas::view_of;
use crate::restores::restore;
use crate::visibility::{acl, follow, visibility};
use catalog::routes::{Change, LABEL_MEMORY, MAX_ROUTES_OF_SERVICE, MAX_SERVICES_OF_DOMAIN};
use catalog::routes::{Request, Rights, fingerprint_of};
use catalog::timeline::Subject;
use catalog::{Acl, Command, Entry, Interest, Outcome, Replica, Reply, ServiceKey, Token, View};
use model::route::{Options, Route, Users};
use model::{Folded, Index, Instance, Tenant, Timestamp};
use std::time::Duration;

const FORMAT: u32 = 20;
const TENANT: Tenant = Tenant::DEFAULT;

/// A route from the words `NAME SERVICE [TAG] [FLAG…]`. A flag that begins with `!` is an exception to the site.
pub fn route(text: &str) -> Route {
    let words = Vec::from_iter(text.split(' '));
    let mut route = Route::new(words[0].parse().unwrap(), words[1].into());

    for word in &words[2..] {
        let options = &mut route.options;
        match *word {
            "-https" => options.is_https = true,
            "!https" => options.exceptions.has_own_https = true,
            "!group" => options.exceptions.has_own_group = true,
            "!protection" => options.exceptions.is_unprotected = true,
            "-paused" => options.site.is_paused = true,
            _ => match word.split_once('=') {
                Some(("-group", group)) => options.group = group.parse().ok(),
                Some(("-alias", alias)) => _ = options.site.aliases.insert(alias.parse().unwrap()),
                Some(("-allow", network)) => {
                    _ = options.site.networks.insert(network.parse().unwrap())
                }
                Some(("-user", name)) => options.site.password = Some(fingerprint_of(&users(name))),
                _ => route.tag = word.parse().ok(),
            },
        }
    }
    route
}

/// A password file with this user.
pub fn users(name: &str) -> Users {
    format!("{name}:$1$salt${}", "a".repeat(22)).parse().unwrap()
}

/// A change from `set NAME SERVICE [TAG]`, `remove NAME`, `allow DOMAIN SERVICE…`, `disallow DOMAIN SERVICE…`, `open DOMAIN`,
/// `hand NAME SERVICE…` or `take NAME SERVICE…`.
pub fn change(text: &str) -> Change {
    let (verb, rest) = text.split_once(' ').unwrap();
    let mut words = rest.split(' ');
    let name = words.next().unwrap();
    let services = words.map(Folded::new).collect();

    match verb {
        "set" => Change::Set(route(rest), None),
        "remove" => Change::Remove(name.parse().unwrap()),
        "allow" => Change::Allow(name.parse().unwrap(), services),
        "disallow" => Change::Disallow(name.parse().unwrap(), services),
        "open" => Change::RemoveRule(name.parse().unwrap()),
        "hand" => Change::Hand(name.parse().unwrap(), services),
        "take" => Change::TakeBack(name.parse().unwrap(), services),
        _ => panic!("{text}"),
    }
}

/// The rights of `operator`, or of services that are separated by `+`.
pub fn request(author: &str, change: Change) -> Request {
    let rights = match author {
        "operator" => Rights { is_operator: true, services: Vec::new() },
        _ => Rights { is_operator: false, services: author.split('+').map(Folded::new).collect() },
    };

    Request { change, rights }
}

fn labelled(service: &str, label: &str) -> Vec<Command> {
    let instance = Instance {
        node: "n1".into(),
        id: service.into(),
        service: service.into(),
        tags: [label.into()].into(),
        ..Instance::default()
    };

    vec![Command::EnsureNode("n1".into()), Command::PutInstance(Box::new(instance))]
}

pub fn stopped(service: &str) -> Vec<Command> {
    vec![Command::RemoveInstance("n1".into(), service.into())]
}

fn routes_of(view: &View) -> Vec<Route> {
    view.routes(TENANT).unwrap().into_iter().map(|stored| stored.route).collect()
}

pub struct Server {
    pub view: View,
    pub now: Timestamp,
}

impl Server {
    pub fn new() -> Server {
        Server { view: View::new(Acl::DENY), now: Timestamp(1_000) }
    }

    /// Applies an entry, and returns whether all its conditions held.
    pub fn write(&mut self, commands: Vec<Command>) -> bool {
        let index = Index(self.view.position_of(self.view.index()) + 1);
        let mut applied = catalog::apply(&self.view, [(index, Entry::new(self.now, commands))]);
        self.view = applied.view;

        let Some(Outcome::Done(replies)) = applied.outcomes.pop() else { panic!("refused") };
        !replies.contains(&Reply::ConditionFailed)
    }

    /// Each line is `AUTHOR may CHANGE` or `AUTHOR cannot CHANGE`.
    #[track_caller]
    pub fn play(&mut self, script: &str) {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let words = Vec::from_iter(line.splitn(3, ' '));
            let command = Command::Route(Box::new(request(words[0], change(words[2]))));
            let before = routes_of(&self.view);

            let is_done = self.write(vec![command]);
            assert_eq!(is_done, words[1] == "may", "{line}");
            assert!(is_done || routes_of(&self.view) == before, "{line}");

            // The snapshot has no indexes, so this also compares the maintained ones with new ones.
            assert_eq!(&load(&save(&self.view)).unwrap(), self.view.state(), "{line}");
        }
    }
}

#[test]
fn a_host_belongs_to_its_first_service_until_its_last_route_is_removed() {
    Server::new().play(
        "web may set shop.example web blue
         staging cannot set shop.example staging
         staging cannot set shop.example/login staging
         staging cannot remove shop.example

         web+api may set shop.example/api api
         api may set shop.example/api api v2
         api cannot set shop.example/api/v3 api
         api cannot set shop.example api

         web may remove shop.example
         staging cannot set shop.example staging
         web may remove shop.example/api
         staging may set shop.example staging

         operator may set shop.example web
         staging cannot set shop.example staging",
    );
}

#[test]
fn the_rule_for_the_longest_domain_decides_about_new_owners_and_wildcards() {
    Server::new().play(
        "web cannot set *.shop.example web
         old may set old.shop.example old
         web cannot allow shop.example web
         operator may allow shop.example web
         operator may allow eu.shop.example eu

         web may set *.shop.example web
         api cannot set shop.example api
         api cannot set a.b.shop.example/api api
         api may set myshop.example api
         web cannot set www.eu.shop.example web
         eu may set www.eu.shop.example eu
         old may set old.shop.example old green
         old+api cannot set old.shop.example api

         operator may disallow shop.example web
         web cannot set shop.example web
         operator may open shop.example
         api may set shop.example api",
    );
}

#[test]
fn a_label_keeps_its_host_or_port_for_ten_minutes() {
    for (label, name) in
        [("HAPROXY_0_VHOST=Shop.Example", "shop.example/api"), ("HAPROXY_0_PORT=5432", ":5432")]
    {
        let mut server = Server::new();
        server.play("other may set other.example other");
        server.write(labelled("web", label));
        server.play(&format!("staging cannot set {name} staging"));

        server.write(stopped("web"));
        let end = server.now.after(LABEL_MEMORY);
        server.now = Timestamp(end.0 - 1);
        server.play(&format!(
            "staging cannot set {name} staging
             staging+web may set {name} staging
             staging may remove {name}"
        ));

        server.now = end;
        server.play(&format!("staging may set {name} staging"));
    }
}

#[test]
fn before_the_first_route_the_history_protects_a_label() {
    let mut server = Server::new();
    server.write(labelled("web", "HAPROXY_0_VHOST=shop.example"));
    server.write(stopped("web"));

    let taking = change("set shop.example staging");
    let needed_at = |now| server.view.requirements(TENANT, &taking, now).unwrap();
    assert_eq!(needed_at(server.now)[0].services(), [&Folded::new("web")]);
    assert_eq!(needed_at(server.now.after(LABEL_MEMORY)), []);
}

#[test]
fn a_token_must_have_the_rights_that_its_command_claims() {
    let rules = r#"service "web" { policy = "write" }"#;
    let created =
        [catalog::acl::Change::Create(policy(0, rules), None), token(0, links(&[0], &[]))];
    let view = after(&View::new(Acl::DENY), created);

    for (author, text, is_permitted) in [
        ("web", "set a.example web", true),
        ("web", "set a.example api", false),
        ("web+api", "set a.example web", false),
        ("api", "remove a.example", false),
        ("operator", "allow a.example web", false),
    ] {
        let command = Command::Route(Box::new(request(author, change(text))));
        let result = view.permit_all(&permissions(&view, 0), &[command]);
        assert_eq!(result.is_ok(), is_permitted, "{author}: {text}");
    }
}

#[test]
fn the_longest_path_wins_and_a_path_leaves_the_rest_of_its_host_with_the_wildcard() {
    let mut server = Server::new();
    server.play(
        "operator may set shop.example web
         operator may set shop.example/api api
         operator may set shop.example/api/v2 next
         operator may set *.shop.example any
         operator may set docs.shop.example/manual docs",
    );

    for (host, path, expected) in [
        ("shop.example", "/apiary", "web"),
        ("shop.example", "/api/v1", "api"),
        ("shop.example", "/api/v2/users", "next"),
        ("www.shop.example", "/api", "any"),
        ("a.www.shop.example", "/", ""),
        ("docs.shop.example", "/manual/a", "docs"),
        ("docs.shop.example", "/", "any"),
    ] {
        let site = server.view.site_of_requests(TENANT, &host.parse().unwrap()).unwrap();
        let found = site.entry_of_request(path).and_then(|entry| entry.route());
        let service = found.map(|stored| stored.route.service.clone()).unwrap_or_default();
        assert_eq!(service.as_str(), expected, "{host}{path}");
    }
}

#[test]
fn a_plain_port_keeps_its_old_row_until_it_gets_a_tag() {
    let mut server = Server::new();
    let key = ServiceKey::new(TENANT, &"pg".into());

    for (text, old_port) in [(":5432 pg", Some(5432)), (":5432 pg primary", None)] {
        let request = request("pg", Change::Set(route(text), None));
        let command = server.view.route_command(TENANT, request).unwrap();
        assert!(server.write(vec![command]));

        let stored = server.view.steering(&key).unwrap().and_then(|row| row.port);
        assert_eq!(stored.map(u16::from), old_port, "{text}");
        assert_eq!(routes_of(&server.view), [route(text)]);
    }

    server.play("other cannot set :5432 other");
    let change = catalog::steering::Change::SetPort(5432.try_into().ok());
    let older = catalog::steering::Steer { service: "other".into(), change };
    assert!(!server.write(vec![Command::Steer(Box::new(older))]));
}

#[test]
fn a_change_that_was_planned_for_an_older_version_of_the_route_fails() {
    let mut server = Server::new();
    server.play("web may set shop.example web blue");
    let planned_at = server.view.index();
    server.play("web may set shop.example web green");

    let late = Change::Set(route("shop.example web red"), Some(planned_at));
    assert!(!server.write(vec![late.by_operator()]));
}

#[test]
fn at_a_limit_existing_routes_can_still_change() {
    let mut server = Server::new();
    let set = |text: &str| Change::Set(route(text), None).by_operator();
    let all = (0..MAX_ROUTES_OF_SERVICE).map(|number| set(&format!("h{number}.example web")));
    assert!(server.write(all.collect()));

    assert!(!server.write(vec![set("further.example web")]));
    assert!(server.write(vec![set("h0.example web green"), set("further.example api")]));

    let services = (0..=MAX_SERVICES_OF_DOMAIN).map(|number| Folded::new(&format!("s{number}")));
    let too_many = Change::Allow("example".parse().unwrap(), services.collect());
    assert!(!server.write(vec![too_many.by_operator()]));
}

#[test]
fn the_history_of_a_host_or_a_service_has_its_routes() {
    let mut server = Server::new();
    server.play(
        "operator may set shop.example web blue
         operator may set shop.example/api api
         operator may set other.example other
         operator may set shop.example web green",
    );

    for (subject, expected) in [
        (Subject::Route(TENANT, "shop.example".parse().unwrap()), ["web", "api", "web"].as_slice()),
        (Subject::Service(ServiceKey::new(TENANT, &"web".into()), None), &["web", "web"]),
    ] {
        let changes = Vec::from_iter(server.view.changes_of(&subject, Index(0)).unwrap());
        let services = changes.iter().map(|change| change.latest().service().unwrap());
        assert_eq!(Vec::from_iter(services), expected, "{subject:?}");
    }
}

/// An entry with each kind of change, which leaves rows in all tables of the format.
fn sample_entry() -> Entry {
    let options = Options {
        strips_prefix: true,
        timeout: Some(Duration::from_secs(90)),
        is_sticky: true,
        group: "inner".parse().ok(),
        closes_connections: true,
        ..Options::default()
    };
    let with_options = Route { options, ..route("shop.example/api api v2") };
    let mut port = route(":8080 web blue");
    port.options.is_http = true;

    let changes = [
        "set shop.example web",
        "remove gone.example",
        "allow shop.example web api old",
        "disallow shop.example old",
        "open other.example",
    ];
    let mut commands = Vec::from(changes.map(|text| change(text).by_operator()));
    for route in [with_options, port] {
        commands.push(Command::Route(Box::new(request("web", Change::Set(route, Some(Index(0)))))));
    }
    commands.extend(labelled("old", "HAPROXY_0_VHOST=old.example"));
    commands.extend(stopped("old"));

    Entry::new(Timestamp(1_000), commands)
}

#[test]
fn golden_entries_and_snapshots_are_read() {
    let entry = sample_entry();
    check_entry(FORMAT, "entry-with-routes.bin", &entry);

    let view = catalog::apply(&View::default(), [(Index(1), entry)]).view;
    let bytes = check_snapshot(FORMAT, "snapshot.bin", &view);
    for table in 36..=39 {
        assert!(!crate::bytes::table(&bytes, table).is_empty(), "nothing in table {table}");
    }
}

#[test]
fn a_restore_brings_back_routes_owners_and_rules_and_removes_later_routes() {
    let backup = catalog::apply(&View::default(), [(Index(1), sample_entry())]).view;
    let mut server = Server::new();
    server.play("staging may set later.example staging");
    assert_eq!(server.view.data_of_clients(), Some("routes"));
    let before = server.view.index();

    server.view = restore(&server.view, &backup);

    assert_eq!(routes_of(&server.view), routes_of(&backup));
    assert!(server.view.routes(TENANT).unwrap().iter().all(|stored| stored.modified > before));
    server.play(
        "api cannot set shop.example api
         staging cannot set www.shop.example staging",
    );
}

#[test]
fn an_agent_learns_every_name_but_only_the_services_that_it_may_read() {
    let reading =
        |service: &str| policy(0, &format!(r#"service "{service}" {{ policy = "read" }}"#));
    let mut server = Server::new();
    server.play(
        "operator may set shop.example web blue
         operator may set bank.example vault gold",
    );
    let created = [catalog::acl::Change::Create(reading("web"), None), token(0, links(&[0], &[]))];
    server.write(created.map(acl).into());

    let mut replica = Replica::default();
    let mut before = None;
    let mut check = |server: &View, expected: &[Route]| {
        let now = visibility(server, &[Token::new("s0")], false);
        let requested = Vec::from_iter(before.is_none().then_some(Interest::Services(TENANT)));
        follow(&mut replica, server, None, &requested, before.as_ref(), &now);
        before = Some(now);

        assert_eq!(routes_of(&view_of(&replica)), expected);
        assert_eq!(routes_of(&server.visible_to(&permissions(server, 0))), expected);
    };
    check(&server.view, &[route("bank.example vault").hidden(), route("shop.example web blue")]);

    server.play(
        "operator may set shop.example vault
         operator may remove bank.example",
    );
    check(&server.view, &[route("shop.example vault").hidden()]);

    server.write(vec![acl(catalog::acl::Change::Update(reading("vault")))]);
    check(&server.view, &[route("shop.example vault")]);
}

/// Each rule as `DOMAIN: SERVICE… SERVICE@EXEMPT_HOST…`.
fn rules_of(view: &View) -> Vec<String> {
    let show = |rule: &catalog::routes::DomainRule| {
        let exempt = rule.exempt.iter().map(|(service, host)| format!("{service}@{host}"));
        let words = Vec::from_iter(rule.services.iter().map(Folded::to_string).chain(exempt));
        format!("{}: {}", rule.domain, words.join(" "))
    };

    view.domain_rules(TENANT).unwrap().map(show).collect()
}

#[test]
fn a_change_of_the_rules_exempts_only_the_labels_that_worked() {
    let mut server = Server::new();
    server.write(labelled("blog", "HAPROXY_0_VHOST=blog.shop.example,myshop.example"));
    server.play("operator may allow shop.example web");
    assert_eq!(rules_of(&server.view), ["shop.example: web blog@blog.shop.example"]);

    server.write(labelled("staging", "HAPROXY_0_VHOST=pay.shop.example"));
    server.play(
        "operator may allow shop.example api
         operator may allow pay.shop.example pay",
    );
    assert_eq!(
        rules_of(&server.view),
        ["pay.shop.example: pay", "shop.example: api web blog@blog.shop.example"]
    );

    server.write(labelled("pay", "HAPROXY_0_VHOST=pay.shop.example"));
    server.write(labelled("api", "HAPROXY_0_VHOST=api.shop.example"));
    server.play(
        "operator may disallow shop.example api
         operator may open pay.shop.example",
    );
    assert_eq!(
        rules_of(&server.view),
        ["shop.example: web api@api.shop.example blog@blog.shop.example pay@pay.shop.example"]
    );
}

#[test]
fn an_agent_learns_every_reserved_domain_but_only_the_services_that_it_may_read() {
    let mut server = Server::new();
    server.write(labelled("blog", "HAPROXY_0_VHOST=blog.shop.example"));
    server.play(
        "operator may allow shop.example web vault
         operator may allow bank.example vault",
    );
    let reading = policy(0, r#"service "web" { policy = "read" }"#);
    let created = [catalog::acl::Change::Create(reading, None), token(0, links(&[0], &[]))];
    server.write(created.map(acl).into());

    let mut replica = Replica::default();
    let now = visibility(&server.view, &[Token::new("s0")], false);
    follow(&mut replica, &server.view, None, &[Interest::Services(TENANT)], None, &now);

    let expected = ["bank.example: ", "shop.example: web"];
    assert_eq!(rules_of(&view_of(&replica)), expected);
    assert_eq!(rules_of(&server.view.visible_to(&permissions(&server.view, 0))), expected);
}
