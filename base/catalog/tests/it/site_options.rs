//! Aliases, protections and pauses in the table of names, and batches of changes.

use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use crate::routes::{Server, change, request, route, users};
use catalog::routes::{Batch, Change, Step, fingerprint_of};
use catalog::{Command, Entry};
use model::route::Group;
use model::{Index, Tenant};

const FORMAT: u32 = 23;
const TENANT: Tenant = Tenant::DEFAULT;

impl Server {
    /// A batch of these lines for [`change`], which brings the password files of `ann` and `bob`.
    fn batch(&self, author: &str, lines: &str) -> Command {
        let step = |line: &str| match change(line.trim()) {
            Change::Set(route, _) => Step::Set(Box::new(route)),
            Change::Remove(name) => Step::Remove(name),
            other => panic!("{other:?}"),
        };
        let batch = Batch {
            steps: lines.lines().map(step).collect(),
            passwords: vec![users("ann"), users("bob")],
            unchanged: self.view.tables().routes,
        };

        Command::Route(Box::new(request(author, Change::Batch(batch))))
    }

    fn applies(&mut self, author: &str, lines: &str) -> bool {
        let is_done = self.write(vec![self.batch(author, lines)]);

        assert_eq!(&load(&save(&self.view)).unwrap(), self.view.state());
        is_done
    }

    fn has_password(&self, user: &str) -> bool {
        self.view.password(TENANT, fingerprint_of(&users(user))).is_some()
    }
}

#[test]
fn an_alias_is_owned_like_any_host_and_is_free_again_without_a_trace() {
    let mut server = Server::secured();
    server.run("old", &["0_VHOST=old.example"]);
    server.record();

    server.play(
        "operator may allow bank.example bank
         web cannot set shop.example web -alias=other.test
         web cannot set shop.example web -alias=old.example
         web cannot set shop.example web -alias=www.bank.example

         web may set shop.example web -alias=www.shop.example
         web+api may set shop.example/api api
         api may set shop.example/api api v2
         staging cannot set www.shop.example staging
         staging cannot set staging.example staging -alias=www.shop.example
         operator cannot set www.shop.example/x web
         operator cannot remove www.shop.example/api",
    );
    assert_eq!(server.serves("www.shop.example/api"), "api");

    server.play("web may remove shop.example\n staging may set www.shop.example staging");
    assert_eq!(server.serves("www.shop.example/api"), "staging");
}

#[test]
fn paths_and_aliases_share_a_protection_and_a_pause_also_when_these_come_later() {
    let mut server = Server::secured();
    server.play(
        "operator may set shop.example web -alias=www.shop.example
         operator may set shop.example/api api -allow=10.1.0.0/16
         operator may set shop.example/open api !protection",
    );

    // The label of a path's service must not replace the password of the site.
    server.run("api", &["0_AUTH=staff:eve:$5$hash"]);
    assert!(server.applies(
        "web",
        "set shop.example web -alias=www.shop.example -https -allow=10.0.0.0/8 -user=ann -paused"
    ));

    for host in ["shop.example", "www.shop.example"] {
        assert_eq!(
            server.serves(&format!("{host}/API/x")),
            "api, https, users, 10.0.0.0/8, 10.1.0.0/16, paused"
        );
        assert_eq!(server.serves(&format!("{host}/open")), "api, https, paused");
        assert_eq!(
            server.serves(&format!("{host}/open/../x")),
            "web, https, users, 10.0.0.0/8, paused"
        );
    }

    assert!(
        !server.applies("api", "set shop.example/api api -user=bob"),
        "only the owner replaces it"
    );
    assert!(server.applies("api+web", "set shop.example/api api -user=bob"));
    assert!(server.applies("api", "set shop.example/api api -user=ann"));
}

#[test]
fn a_password_file_goes_to_the_groups_that_need_it_and_ends_with_its_last_route() {
    let mut server = Server::secured();
    assert!(server.applies(
        "web",
        "set a.example web -group=inner -user=ann\n set a.example/x web -group=lab !group"
    ));
    assert!(server.has_password("ann") && !server.has_password("bob"));

    for (group, expected) in
        [(Some("inner"), 1), (Some("lab"), 1), (Some("external"), 0), (None, 0)]
    {
        let delivered =
            server.view.passwords_to_deliver(TENANT, |own| own.map(Group::as_str) == group);
        assert_eq!(delivered.len(), expected, "{group:?}");
    }

    server.play("web may set b.example web -user=ann\n web cannot set b.example web -user=bob\n web may remove a.example");
    assert!(server.has_password("ann"));
    server.play("web may set c.example web -alias=b.example");
    assert!(!server.has_password("ann"));
}

#[test]
fn a_batch_that_fails_or_is_outdated_changes_nothing() {
    let mut server = Server::secured();
    let outdated = server.batch("web", "set late.example web");
    server.play("web may set shop.example web blue");
    let before = server.view.routes(TENANT).unwrap();

    let steps = "set shop.example web green -alias=www.shop.example -user=ann\n set :81 web\n remove other.test";
    assert!(!server.applies("web", steps));
    assert!(!server.write(vec![outdated]));
    assert_eq!(server.view.routes(TENANT).unwrap(), before);
    assert!(!server.has_password("ann"));

    assert!(server.applies("web+other", steps));
}

#[test]
fn the_options_of_sites_keep_their_bytes() {
    let mut server = Server::new();
    let mut shop = route("shop.example web -alias=www.shop.example -allow=::1 -user=ann -paused");
    shop.options.is_grpc = true;
    shop.options.site.has_hsts = true;
    shop.options.site.redirects_aliases = true;
    shop.options.site.page = Some("<h1>Sorry</h1>".into());

    let steps = vec![
        Step::Set(Box::new(shop)),
        Step::Set(Box::new(route("shop.example/api api"))),
        Step::Remove("old.example".parse().unwrap()),
    ];
    let batch = Change::Batch(Batch { steps, passwords: vec![users("ann")], unchanged: Index(0) })
        .by_operator();

    check_entry(FORMAT, "entry-batch.bin", &Entry::new(server.now, vec![batch.clone()]));
    assert!(server.write(vec![batch]));
    check_snapshot(FORMAT, "snapshot-sites.bin", &server.view);
}
