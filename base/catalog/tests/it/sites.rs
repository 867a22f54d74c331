//! Which certificate a name gets, which load balancer gets its key, and what snapshots, backups and agents keep of them.

use crate::bytes::save;
use crate::golden::{check_entry, check_snapshot};
use crate::replicas::view_of;
use crate::restores::restore;
use crate::visibility::{follow, visibility};
use catalog::routes::{self, Rights};
use catalog::sites::{Change, Progress};
use catalog::{Command, Entry, Interest, Replica, View};
use model::acl::Secret;
use model::route::{Group, Host, Route};
use model::site::{AcmeAccount, Attempt, CertificateSource, Challenge, ExternalAccount, Failure};
use model::site::{FailureKind, Fingerprint, OpenOrder, Orders, SiteCertificate};
use model::{Folded, Index, Tenant, Timestamp};

const FORMAT: u32 = 21;
const TENANT: Tenant = Tenant::DEFAULT;

fn host(name: &str) -> Host {
    name.parse().unwrap()
}

fn hosts(names: &str) -> Vec<Host> {
    names.split_whitespace().map(host).collect()
}

fn after(view: &View, commands: Vec<Command>) -> View {
    let index = Index(view.index().0 + 1);

    catalog::apply(view, [(index, Entry::new(Timestamp(1_000), commands))]).view
}

fn rights(author: &str) -> Rights {
    Rights {
        is_operator: author == "operator",
        services: author.split('+').map(Folded::new).collect(),
    }
}

fn route(name: &str, service: &str, group: Option<&str>) -> Command {
    let mut route = Route::new(name.parse().unwrap(), service.into());
    route.options.group = group.map(|group| group.parse().unwrap());

    routes::Change::Set(route, None).by_operator()
}

fn certificate(number: u8, names: &str, source: CertificateSource) -> SiteCertificate {
    SiteCertificate {
        fingerprint: Fingerprint([number; 32]),
        names: hosts(names),
        issuer: "Test CA".into(),
        begins: Timestamp(1),
        expires: Timestamp(9_000),
        obtained: Timestamp(2),
        source,
        chain: "chain".into(),
        key: Secret(format!("key number {number}").into()),
    }
}

fn upload(author: &str, number: u8, names: &str) -> Command {
    let source = CertificateSource::Uploaded { unrouted: Vec::new() };

    Change::Upload(certificate(number, names, source), rights(author)).into()
}

fn issue(number: u8, name: &str, unchanged: Index) -> Command {
    let source =
        CertificateSource::Ordered { directory: "https://ca.test".into(), advised_renewal: None };
    let issued = Some(certificate(number, name, source));

    Change::Progress(Progress {
        host: host(name),
        unchanged,
        orders: Some(Orders::default()),
        issued,
    })
    .into()
}

/// The number of each host's certificate, or 0.
fn chosen(view: &View, names: &str) -> Vec<u8> {
    let number = |host| view.certificate_for(TENANT, host).map_or(0, |it| it.fingerprint.0[0]);

    hosts(names).iter().map(number).collect()
}

fn has_bytes(view: &View, text: &str) -> bool {
    save(view).windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
fn a_certificate_takes_its_names_from_earlier_ones_if_its_author_holds_them_all() {
    let mut view =
        after(&View::default(), vec![route("a.test", "web", None), route("b.test", "api", None)]);
    let remove = |author, number| Change::Remove(Fingerprint([number; 32]), rights(author)).into();

    for (command, expected) in [
        (upload("web", 1, "a.test b.test"), [0, 0, 0]),
        (upload("web", 1, "a.test c.test"), [0, 0, 0]),
        (upload("web+api", 1, "*.test"), [0, 0, 0]),
        (upload("web+api", 1, "a.test b.test"), [1, 1, 0]),
        (remove("web", 1), [1, 1, 0]),
        (upload("web", 2, "a.test"), [2, 1, 0]),
        (remove("api", 1), [2, 0, 0]),
        (issue(3, "b.test", Index(0)), [2, 3, 0]),
        (issue(4, "b.test", Index(0)), [2, 3, 0]),
        (upload("operator", 5, "*.test"), [2, 5, 5]),
        (upload("web", 6, "a.test"), [6, 5, 5]),
    ] {
        view = after(&view, vec![command.clone()]);

        assert_eq!(chosen(&view, "a.test b.test c.test"), expected, "{command:?}");
    }

    // The history is part of a snapshot.
    let kept =
        Vec::from_iter((1..=6).filter(|number| has_bytes(&view, &format!("key number {number}"))));
    assert_eq!(kept, [5, 6]);
}

#[test]
fn an_order_that_an_upload_has_overtaken_stores_nothing() {
    let begun = Progress {
        host: host("a.test"),
        unchanged: Index(0),
        orders: Some(Orders::default()),
        issued: None,
    };
    let mut view = after(&View::default(), vec![Change::Progress(begun).into()]);
    let version = view.index();

    view = after(&view, vec![upload("operator", 1, "*.test")]);
    view = after(&view, vec![issue(2, "a.test", version)]);

    assert_eq!(chosen(&view, "a.test"), [1]);
}

#[test]
fn a_key_goes_only_to_the_groups_that_serve_one_of_its_names() {
    let for_labels = CertificateSource::Uploaded { unrouted: hosts("label.test later.test") };
    let commands = vec![
        route("all.test", "web", None),
        route("inner.test/path", "web", Some("inner")),
        route("www.wild.test", "web", Some("outer")),
        route("own.wild.test", "web", Some("inner")),
        route("*.any.test", "web", Some("inner")),
        route("later.test", "web", Some("inner")),
        upload("operator", 1, "all.test gone.test inner.test"),
        upload("operator", 2, "*.wild.test"),
        upload("operator", 3, "own.wild.test"),
        upload("operator", 4, "one.any.test"),
        Change::Upload(certificate(5, "label.test later.test", for_labels), rights("operator"))
            .into(),
    ];
    let view = after(&View::default(), commands);

    for (own, expected) in [
        ("inner", "all.test inner.test own.wild.test one.any.test label.test later.test"),
        ("outer", "all.test *.wild.test label.test"),
    ] {
        let serves = |group: Option<&Group>| group.is_none_or(|group| group.as_str() == own);

        let delivered = view.certificates_to_deliver(TENANT, serves);

        assert_eq!(Vec::from_iter(delivered.into_iter().flat_map(|it| it.names)), hosts(expected));
    }
    assert_eq!(view.certificates_to_deliver(TENANT, |_| false), []);
}

#[test]
fn a_restore_adds_the_missing_certificates_and_undoes_no_renewal() {
    let backup =
        after(&View::default(), vec![issue(1, "a.test", Index(0)), issue(2, "b.test", Index(0))]);
    let running =
        after(&View::default(), vec![issue(3, "a.test", Index(0)), issue(4, "c.test", Index(0))]);

    let restored = restore(&running, &backup);

    assert_eq!(chosen(&restored, "a.test b.test c.test"), [3, 2, 4]);
    assert_eq!(restored.site_certificates(TENANT).count(), 3);
    assert_eq!(chosen(&restore(&View::default(), &backup), "a.test b.test"), [1, 2]);
    assert!(restore(&running, &View::default()).tables().sites > Index(0));
}

/// An entry with each kind of change, which leaves rows in all tables of the format.
fn sample_entry() -> Entry {
    let mut route = Route::new("a.test".parse().unwrap(), "web".into());
    route.options.is_https = true;
    route.options.target_port = "admin".parse().ok();

    let account = AcmeAccount {
        directory: "https://ca.test".into(),
        directory_roots: "roots".into(),
        email: "ops@a.test".into(),
        profile: "short".into(),
        external: Some(ExternalAccount {
            key_id: "id".into(),
            hmac_key: Secret("key of hmac".into()),
        }),
        names_per_week: 25,
        url: "https://ca.test/1".into(),
        key: Secret("key of account".into()),
    };
    let orders = Orders {
        attempts: vec![Attempt {
            time: Timestamp(3),
            service: Folded::new("web"),
            is_renewal: true,
            is_issued: true,
        }],
        open: Some(OpenOrder {
            url: "https://ca.test/2".into(),
            key: Secret("key of order".into()),
            challenge: Challenge::new(host("c.test"), "token", "token.thumbprint"),
        }),
        unsuccessful: 2,
        next_attempt: Timestamp(4),
        failure: Some(Failure {
            time: Timestamp(5),
            kind: FailureKind::RateLimited,
            reason: "slow down".into(),
            retry_after: Some(Timestamp(6)),
        }),
    };
    let progress =
        Progress { host: host("c.test"), unchanged: Index(0), orders: Some(orders), issued: None };

    let commands = vec![
        routes::Change::Set(route, None).by_operator(),
        Change::SetAccount(None).into(),
        Change::SetAccount(Some(account)).into(),
        upload("web", 1, "a.test"),
        issue(2, "b.test", Index(0)),
        Change::Advise(Fingerprint([2; 32]), Timestamp(7)).into(),
        Change::Progress(progress).into(),
        Change::Remove(Fingerprint([9; 32]), rights("operator")).into(),
    ];
    Entry::new(Timestamp(1_000), commands)
}

#[test]
fn golden_entries_and_snapshots_are_read() {
    let entry = sample_entry();
    check_entry(FORMAT, "entry-with-certificates.bin", &entry);

    let view = catalog::apply(&View::default(), [(Index(1), entry)]).view;
    let bytes = check_snapshot(FORMAT, "snapshot.bin", &view);
    for table in 40..=43 {
        assert!(!crate::bytes::table(&bytes, table).is_empty(), "nothing in table {table}");
    }
}

#[test]
fn no_key_reaches_an_agent_or_a_log() {
    let entry = sample_entry();
    assert!(!format!("{entry:?}").contains("key "));
    let server = catalog::apply(&View::default(), [(Index(1), entry)]).view;

    // Without ACLs, an agent may read everything else.
    let mut replica = Replica::default();
    let all = visibility(&server, &[], false);
    follow(&mut replica, &server, None, &[Interest::Everything], None, &all);

    let copy = view_of(&replica);
    assert_eq!(copy.routes(TENANT).unwrap().len(), 1);
    assert!(has_bytes(&server, "key ") && !has_bytes(&copy, "key "));
}
