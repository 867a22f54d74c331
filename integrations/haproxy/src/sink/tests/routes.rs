//! The routes of the catalog: which request reaches which service, and what the sink reports of them.

use super::*;
use catalog::routes::Change;
use model::route::{Options as RouteOptions, Route};
use rutter_core::RouteState;
use std::assert_matches;

/// A load balancer with its shared ports, and the history of its catalog.
pub(super) struct Site {
    pub router: Router,
    pub http: u16,
    pub https: u16,
    pub commands: Vec<Command>,
}

impl Site {
    pub fn new(keys: &str) -> Site {
        let [http, https] = [(); 2].map(|()| testkit::reserve_port());
        let binds = format!(r#"http_bind = "127.0.0.1:{http}" https_bind = "127.0.0.1:{https}""#);

        let router = Router::with(&format!("{binds} {keys}"));
        Site { router, http, https, commands: vec![rows::node("n", "127.0.0.1")] }
    }

    pub fn register(&mut self, service: &str, port: u16, tags: &[&str]) {
        self.commands.push(Command::PutInstance(Box::new(Instance {
            node: "n".into(),
            id: format!("{service}-{port}").as_str().into(),
            service: service.into(),
            port: port.into(),
            tags: tags.iter().copied().map(Into::into).collect(),
            ..Instance::default()
        })));
    }

    /// Sets a route to `SERVICE` or `SERVICE@TAG`.
    pub fn set(&mut self, name: &str, target: &str) {
        self.set_with(name, target, RouteOptions::default());
    }

    pub fn set_with(&mut self, name: &str, target: &str, options: RouteOptions) {
        let (service, tag) = match target.split_once('@') {
            Some((service, tag)) => (service, Some(tag.parse().unwrap())),
            None => (target, None),
        };

        let route = Route { tag, options, ..Route::new(name.parse().unwrap(), service.into()) };
        self.commands.push(Change::Set(route, None).by_operator());
    }

    pub fn remove(&mut self, name: &str) {
        self.commands.push(Change::Remove(name.parse().unwrap()).by_operator());
    }

    /// Lets the catalog store the exceptions of routes.
    pub fn keep_names(&mut self) {
        self.commands.push(Change::KeepNames.by_operator());
    }

    fn allow(&mut self, domain: &str, service: &str) {
        let services = [model::Folded::new(service)].into();

        self.commands.push(Change::Allow(domain.parse().unwrap(), services).by_operator());
    }

    pub fn view(&self) -> Arc<View> {
        Arc::new(rows::view(self.commands.clone()))
    }

    pub async fn apply(&mut self) -> Applied {
        self.router.apply(&self.view()).await
    }

    /// The state of a route at the load balancer, and whether that is of its newest version.
    pub fn state(&self, name: &str) -> Option<(RouteState, bool)> {
        let name = name.parse().unwrap();
        let stored = self.view().route(Tenant::DEFAULT, &name).unwrap();
        let at_edge = self.router.sink.access().routes(Some(&[name])).pop()?;

        Some((at_edge.state, stored.is_some_and(|it| it.modified == at_edge.modified)))
    }

    /// Requests `HOST/PATH`, and requires that this origin answers; without one, that the status is 503.
    pub async fn expect(&self, request: &str, origin: Option<&Origin>) {
        self.expect_at(&format!("http://127.0.0.1:{}", self.http), request, origin).await;
    }

    async fn expect_at(&self, base: &str, request: &str, origin: Option<&Origin>) {
        let (host, path) = request.split_once('/').unwrap_or((request, ""));
        let before = origin.map(Origin::requests);

        let arguments = ["--path-as-is", "-H", &format!("Host: {host}")];
        let status = status_of(&format!("{base}/{path}"), &arguments).await;
        assert_eq!(status, if origin.is_some() { 200 } else { 503 }, "{request}");
        assert_eq!(origin.map(Origin::requests), before.map(|count| count + 1), "{request}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_request_takes_the_longest_path_of_its_own_host() {
    let mut site = Site::new("");
    let (web, api, wild) = (Origin::start().await, Origin::start().await, Origin::start().await);
    let labelled = Origin::start().await;
    let odd_name = "-a b\"#${x}%[src]\\";

    site.register("web", web.port(), &[]);
    site.register(odd_name, api.port(), &[]);
    site.register("wild", wild.port(), &[]);
    site.register("old", labelled.port(), &["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=old.test"]);

    let strips = RouteOptions { strips_prefix: true, ..RouteOptions::default() };
    let internal = RouteOptions { group: "internal".parse().ok(), ..RouteOptions::default() };
    site.set("shop.test", "web");
    site.set("shop.test/api", odd_name);
    site.set_with("shop.test/api/v1.0", "web", strips);
    site.set_with("shop.test/admin", "web", internal);
    site.set("paths.test/api", "web");
    site.set("empty.test", "web@none");
    site.set("*.test", "wild");
    assert_eq!(site.apply().await.diagnostics, []);

    for (request, origin) in [
        ("shop.test", Some(&web)),
        ("SHOP.Test.:8080/x", Some(&web)),
        ("shop.test/api", Some(&api)),
        ("shop.test/api?x=/", Some(&api)),
        ("shop.test/api/v1", Some(&api)),
        ("shop.test/apis", Some(&web)),
        ("shop.test/API", Some(&web)),
        ("shop.test/admin/users", None),
        ("paths.test/api/", Some(&web)),
        ("paths.test/other", Some(&wild)),
        ("old.test./", Some(&labelled)),
        ("empty.test", None),
        ("any.test/api", Some(&wild)),
        ("old.test", Some(&labelled)),
        ("two.labels.test", None),
        ("test", None),
        ("shop.test.evil", None),
    ] {
        site.expect(request, origin).await;
    }

    for (path, passed_on) in [("", "/"), ("/", "/"), ("?q=1", "/?q=1"), ("/a/b?q=1", "/a/b?q=1")] {
        site.expect(&format!("shop.test/api/v1.0{path}"), Some(&web)).await;
        assert!(web.last_request().starts_with(&format!("get {passed_on} http")), "{path}");
        assert!(web.last_request().contains("x-forwarded-prefix: /api/v1.0\r\n"), "{path}");
    }

    let forged = ["-H", "Host: shop.test", "-H", "X-Forwarded-Prefix: /forged"];
    status_of(&format!("http://127.0.0.1:{}/api/v1.0/a", site.http), &forged).await;
    assert!(web.last_request().contains("x-forwarded-prefix: /api/v1.0\r\n"));
    assert!(!web.last_request().contains("forged"));

    assert_eq!(site.state("shop.test"), Some((RouteState::Serving(1), true)));
    assert_eq!(site.state("empty.test"), Some((RouteState::Serving(0), true)));
    assert_eq!(site.state("shop.test/admin"), None);
    assert_eq!(site.router.obstacles("web", &web), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_route_takes_a_host_from_a_label_and_gives_it_back_without_a_failed_request() {
    let mut site = Site::new("");
    let (staging, production) = (Origin::start().await, Origin::start().await);
    site.register("staging", staging.port(), &["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=a,b"]);
    site.register("web", production.port(), &[]);
    site.apply().await;
    let load = Load::start(site.http, 4);

    site.set("a", "web");
    site.router.sink.apply(&site.view()).await;
    assert_eq!(site.state("a"), None, "it needs a reload");

    // The sink must list the route from the first moment at which it calls itself complete.
    site.router.apply_while(&site.view(), |applied| !applied.is_complete).await;
    assert_eq!(site.state("a"), Some((RouteState::Serving(1), true)));

    let diagnostics = site.apply().await.diagnostics;
    assert_eq!(diagnostics.len(), 1, "{diagnostics:?}");
    assert!(diagnostics[0].detail.contains("staging: label HAPROXY_0_VHOST: a belongs to a route"));
    load.wait_for(50).await;
    assert!(production.requests() > 0);

    site.remove("a");
    site.router.sink.apply(&site.view()).await;
    assert_eq!(site.state("a"), Some((RouteState::Serving(1), false)), "it is still served");

    assert_eq!(site.apply().await.diagnostics, []);
    assert_eq!(site.state("a"), None);
    assert_eq!(load.end().await.1, [""; 0]);
    site.expect("a", Some(&staging)).await;

    // Without instances, the owner still keeps the host.
    site.set("a", "gone");
    site.apply().await;
    site.expect("a", None).await;
    site.expect("b", Some(&staging)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn hosts_are_served_over_https_too() {
    for keys in ["", "group_https_by_vhost = true"] {
        let mut site = Site::new(&format!(r#"ssl_certs = ["PLACE/files/a.pem"] {keys}"#));
        std::fs::write(site.router.file("a.pem"), mistakes::certificate(90)).unwrap();

        let web = Origin::start().await;
        site.register("web", web.port(), &[]);
        site.set("shop.test", "web");
        site.apply().await;

        site.expect_at(&format!("https://127.0.0.1:{}", site.https), "shop.test", Some(&web)).await;
        assert!(web.last_request().contains("x-forwarded-proto: https"), "{keys}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_silent_instance_gets_only_the_time_of_its_route() {
    let mut site = Site::new(r#"timeout_server = "1h""#);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let timeout = Some(Duration::from_millis(50));

    site.register("slow", silent.local_addr().unwrap().port(), &[]);
    site.set_with("a", "slow", RouteOptions { timeout, ..RouteOptions::default() });
    site.apply().await;

    assert_eq!(status_of(&url(site.http), &["-H", "Host: a"]).await, 504);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_port_is_reported_as_it_is_served() {
    let mut site = Site::new("");
    let (web, other) = (Origin::start().await, Origin::start().await);
    let [plain, idle, tagged] = [(); 3].map(|()| testkit::reserve_port());
    let squatter = std::net::TcpListener::bind(("0.0.0.0", testkit::reserve_port())).unwrap();
    let busy = squatter.local_addr().unwrap().port();

    site.register("web", web.port(), &["blue"]);
    site.register(
        "other",
        other.port(),
        &["HAPROXY_GROUP=external", &format!("HAPROXY_0_PORT={tagged}")],
    );
    site.set(&format!(":{plain}"), "web");
    site.set(&format!(":{idle}"), "gone");
    for port in [tagged, busy, site.http] {
        site.set(&format!(":{port}"), "web@blue");
    }
    site.apply().await;

    for (port, instances) in [(plain, 1), (idle, 0), (tagged, 1)] {
        assert_eq!(site.state(&format!(":{port}")), Some((RouteState::Serving(instances), true)));
        assert_eq!(status_of(&url(port), &[]).await, if instances > 0 { 200 } else { 0 });
    }
    assert_eq!((web.requests(), other.requests()), (2, 0));

    for port in [busy, site.http] {
        let state = site.state(&format!(":{port}"));
        assert_matches!(state, Some((RouteState::Refused(_), true)));
    }

    site.set(&format!(":{tagged}"), "web@none");
    site.apply().await;
    assert_eq!(status_of(&url(tagged), &[]).await, 0, "the port refuses connections");

    site.set(&format!(":{tagged}"), "web@blue");
    site.apply().await;
    assert_eq!(status_of(&url(tagged), &[]).await, 200);
    assert_eq!(site.router.status("reloads").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_label_gets_no_new_host_in_a_reserved_domain() {
    let mut site = Site::new("");
    let (web, api) = (Origin::start().await, Origin::start().await);
    let (blog, staging) = (Origin::start().await, Origin::start().await);
    let group = "HAPROXY_GROUP=external";

    site.register("web", web.port(), &[]);
    site.register("blog", blog.port(), &[group, "HAPROXY_0_VHOST=blog.shop.test"]);
    site.set("*.shop.test", "web");
    site.allow("shop.test", "api");

    let hosts = "HAPROXY_0_VHOST=Pay.shop.test,api.shop.test,x.shop.test:80,myshop.test";
    site.register("staging", staging.port(), &[group, hosts]);
    let with_path = [group, "HAPROXY_0_VHOST=pay.shop.test", "HAPROXY_0_PATH=/cart"];
    site.register("cart", staging.port(), &with_path);
    let diagnostics = site.apply().await.diagnostics;
    let refused = diagnostics.iter().filter(|it| it.cause == "host is in a reserved domain");
    assert_eq!(refused.count(), 4, "{diagnostics:?}");

    // The refused label came first, but does not hold the host against this one.
    site.register("api", api.port(), &[group, "HAPROXY_0_VHOST=api.shop.test"]);
    site.apply().await;
    for (request, origin) in [
        ("pay.shop.test", Some(&web)),
        ("pay.shop.test/cart", Some(&web)),
        ("other.test/cart", None),
        ("api.shop.test", Some(&api)),
        ("blog.shop.test", Some(&blog)),
        ("myshop.test", Some(&staging)),
    ] {
        site.expect(request, origin).await;
    }

    site.allow("pay.shop.test", "staging");
    site.apply().await;
    site.expect("pay.shop.test", Some(&staging)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_port_moves_between_loopback_and_all_addresses_with_its_group() {
    let mut site = Site::new("");
    let origin = Origin::start().await;
    let port = testkit::reserve_port();
    let name = format!(":{port}");
    site.register("db", origin.port(), &["primary"]);

    for (group, is_open) in [("", false), ("external", true), ("other", false), ("external", true)]
    {
        let options = RouteOptions { group: group.parse().ok(), ..RouteOptions::default() };
        site.set_with(&name, "db@primary", options);
        assert_eq!(site.apply().await.diagnostics, [], "{group}");

        assert_eq!(site.state(&name), Some((RouteState::Serving(1), true)), "{group}");
        assert_eq!(site.router.sink.access().routes(None)[0].is_loopback_only, !is_open);
        assert_eq!(status_of(&url(port), &[]).await, 200, "{group}");

        // Only a socket on all addresses answers at this one.
        let elsewhere = status_of(&format!("http://127.0.0.2:{port}/"), &[]).await;
        assert_eq!(elsewhere, if is_open { 200 } else { 0 }, "{group}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_port_that_cannot_move_holds_up_no_other_route() {
    let mut site = Site::new("");
    let origin = Origin::start().await;
    let port = testkit::reserve_port();
    let name = format!(":{port}");
    site.register("db", origin.port(), &["primary"]);
    site.set(&name, "db@primary");
    site.apply().await;

    let _other_program = std::net::TcpListener::bind(("127.0.0.2", port)).unwrap();
    let options = RouteOptions { group: "external".parse().ok(), ..RouteOptions::default() };
    site.set_with(&name, "db@primary", options);
    site.set("db.test", "db");
    site.apply().await;

    assert_matches!(site.state(&name), Some((RouteState::Refused(_), true)));
    site.expect("db.test", Some(&origin)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn an_untrusted_label_closes_every_way_to_a_running_app_until_it_is_removed() {
    let mut site = Site::new("");
    let origin = Origin::start().await;
    let plain = ["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=label.test"];
    let untrusted = [&plain[..], &["HAPROXY_0_BACKEND_HTTP_OPTIONS=http-request deny"]].concat();
    site.set("route.test", "web");

    for (labels, is_served) in [(&plain[..], true), (&untrusted, false), (&plain, true)] {
        site.register("web", origin.port(), labels);

        // The second round is that of a new agent, which has the last good version on its disk.
        for _ in 0..2 {
            site.apply().await;
            site.expect("label.test", is_served.then_some(&origin)).await;
            site.expect("route.test", is_served.then_some(&origin)).await;

            let (state, _) = site.state("route.test").unwrap();
            let names_cause =
                matches!(&state, RouteState::Refused(why) if why.contains("not trusted"));
            assert_eq!(names_cause, !is_served, "{state:?}");
            site.router.restart();
        }
    }
}
