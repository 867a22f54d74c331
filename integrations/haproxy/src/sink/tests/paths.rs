//! The paths of a host: what they share with it, and that no spelling leads around a stricter one.

use super::routes::Site;
use super::*;
use model::route::Options as RouteOptions;

/// The password is `secret`.
const PASSWORD: &str =
    "HAPROXY_0_AUTH=staff:ann:$5$salt$kpa26zwgX83BPSR8d7w93OIXbFt/d3UOTZaAu5vsTM6";

async fn status(site: &Site, path: &str, arguments: &[&str]) -> u16 {
    let arguments = [&["--path-as-is", "-H", "Host: shop.test"], arguments].concat();

    status_of(&format!("http://127.0.0.1:{}{path}", site.http), &arguments).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn haproxy_reads_every_spelling_of_a_path_as_the_table_does() {
    let mut site = Site::new("");
    let web = Origin::start().await;
    let api = Origin::start().await;
    site.register("web", web.port(), &[]);
    site.register("api", api.port(), &[]);

    site.set("shop.test", "web");
    site.set("plain.test", "web");
    site.set_with(
        "shop.test/api",
        "api",
        RouteOptions { strips_prefix: true, ..RouteOptions::default() },
    );
    site.set_with(
        "shop.test/admin",
        "web",
        RouteOptions { group: "internal".parse().ok(), ..RouteOptions::default() },
    );
    assert_eq!(site.apply().await.diagnostics, []);

    let table = site.view().site(Tenant::DEFAULT, &"shop.test".parse().unwrap()).unwrap();
    let pieces = [
        "",
        ".",
        "..",
        "x",
        "admin",
        "ADMIN",
        "%61dmin",
        "api",
        "%2e%2e",
        "..;",
        "..%2fadmin",
        "a\\..",
        "%zz",
    ];
    let mut rng = testkit::rng::Rng::new(testkit::scheduled::seed(1));

    let fixed = ["/admin/", "//admin/", "/%61dmin/", "/x/../admin/", "/admin;x", "/admin/.."]
        .map(str::to_owned);
    let random = (0..testkit::scheduled::size(60, 3_000))
        .map(|_| (0..=rng.below(4)).map(|_| format!("/{}", rng.pick(&pieces))).collect::<String>());
    for (number, path) in fixed.iter().cloned().chain(random).enumerate() {
        let origin = match table.entry_of_request(&path).unwrap().path() {
            "" => Some(&web),
            "/api" => Some(&api),
            _ => None,
        };
        assert!(number >= fixed.len() || origin.is_none(), "{path}");
        site.expect(&format!("shop.test{path}"), origin).await;
    }

    // The program gets the path that was matched, but only where its spelling could mislead.
    for (request, origin, passed_on) in [
        ("shop.test//api/a%20b?q=//", &api, "/a%20b?q=//"),
        ("shop.test/x/../y/", &web, "/y/"),
        ("shop.test/a//b%2fc;d=%zz", &web, "/a//b%2fc;d=%zz"),
        ("plain.test/x/../y", &web, "/x/../y"),
    ] {
        site.expect(request, Some(origin)).await;
        assert!(
            origin.last_request().starts_with(&format!("get {passed_on} http")),
            "{}",
            origin.last_request()
        );
    }

    let deep = format!("{}{}/admin", "/x".repeat(9), "/..".repeat(9));
    for path in [deep.as_str(), "/%00/../admin"] {
        assert_eq!(status(&site, path, &[]).await, 400, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn routes_share_a_host_with_its_labels_and_keep_their_protection() {
    let mut site = Site::new("");
    let web = Origin::start().await;
    let blog = Origin::start().await;
    let labels = ["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=shop.test", PASSWORD];
    site.register("web", web.port(), &labels);
    site.register("blog", blog.port(), &[]);

    site.set("shop.test/blog", "blog");
    assert_eq!(site.apply().await.diagnostics, []);
    for (path, origin) in [("/", &web), ("/blog", &blog)] {
        assert_eq!(status(&site, path, &[]).await, 401, "{path}");
        assert_eq!(
            (status(&site, path, &["-u", "ann:secret"]).await, origin.requests()),
            (200, 1),
            "{path}"
        );
    }

    site.set("shop.test", "blog");
    for (networks, expected) in
        [("10.0.0.0/8", 403), ("10.0.0.0/8 127.0.0.1", 200), ("no.such.name", 503)]
    {
        let networks = format!("HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL={networks}");
        site.register("web", web.port(), &[labels[0], labels[1], PASSWORD, &networks]);
        site.apply().await;

        assert_eq!(status(&site, "/", &["-u", "ann:secret"]).await, expected, "{networks}");
        assert_ne!(status(&site, "/", &[]).await, 200);
    }
    assert_eq!(web.requests(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn no_spelling_leads_around_the_password_of_a_labels_path() {
    let mut site = Site::new("");
    let program = Origin::start().await;
    let host = ["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=shop.test"];
    site.register("web", program.port(), &host);
    site.register("admin", program.port(), &[host[0], host[1], "HAPROXY_0_PATH=/secret", PASSWORD]);
    assert_eq!(site.apply().await.diagnostics, []);

    for path in ["/secret", "//secret", "/%73ecret/a", "/x/../secret"] {
        assert_eq!(status(&site, path, &[]).await, 401, "{path}");
    }
    assert_eq!(status(&site, "//public", &[]).await, 200);
}
