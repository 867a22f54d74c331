//! The rights of a machine are amended, and no invitation, restore or concurrent change brings back what was taken.

use crate::golden::{check_entry, check_snapshot};
use crate::restores::restore;
use catalog::acl::machines::{self, Machine, Mint, missing_records};
use catalog::acl::{Amendment, Change, InvitationChange, digest};
use catalog::{Command, Entry, View, apply};
use model::acl::{
    Admission, Contact, EndCause, Grant, Invitation, InvitationId, InvitedRole, Kind, Object,
    Right, Secret, Token, TokenPurpose,
};
use model::{Index, Nanos, Tenant, Timestamp};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use uuid::Uuid;

/// A catalog whose time is its index.
#[derive(Default)]
struct Cluster {
    view: View,
    last_id: AtomicU64,
    last_entry: Option<Entry>,
}

fn service(name: &str) -> Right {
    Right::Service(name.into())
}

impl Cluster {
    fn now(&self) -> Timestamp {
        Timestamp(self.view.index().0 + 1)
    }

    fn write(&mut self, change: Change) {
        let entry = Entry::new(self.now(), vec![Command::Acl(change.into())]);
        self.view = apply(&self.view, [(Index(self.now().0), entry.clone())]).view;
        self.last_entry = Some(entry);
    }

    fn amend(&mut self, amendment: Amendment) {
        self.write(Change::Invitation(InvitationChange::Amend(amendment.into())));
    }

    fn with_mint<T>(&self, work: impl FnOnce(Mint<'_>) -> T) -> T {
        let random_id = || Uuid::from_u128(u128::from(self.last_id.fetch_add(1, Relaxed)) + 100);
        work(Mint { datacenter: "dc1", home: "", now: self.now(), random_id: &random_id })
    }

    fn invite(&mut self, services: &[&str]) -> Invitation {
        let services = services.iter().map(|name| (*name).into()).collect();
        self.invite_with(Grant { services, ..Grant::default() })
    }

    fn invite_with(&mut self, grant: Grant) -> Invitation {
        let created = self.now();
        let invitation =
            Invitation { id: InvitationId(created.0), grant, created, ..Invitation::default() };

        self.write(Change::Create(Object::Invitation(invitation.clone().into()), None));
        invitation
    }

    /// The machine `a1` with this secret redeems an invitation.
    fn join(&mut self, secret: &str, invitation: &Invitation) {
        let admission = Admission {
            name: "a1".into(),
            digest: digest(secret),
            invitation: invitation.id,
            grant: invitation.grant.clone(),
            created: self.now(),
            ..Admission::default()
        };

        let redemption =
            self.with_mint(|mint| machines::redemption(&self.view, admission, None, mint));
        self.write(Change::Invitation(InvitationChange::Redeem(redemption.into())));
    }

    fn machine(&self) -> Machine<'_> {
        let mut records = self.view.acl(Tenant::DEFAULT).all(Kind::Admission);
        Machine::new(&self.view, records.next().unwrap().admission().unwrap())
    }

    fn grant(&mut self, name: &str) {
        self.amend(self.with_mint(|mint| self.machine().grant(&[service(name)], mint)));
    }

    fn revoke(&mut self, name: &str) {
        self.amend(self.machine().revoke(&[service(name)], self.now()));
    }

    /// Changes the machine's tokens as `acl token update` does.
    fn update_tokens(&mut self, edit: impl Fn(&mut Token)) {
        for mut token in Vec::from_iter(self.machine().tokens().map(|held| held.token.clone())) {
            edit(&mut token);
            self.write(Change::Update(Object::Token(token)));
        }
    }

    fn strip(&mut self, name: &str) {
        self.update_tokens(|token| token.links.services.retain(|it| it.name != *name));
    }

    fn services(&self) -> String {
        Vec::from_iter(self.machine().services().iter().map(ToString::to_string)).join(" ")
    }

    fn count(&self, kind: Kind) -> usize {
        self.view.acl(Tenant::DEFAULT).all(kind).count()
    }
}

#[test]
fn a_right_that_was_taken_returns_only_by_a_newer_invitation_that_names_it() {
    let ways_to_take: [fn(&mut Cluster, &str); 2] = [Cluster::revoke, Cluster::strip];

    for (way, take) in ways_to_take.into_iter().enumerate() {
        for (secret, has_reset) in [("own", false), ("own", true), ("successor", false)] {
            let mut cluster = Cluster::default();
            let older = cluster.invite(&["db", "web"]);
            cluster.join("own", &older);
            take(&mut cluster, "db");
            if has_reset {
                cluster.amend(cluster.machine().end(EndCause::Retired, cluster.now()));
            }

            let for_web = cluster.invite(&["web"]);
            for invitation in [&older, &for_web, &older] {
                cluster.join(secret, invitation);
                assert_eq!(cluster.services(), "web", "way {way}, {secret}, reset: {has_reset}");
            }

            let newer = cluster.invite(&["db"]);
            cluster.join(secret, &newer);
            assert_eq!(cluster.services(), "db web", "way {way}, {secret}, reset: {has_reset}");
        }
    }
}

#[test]
fn grants_and_edits_of_tokens_outlive_a_further_invitation_but_not_the_machine() {
    let mut cluster = Cluster::default();
    let plain = cluster.invite(&[]);
    cluster.join("own", &plain);
    let secret = cluster.machine().secret(TokenPurpose::User).cloned();

    cluster.grant("db");
    cluster.update_tokens(|token| token.links.roles = vec![Uuid::from_u128(7)]);
    let for_web = cluster.invite(&["web"]);
    cluster.join("own", &for_web);

    assert_eq!(cluster.services(), "db web");
    assert_eq!(cluster.machine().secret(TokenPurpose::User).cloned(), secret);
    assert!(cluster.machine().tokens().all(|held| held.token.links.roles.len() == 1));
    assert_eq!(
        cluster.machine().token(TokenPurpose::Services).unwrap().token.links.services.len(),
        2
    );
    assert!(cluster.machine().token(TokenPurpose::Dns).unwrap().token.links.services.is_empty());

    cluster.join("successor", &plain);
    assert_eq!(cluster.services(), "");
    assert_eq!(cluster.count(Kind::Token), 3);
}

#[test]
fn an_amendment_loses_to_a_change_that_came_in_between() {
    let mut cluster = Cluster::default();
    let invitation = cluster.invite(&["db", "web"]);
    cluster.join("own", &invitation);

    let late = cluster.with_mint(|mint| cluster.machine().grant(&[service("cache")], mint));
    cluster.strip("db");
    cluster.amend(late);

    assert_eq!(cluster.services(), "web");
}

#[test]
fn a_right_for_a_limited_time_is_not_carried_into_a_token_without_a_limit() {
    let user = Grant { role: InvitedRole::User, ..Grant::default() };

    for (access_ttl, expected) in [(Some(Nanos::seconds(60)), 0), (None, 1)] {
        let mut cluster = Cluster::default();
        let first =
            cluster.invite_with(Grant { services: vec!["db".into()], access_ttl, ..user.clone() });
        cluster.join("laptop", &first);
        let second = cluster.invite_with(user.clone());
        cluster.join("laptop", &second);

        let current = cluster.machine().token(TokenPurpose::User).unwrap().token;
        assert_eq!(current.links.services.len(), expected, "{access_ttl:?}");

        assert_eq!(cluster.count(Kind::Token), 2);
        cluster.amend(cluster.machine().remove(None, cluster.now()).unwrap());
        assert_eq!(cluster.count(Kind::Token), 0);
    }
}

#[test]
fn a_restore_undoes_no_removal() {
    let id = Uuid::from_u128(9);

    for role in [InvitedRole::Agent, InvitedRole::Server, InvitedRole::Operator, InvitedRole::User]
    {
        let mut cluster = Cluster::default();
        let invitation = cluster.invite_with(Grant { role, ..Grant::default() });
        cluster.join("own", &invitation);
        let backup = cluster.view.clone();

        cluster.amend(cluster.machine().remove(Some(id), cluster.now()).unwrap());
        cluster.view = restore(&cluster.view, &backup);

        assert_eq!(
            [Kind::Token, Kind::Policy, Kind::Enrolment].map(|it| cluster.count(it)),
            [0; 3],
            "{role:?}"
        );
        assert!(cluster.machine().record.removed().is_some(), "{role:?}");
        assert_eq!(cluster.view.acl(Tenant::DEFAULT).is_barred(id), role.is_member(), "{role:?}");
    }
}

#[test]
fn a_later_invitation_frees_the_name_but_not_the_removed_node() {
    let id = Uuid::from_u128(9);
    let mut cluster = Cluster::default();
    let invitation = cluster.invite(&[]);
    cluster.join("own", &invitation);
    cluster.amend(cluster.machine().remove(Some(id), cluster.now()).unwrap());
    assert!(cluster.machine().is_excluded_by_removal());

    let later = cluster.invite(&[]);
    cluster.join("successor", &later);

    let objects = cluster.view.acl(Tenant::DEFAULT);
    assert_eq!(objects.shut_out().count(), 0);
    assert!(objects.is_barred(id) && !objects.is_barred(Uuid::from_u128(8)));
}

#[test]
fn the_first_server_and_the_laptops_of_an_older_cluster_get_records() {
    let descriptions = [
        "Operator, from rutter init",
        "DNS, from rutter init",
        "Operator on pc, by invitation 00000000000000ff",
        "Mine",
    ];

    for (servers, first) in [(&["s1"][..], "s1 server 2"), (&[], "former-first-server operator 2")]
    {
        let mut cluster = Cluster::default();
        for (description, number) in descriptions.into_iter().zip(10..) {
            let token = Token {
                accessor: Uuid::from_u128(number << 64),
                description: description.into(),
                ..Token::default()
            };
            cluster.write(Change::Create(Object::Token(token), Some(Secret(description.into()))));
        }

        let servers = Vec::from_iter(servers.iter().map(|name| (*name).into()));
        let records = missing_records(&cluster.view, &servers);
        let summary = records
            .iter()
            .map(|it| format!("{} {} {}", it.name, it.grant.role.as_str(), it.tokens.len()));
        assert_eq!(Vec::from_iter(summary), ["pc operator 1", first]);

        for record in records {
            cluster.write(Change::Create(Object::Admission(record.into()), None));
        }
        assert_eq!(missing_records(&cluster.view, &servers), []);
    }
}

#[test]
fn golden_entries_and_snapshots_are_read() {
    let mut cluster = Cluster::default();
    let policy = Uuid::from_u128(5);
    let terms =
        Grant { policies: vec![policy], access_ttl: Some(Nanos::seconds(60)), ..Grant::default() };
    let invitation = cluster.invite_with(Grant { services: vec!["db".into()], ..terms });
    cluster.join("own", &invitation);

    cluster.amend(cluster.machine().revoke(&[service("db"), Right::Policy(policy)], cluster.now()));
    cluster.amend(
        cluster.machine().note_contact(Contact { time: cluster.now(), version: "0.3.0".into() }),
    );
    cluster.amend(cluster.machine().remove(Some(Uuid::from_u128(9)), cluster.now()).unwrap());

    let entry = cluster.last_entry.unwrap();
    check_entry(19, "entry-with-removal.bin", &entry);

    check_snapshot(19, "snapshot.bin", &cluster.view);
}
