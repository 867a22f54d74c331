//! The table of names: who holds a host, what a path inherits, what a request means, and what a change does.

use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use crate::routes::{Server, change, request, stopped};
use catalog::names::effect::{self, Scope};
use catalog::names::{self, Entry, Site, Target};
use catalog::routes::{Change, LABEL_MEMORY};
use catalog::{Command, Outcome};
use model::acl::{Enabled, Object};
use model::{Folded, Index, Instance, Owner, Tenant};

const FORMAT: u32 = 23;
const TENANT: Tenant = Tenant::DEFAULT;

const SHOP: &str = "0_VHOST=shop.example";
const PASSWORD: &str = "0_AUTH=staff:ann:$5$hash";

impl Server {
    /// A cluster whose ACLs deny, and whose leader records names.
    pub fn secured() -> Server {
        let mut server = Server::new();
        let acls = catalog::acl::Change::Create(Object::Enabled(Enabled::default()), None);
        server.write(vec![Command::Acl(Box::new(acls))]);

        server.play("operator may set other.test other");
        server.record();
        assert!(server.view.keeps_names());
        server
    }

    /// A round of the leader's duty.
    pub fn record(&mut self) {
        let commands = names::changes(&self.view, self.now);

        assert!(commands.is_empty() || self.write(commands));
        assert_eq!(names::changes(&self.view, self.now), []);
        assert_eq!(&load(&save(&self.view)).unwrap(), self.view.state());
    }

    /// Registers an instance at an agent of its own. The labels lack `HAPROXY_`, and the group is `external` by default.
    pub fn run(&mut self, service: &str, labels: &[&str]) {
        self.run_at(service, service, labels);
    }

    fn run_at(&mut self, agent: &str, service: &str, labels: &[&str]) {
        let has_group = labels.iter().any(|label| label.starts_with("GROUP="));
        let labels = labels.iter().chain((!has_group).then_some(&"GROUP=external"));
        let instance = Instance {
            node: "n1".into(),
            id: service.into(),
            service: service.into(),
            tags: labels.map(|label| format!("HAPROXY_{label}").into()).collect(),
            ..Instance::default()
        };

        let commands =
            vec![Command::EnsureNode("n1".into()), Command::PutInstance(Box::new(instance))];
        let entry = catalog::Entry {
            owner: Owner::agent(&Folded::new(agent)),
            ..catalog::Entry::new(self.now, commands)
        };
        let applied = catalog::apply(&self.view, [(Index(self.view.index().0 + 1), entry)]);
        assert!(matches!(applied.outcomes[..], [Outcome::Done(_)]));
        self.view = applied.view;
    }

    fn stop(&mut self, service: &str) {
        self.write(stopped(service));
        self.record();
    }

    pub fn site(&self, host: &str) -> Site {
        self.view.site_of_requests(TENANT, &host.parse().unwrap()).unwrap()
    }

    /// What the table says about a request for `HOST/PATH`.
    pub fn serves(&self, url: &str) -> String {
        let (host, path) = url.split_at(url.find('/').unwrap_or(url.len()));

        self.site(host).entry_of_request(path).map_or("nothing".to_owned(), in_words)
    }

    /// The refused labels of a host at a load balancer of all groups.
    fn refused(&self, host: &str) -> Vec<String> {
        let site = self.view.site(TENANT, &host.parse().unwrap()).unwrap();
        let refusals = site.refusals_at(|_| true).into_iter();

        refusals.map(|it| format!("{} {:?}", it.label.app, it.obstacle)).collect()
    }

    /// The consequences of an operator's change.
    fn effect(&self, text: &str) -> Vec<String> {
        let after = self.view.after(vec![change(text).by_operator()], self.now);
        let scope = Scope::Name(text.split(' ').nth(1).unwrap().parse().unwrap());

        let consequences = effect::between(&self.view, &after, TENANT, &[scope]).unwrap();
        consequences.iter().map(|it| format!("{} {:?}", it.name, it.kind)).collect()
    }
}

fn in_words(entry: &Entry) -> String {
    let mut words = vec![match &entry.target {
        Target::Route(stored) => stored.route.service.to_string(),
        Target::Labels(service) => format!("labels of {service}"),
    }];

    words.extend(entry.exposure.group.iter().map(ToString::to_string));
    words.extend(entry.exposure.is_https.then(|| "https".to_owned()));
    words.extend(entry.protection.users.map(|_| "users".to_owned()));
    words.extend(entry.protection.admitted.iter().flatten().map(ToString::to_string));
    words.extend(entry.serving.is_paused.then(|| "paused".to_owned()));
    words.extend(entry.protection.password.iter().map(|_| "password".to_owned()));
    words.extend(entry.protection.networks.iter().map(ToString::to_string));
    words.join(", ")
}

#[test]
fn a_refused_label_gains_nothing_by_a_restart_a_path_a_port_or_a_reservation() {
    for copy in [
        &[SHOP][..],
        &[SHOP, "0_PATH=/"],
        &[SHOP, "0_PATH=/checkout"],
        &["0_VHOST=Shop.Example.:80"],
        &[SHOP, "GROUP=external,staging"],
        &[SHOP, "GROUP="],
    ] {
        let mut server = Server::secured();
        server.run("staging", &[]);
        server.run("web", &[SHOP]);
        server.record();
        server.run("staging", copy);
        server.record();
        server.play("operator may allow shop.example web");

        server.stop("web");
        assert_eq!(server.serves("shop.example/checkout"), "labels of web", "{copy:?}");
        assert!(server.refused("shop.example")[0].starts_with("staging"), "{copy:?}");

        server.run("web", &[SHOP]);
        server.record();

        // In a group of its own, the label has a name that a route would take from it.
        let has_own_name = copy.contains(&"GROUP=external,staging");
        server.play(&format!(
            "web {} set shop.example web",
            if has_own_name { "cannot" } else { "may" }
        ));
    }
}

#[test]
fn a_name_is_free_once_its_holder_runs_without_the_label_or_stays_away() {
    let mut server = Server::secured();
    server.run("old", &[SHOP]);
    server.record();
    server.run("new", &[SHOP]);
    assert_eq!(server.refused("shop.example"), [r#"new Held("old")"#]);

    server.run("old", &[]);
    server.record();
    assert_eq!(server.serves("shop.example"), "labels of new");

    server.run("old", &[SHOP]);
    server.stop("new");
    assert!(server.view.has_expiring_holds());
    server.now = server.now.after(LABEL_MEMORY);
    server.record();
    assert_eq!(server.serves("shop.example"), "labels of old");
}

#[test]
fn a_port_has_one_holder_at_each_address() {
    let mut server = Server::secured();
    server.run("db", &["0_PORT=5432", "0_BIND_ADDR=10.0.0.1"]);
    server.record();
    server.run("beside", &["0_PORT=5432", "0_BIND_ADDR=10.0.0.2"]);
    server.run("elsewhere", &["0_PORT=5432", "GROUP=internal"]);
    server.run("staging", &["0_PORT=5432"]);
    server.record();

    server.stop("beside");
    server.stop("db");
    let roots = server.view.named_roots(TENANT).unwrap();
    let ports = Vec::from_iter(roots.iter().filter(|root| root.port().is_some()));
    let [port] = ports[..] else { panic!("one port: {ports:?}") };
    let port = server.view.site_at(TENANT, port).unwrap();
    let refusals = port.refusals_at(|group| group == "external");
    let refused = Vec::from_iter(refusals.iter().map(|it| (it.label.app.as_str(), &it.obstacle)));
    assert_eq!(refused, [("staging", &names::Obstacle::Held("db".into()))]);
}

#[test]
fn an_app_that_cannot_move_keeps_its_host_and_two_apps_can_swap() {
    let mut server = Server::secured();
    for (service, host) in [("a", "a.test"), ("b", "b.test"), ("c", "c.test")] {
        server.run(service, &[&format!("0_VHOST={host}")]);
    }
    server.record();

    server.run("b", &["0_VHOST=a.test"]);
    server.run("c", &["0_VHOST=b.test"]);
    server.run("waiting", &["0_VHOST=c.test"]);
    server.record();
    assert_eq!(server.serves("b.test"), "labels of b");
    assert_eq!(server.serves("c.test"), "labels of c");

    server.run("a", &["0_VHOST=c.test"]);
    server.record();
    let holders = ["a.test", "b.test", "c.test"].map(|host| server.serves(host));
    assert_eq!(holders, ["labels of b", "labels of c", "labels of a"]);
}

#[test]
fn service_ports_become_rows_of_routes_and_behave_as_before() {
    let mut server = Server::new();
    server.run("db", &[]);
    let apply = |server: &mut Server, text| {
        let command = server.view.route_command(TENANT, request("db", change(text))).unwrap();
        assert!(server.write(vec![command]), "{text}");
        assert_eq!(&load(&save(&server.view)).unwrap(), server.view.state());
    };
    let ports = |server: &Server| {
        let key = catalog::NodeKey::new(TENANT, &"n1".into()).instance(&"db".into());
        let carried = server.view.instance(&key).unwrap().unwrap().steered.service_port;
        let routes = server.view.routes(TENANT).unwrap().into_iter();

        let routes = routes.map(|it| format!("{} {}", it.route.name, it.is_service_port));
        (carried.map_or(0, u16::from), Vec::from_iter(routes).join(", "))
    };
    apply(&mut server, "set :5432 db");
    apply(&mut server, "set :5433 db");
    let before = ports(&server);

    assert!(server.view.has_unmoved_service_ports());
    server.write(vec![Change::MoveServicePorts.by_operator()]);
    assert!(!server.view.has_unmoved_service_ports());
    assert_eq!(server.view.all_steering(TENANT).unwrap().count(), 0);
    assert_eq!(ports(&server), before);

    for (text, carried, routes) in [
        ("set :5432 db", 5432, ":5432 true, :5433 false"),
        ("remove :5432", 0, ":5433 false"),
        ("set :5434 db", 5434, ":5433 false, :5434 true"),
        ("set :5434 db primary", 0, ":5433 false, :5434 false"),
    ] {
        apply(&mut server, text);
        assert_eq!(ports(&server), (carried, routes.to_owned()), "{text}");
        assert_eq!(server.view.all_steering(TENANT).unwrap().count(), 0);
    }
}

#[test]
fn two_groups_can_have_different_holders_and_the_older_wins_where_they_meet() {
    let mut server = Server::secured();
    server.run("web", &[SHOP]);
    server.record();
    server.run("preview", &[SHOP, "GROUP=internal"]);
    server.record();

    let site = server.site("shop.example");
    assert_eq!(site.refusals_at(|group| group == "internal"), []);
    assert_eq!(server.refused("shop.example"), [r#"preview Held("web")"#]);
}

#[test]
fn labels_share_a_host_if_its_owner_an_operator_or_their_common_writer_agrees() {
    let api = [SHOP, "0_PATH=/api"];
    let consents: [fn(&mut Server); 3] = [
        |server| server.play("web may hand shop.example/api api"),
        |server| server.play("operator may allow shop.example web a*"),
        |server| {
            server.stop("api");
            server.run_at("web", "api", &[SHOP, "0_PATH=/api"]);
        },
    ];

    for consent in consents {
        let mut server = Server::secured();
        server.run("web", &[SHOP]);
        server.record();
        server.run("api", &api);
        assert_eq!(server.refused("shop.example"), [r#"api Unshared("web")"#]);

        consent(&mut server);
        server.record();
        assert_eq!(server.serves("shop.example/api"), "labels of api");
        assert_eq!(server.serves("shop.example/"), "labels of web");
    }
}

#[test]
fn an_upgrade_refuses_no_label_that_may_have_worked() {
    let mut server = Server::new();
    server.play("operator may set *.example any");
    server.run("web", &[SHOP]);
    server.run("twin", &[SHOP]);
    server.run("api", &[SHOP, "0_PATH=/api"]);

    server.record();
    assert!(server.view.keeps_names());
    assert_eq!(server.refused("shop.example"), [""; 0]);
}

#[test]
fn a_cluster_without_names_stays_in_its_format() {
    let mut server = Server::new();
    server.run("web", &["0_MODE=http"]);

    assert_eq!(names::changes(&server.view, server.now), []);
}

#[test]
fn a_wildcard_reserves_the_free_hosts_below_it() {
    let mut server = Server::secured();
    server.play(
        "operator may allow shop.example web staging
         web may set *.shop.example web
         staging cannot set login.shop.example staging
         staging cannot set login.shop.example/a staging
         staging may set a.b.shop.example staging
         web may set www.shop.example web
         operator may allow status.shop.example staging
         staging may set status.shop.example staging",
    );

    server.run("staging", &["0_VHOST=login.shop.example"]);
    server.record();
    assert_eq!(server.serves("login.shop.example"), "web");
    server.play("web may set login.shop.example web");
}

#[test]
fn a_reservation_takes_a_prefix() {
    Server::secured().play(
        "operator may allow preview.example pr-*
         pr-17 may set 17.preview.example pr-17
         prod cannot set 18.preview.example prod
         pr-18 cannot set 17.preview.example pr-18",
    );
}

#[test]
fn an_owner_hands_a_path_over_until_the_host_has_another_owner() {
    let mut server = Server::secured();
    server.play(
        "web may set shop.example web -group=internal
         blog cannot hand shop.example/blog blog
         web cannot hand shop.example blog
         web may hand shop.example/blog blog

         blog may set shop.example/blog blog
         blog may set shop.example/blog/drafts blog
         blog cannot set shop.example/blogs blog
         blog cannot set shop.example/blog blog !group
         blog cannot set shop.example/blog blog -group=external
         blog cannot set shop.example/blog blog !protection
         blog may remove shop.example/blog/drafts

         web may take shop.example/blog blog
         blog cannot set shop.example/blog/drafts blog
         web may hand shop.example/news blog
         operator may set shop.example next
         blog cannot set shop.example/news blog",
    );

    server.record();
    assert_eq!(server.view.handovers(TENANT), []);
}

#[test]
fn a_path_leaves_the_rest_and_the_ownership_of_a_host_with_its_labels() {
    let mut server = Server::secured();
    server.run("web", &[SHOP, "GROUP=internal", "0_REDIRECT_TO_HTTPS=true"]);
    server.record();
    server.play("blog cannot set shop.example/blog blog\n operator may set shop.example/blog blog");

    assert_eq!(server.serves("shop.example/blog/a"), "blog, internal, https");
    assert_eq!(server.serves("shop.example/"), "labels of web, internal, https");
    server.play("blog cannot set shop.example blog\n web may set shop.example web");
}

#[test]
fn paths_follow_their_host_unless_they_have_asked_for_an_exception() {
    let mut server = Server::secured();
    server.play(
        "operator may set a.example web -group=external
         operator may set a.example/api api -group=external
         operator may set a.example/api/v2 api
         operator may set a.example/login web -https !https
         operator may set a.example/admin web -group=admins !group
         operator may set a.example web -group=internal -https
         operator may set a.example/health web !https !group",
    );
    let paths = |server: &Server| {
        ["api", "api/v2", "login", "admin", "health"]
            .map(|path| server.serves(&format!("a.example/{path}")))
    };

    let private = [
        "api, internal, https",
        "api, internal, https",
        "web, internal, https",
        "web, admins, https",
        "web",
    ];
    assert_eq!(paths(&server), private);

    server.play("operator may set a.example web");
    assert_eq!(paths(&server), ["api", "api", "web, https", "web, admins", "web"]);

    server.play(
        "operator may set a.example web -group=internal -https\n operator may remove a.example",
    );
    assert_eq!(paths(&server), private);
}

#[test]
fn a_path_of_0_3_that_was_more_public_than_its_host_becomes_as_private() {
    let mut server = Server::new();
    server
        .play("web may set a.example/files web\n web may set a.example web -group=internal -https");
    assert_eq!(server.serves("a.example/files"), "web, internal, https");

    // Load balancers of 0.3 read the row itself.
    server.record();
    server.play("web may remove a.example");
    assert_eq!(server.serves("a.example/files"), "web, internal, https");
}

#[test]
fn the_protection_of_labels_applies_to_the_routes_of_their_host() {
    let mut server = Server::secured();
    server.run("web", &[SHOP, PASSWORD]);
    server.run_at(
        "web",
        "admin",
        &[SHOP, "0_PATH=/admin", "0_BACKEND_NETWORK_ALLOWED_ACL=10.0.0.0/8"],
    );
    server.record();
    server.play(
        "operator may set shop.example next
         operator may set shop.example/api api
         operator may set shop.example/health next !protection",
    );

    // Neither the end of the labels' service nor time opens the site.
    server.stop("web");
    server.now = server.now.after(LABEL_MEMORY);
    server.record();

    assert_eq!(server.serves("shop.example/"), "next, password");
    assert_eq!(server.serves("shop.example/api"), "api, password");
    assert_eq!(server.serves("shop.example/admin/users"), "next, password, 10.0.0.0/8");
    assert_eq!(server.serves("shop.example/health"), "next");
}

#[test]
fn a_later_password_protects_a_route_only_if_it_is_meant_for_its_host() {
    for (service, labels, expected) in [
        ("web", &[SHOP, PASSWORD][..], "web, password"),
        ("web", &[PASSWORD], "web, password"),
        ("web", &["0_VHOST=admin.example", PASSWORD], "web"),
        ("staging", &[SHOP, PASSWORD], "web"),
    ] {
        let mut server = Server::secured();
        server.play("web may set shop.example web");
        server.run(service, labels);

        assert_eq!(server.serves("shop.example"), expected, "{service} {labels:?}");
    }
}

#[test]
fn a_path_keeps_the_password_of_its_hosts_program_while_that_is_stopped() {
    let mut server = Server::secured();
    server.run("web", &[PASSWORD]);
    server.play("web may set shop.example web\n operator may set shop.example/api api");
    server.record();

    server.stop("web");
    assert_eq!(server.serves("shop.example/api"), "api, password");

    server.run("web", &[]);
    server.record();
    server.stop("web");
    assert_eq!(server.serves("shop.example/api"), "api");
}

#[test]
fn a_request_that_could_mean_a_stricter_path_gets_it() {
    let mut server = Server::secured();
    server.play(
        "web may set a.example web
         operator may set a.example/api api
         operator may set a.example/admin admin -group=internal !group
         operator may set a.example/admin/help help !group",
    );

    for (expected, paths) in [
        (
            "admin, internal",
            "//admin/ /%61dmin /x/../admin/ /./admin /ADMIN /admin;a=b /x/..;/admin /x/..%2fadmin /\\admin",
        ),
        (
            "admin, internal",
            "/admin/.. /admin/../api /admin/help/.. /admin/HELP /../admin /admin%2fx",
        ),
        ("api", "//api /%61pi/x /x/../api"),
        ("help", "/admin/help/a"),
        ("web", "/ /administer /API /api/../x /%2561dmin"),
    ] {
        for path in paths.split(' ') {
            assert_eq!(server.serves(&format!("a.example{path}")), expected, "{path}");
        }
    }
}

#[test]
fn the_effect_names_what_a_change_does_to_every_name() {
    let mut server = Server::secured();
    ["web", "api"].iter().for_each(|service| server.run(service, &[]));
    server.run("vault", &[PASSWORD]);
    server.play(
        "operator may set *.example web
         operator may set a.example/api api
         operator may set b.example web -group=internal -https
         operator may set b.example/api api
         operator may set c.example vault
         operator may set c.example/api api",
    );

    for (text, expected) in [
        ("set new.test web", "new.test New"),
        ("set a.example/api gone", "a.example/api Down; a.example/api Switched"),
        ("remove *.example", "*.example Down; a.example Down"),
        ("set b.example web -https", "b.example Exposed; b.example/api Exposed"),
        ("remove b.example", "b.example Exposed; b.example Plain"),
        (
            "set c.example web",
            "c.example Switched; c.example Unprotected; c.example/api Unprotected",
        ),
        ("set a.example/api api -https", "a.example/api Restricted"),
        ("set b.example web -group=internal -https", ""),
    ] {
        assert_eq!(server.effect(text).join("; "), expected, "{text}");
    }
}

#[test]
fn format_23_keeps_its_bytes() {
    let mut server = Server::secured();
    server.run(
        "web",
        &[SHOP, PASSWORD, "0_REDIRECT_TO_HTTPS=true", "0_BACKEND_NETWORK_ALLOWED_ACL=10.0.0.0/8"],
    );
    server.run("other", &[PASSWORD, "0_PORT=81", "0_BIND_ADDR=10.0.0.1"]);
    let recorded = names::changes(&server.view, server.now);
    server.record();
    server.stop("web");
    server.play("web may hand shop.example/blog blog\n operator may set shop.example/open web !https !group !protection");

    let port = server.view.route_command(TENANT, request("web", change("set :8080 web"))).unwrap();
    server.write(vec![port, Change::MoveServicePorts.by_operator()]);

    let by_owner = |text| vec![Command::Route(Box::new(request("web", change(text))))];
    for (name, commands) in [
        ("hold", recorded),
        ("keep-names", vec![Change::KeepNames.by_operator()]),
        ("move-service-ports", vec![Change::MoveServicePorts.by_operator()]),
        ("hand", by_owner("hand shop.example/blog blog")),
        ("take-back", by_owner("take shop.example/blog blog")),
        ("exceptions", by_owner("set shop.example/open web !https !group !protection")),
    ] {
        check_entry(
            FORMAT,
            &format!("entry-{name}.bin"),
            &catalog::Entry::new(server.now, commands),
        );
    }
    check_snapshot(FORMAT, "snapshot.bin", &server.view);
}
