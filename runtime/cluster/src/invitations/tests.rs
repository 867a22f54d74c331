//! Who gets a name, what its tokens allow, and when they end.

use super::names::{self, Obstacle};
use crate::leader::cleanup;
use catalog::acl::machines::{self, Machine, Mint};
use catalog::acl::{Change, InvitationChange, digest};
use catalog::{Acl, Command, Entry, Token, View, apply};
use gossip::{Member, Status};
use model::acl::{Admission, Enabled, Grant, Invitation, Kind, Object, TokenPurpose};
use model::{Index, Tenant, Timestamp};
use uuid::Uuid;

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;

fn after(view: &View, commands: impl IntoIterator<Item = Command>) -> View {
    let entry = Entry::new(Timestamp(1), commands.into_iter().collect());
    apply(view, [(Index(view.index().0 + 1), entry)]).view
}

fn command(change: Change) -> Command {
    Command::Acl(change.into())
}

/// A cluster that has admitted the agent `A1` for the service `web` at the time 0, in place of the member with ID 1.
fn admitted(is_ephemeral: bool) -> View {
    let enabled = Object::Enabled(Enabled { datacenter: "dc1".into(), ..Enabled::default() });
    let invitation =
        Object::Invitation(Invitation { max_uses: Some(1), ..Invitation::default() }.into());
    let view = after(
        &View::new(Acl::DENY),
        [enabled, invitation].map(|it| command(Change::Create(it, None))),
    );

    let admission = Admission {
        name: "A1".into(),
        digest: digest("own"),
        grant: Grant { services: vec!["web".into()], is_load_balancer: true, ..Grant::default() },
        predecessor: Some(Uuid::from_u128(1)),
        is_ephemeral,
        ..Admission::default()
    };
    let mint = Mint { datacenter: "dc1", home: "", now: Timestamp(0), random_id: &Uuid::new_v4 };

    let redemption = machines::redemption(&view, admission, None, mint);
    after(&view, [command(Change::Invitation(InvitationChange::Redeem(redemption.into())))])
}

#[test]
fn the_tokens_of_an_agent_write_only_its_own_node_and_services() {
    let view = admitted(false);
    let machine = Machine::node(&view, "a1").unwrap();

    for (purpose, expected) in [
        (TokenPurpose::User, "read web node agent"),
        (TokenPurpose::Agent, "read node"),
        (TokenPurpose::Services, "read web"),
        (TokenPurpose::Dns, "read"),
        (TokenPurpose::LoadBalancer, "read"),
    ] {
        let may = view.authorizer(&Token::new(&machine.secret(purpose).unwrap().0));
        let rights = [
            ("read", may.service_read("db")),
            ("web", may.service_write("web")),
            ("node", may.node_write("A1")),
            ("agent", may.agent_write("A1")),
            ("foreign", may.service_write("db") || may.node_write("A10") || may.agent_read("A10")),
            ("operator", may.operator_read() || may.acl_read() || may.key_read("key")),
        ];

        let held = Vec::from_iter(rights.iter().filter(|(_, has)| *has).map(|(name, _)| *name));
        assert_eq!(held.join(" "), expected, "{purpose:?}");
    }
}

#[test]
fn a_name_is_free_only_once_its_machine_is_gone() {
    let view = admitted(false);
    let address = "10.0.0.1:8301".parse().unwrap();

    for (id, status, secret, minutes, expected) in [
        (1, Status::Failed, "other", 0, Err(Obstacle::Reserved)),
        (1, Status::Failed, "own", 0, Ok(())),
        (1, Status::Failed, "other", 5, Ok(())),
        (2, Status::Alive, "other", 5, Err(Obstacle::Living(address))),
        (2, Status::Leaving, "other", 5, Err(Obstacle::Living(address))),
        (2, Status::Alive, "own", 5, Ok(())),
        (2, Status::Failed, "other", 0, Ok(())),
        (2, Status::Left, "other", 0, Ok(())),
    ] {
        let member = Member { name: "A1".into(), id, address, tags: Default::default(), status };
        let new = Admission {
            name: "a1".into(),
            digest: digest(secret),
            created: Timestamp(minutes * MINUTE),
            ..Admission::default()
        };

        assert_eq!(names::check(&view, &[member], &new), expected, "{id} {status:?} {secret}");
    }

    for name in ["", "a b", "a\"", "a\\", "${a}", "*", "a\n", &"a".repeat(129)] {
        assert_eq!(names::check_syntax(name), Err(Obstacle::Invalid), "{name}");
    }
}

#[test]
fn a_failed_machine_is_replaced_only_by_one_with_its_rights() {
    let member = |status| Member {
        name: "A1".into(),
        id: 2,
        address: ([10, 0, 0, 1], 8301).into(),
        tags: Default::default(),
        status,
    };

    for (services, is_load_balancer, is_ephemeral, expected) in [
        ("web", true, false, Ok(())),
        ("web blog", true, false, Ok(())),
        ("blog", true, false, Err(Obstacle::OfAnotherTeam)),
        ("web", false, false, Err(Obstacle::OfAnotherTeam)),
        ("blog", false, true, Ok(())),
    ] {
        let new = Admission {
            name: "a1".into(),
            digest: digest("other"),
            invitation: model::acl::InvitationId(7),
            grant: Grant {
                services: services.split(' ').map(Into::into).collect(),
                is_load_balancer,
                ..Grant::default()
            },
            created: Timestamp(9 * MINUTE),
            ..Admission::default()
        };

        for status in [Status::Failed, Status::Left] {
            assert_eq!(
                names::check(&admitted(is_ephemeral), &[member(status)], &new),
                expected,
                "{services}"
            );
        }
    }
}

fn cleaned(view: &View, day: u64) -> View {
    after(view, cleanup::due(view, Timestamp(day * DAY)).into_iter().map(command))
}

fn count(view: &View, kind: Kind) -> usize {
    view.acl(Tenant::DEFAULT).all(kind).count()
}

#[test]
fn tokens_end_only_after_a_long_and_unbroken_absence() {
    for (is_ephemeral, days) in [(true, 3), (false, 90)] {
        let absent = cleaned(&admitted(is_ephemeral), 0);
        assert_eq!(count(&cleaned(&absent, days - 1), Kind::Token), 5);

        let gone = cleaned(&absent, days);
        assert_eq!([Kind::Token, Kind::Policy, Kind::Admission].map(|it| count(&gone, it)), [0; 3]);
        assert_eq!(count(&gone, Kind::Invitation), usize::from(days < 30));

        let back = cleaned(&after(&absent, [Command::EnsureNode("a1".into())]), days);
        let absent_again = cleaned(&after(&back, [Command::RemoveNode("a1".into())]), days + 1);
        assert_eq!(count(&absent_again, Kind::Token), 5);
    }
}
