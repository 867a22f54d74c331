//! An agent that follows a server answers as the server does, for random logs and random interests.

use crate::logs::{Dice, KEYS, NODES, SERVICES, Writer};
use catalog::format::{decode_changes, decode_interest, encode_changes, encode_interest};
use catalog::{
    Acl, Interest, Interests, KvRowKey, NodeKey, Position, Replica, ServiceKey, Touched, View,
    Watch,
};
use model::{Index, Owner, Row, Tenant};
use std::fmt::Debug;
use std::sync::Arc;
use testkit::scheduled;

const TENANT: Tenant = Tenant::DEFAULT;
const HELD: &str = "the view holds the interest";

pub fn interest(dice: &mut Dice, view: &View) -> Interest {
    let key = |dice: &mut Dice| KvRowKey::new(TENANT, dice.pick(&KEYS).as_bytes());
    match dice.below(26) {
        0 => Interest::Nodes(TENANT),
        1 => Interest::Services(TENANT),
        2 => Interest::Checks(TENANT),
        3 => [Interest::Registry, Interest::CloudMap][dice.below(2)](TENANT),
        4 => [Interest::Everything, Interest::History][dice.below(2)].clone(),
        5 => Interest::Sessions(TENANT),
        6 => {
            let sessions = view.sessions(TENANT).expect(HELD).value;
            Interest::Session(TENANT, sessions.first().map(|row| row.id).unwrap_or_default())
        }
        7 => Interest::Owner(TENANT, Owner::new("source/marathon/main")),
        8 => {
            let nodes = view.nodes(TENANT).expect(HELD).value;
            let address = nodes.iter().find_map(|row| row.address.parse().ok());
            Interest::Address(TENANT, address.unwrap_or([10, 0, 0, 1].into()))
        }
        9 | 10 => Interest::Key(key(dice)),
        11 | 12 => Interest::Kv(key(dice)),
        16 | 17 => [Interest::Queries, Interest::ConfigEntries, Interest::Coordinates]
            [dice.below(3)](TENANT),
        13..=15 => Interest::Node(NodeKey::new(TENANT, &dice.pick(&NODES).into())),
        18 => Interest::ServiceNames(TENANT),
        _ => Interest::Service(ServiceKey::new(TENANT, &dice.pick(&SERVICES).into())),
    }
}

/// A row without its owner, which may be outdated in the rows of a service.
fn unowned<T: Debug>(row: &Arc<Row<T>>) -> String {
    format!("{:?}", (&row.claim, row.created, row.modified))
}

/// What readers of an interest see, without the indexes of whole tables.
fn answer(view: &View, interest: &Interest) -> String {
    let all = |interests: &[Interest]| interests.iter().map(|one| answer(view, one)).collect();
    match interest {
        Interest::Nodes(_) => format!("{:?}", view.nodes(TENANT).expect(HELD).value),
        Interest::Node(key) => {
            let node = view.node(key).expect(HELD);
            let checks = view.checks_on(key).expect(HELD);
            let mark = node.value.map(|_| node.index);
            format!("{:?}", (node.value, mark, view.instances_on(key), checks.value))
        }
        Interest::Services(_) => format!("{:?}", view.services(TENANT).expect(HELD).value),
        Interest::ServiceNames(_) => format!("{:?}", view.service_names(TENANT).expect(HELD).value),
        Interest::Service(key) => {
            let offers = view.service(key).expect(HELD).into_iter().map(|offer| {
                let checks: Vec<_> = view.checks_for(TENANT, offer.instance).map(unowned).collect();
                (unowned(offer.node), unowned(offer.instance), checks)
            });
            let mark = Some(view.service_mark(key).expect(HELD)).filter(|mark| mark.count > 0);
            format!("{:?}", (offers.collect::<Vec<_>>(), mark))
        }
        Interest::Checks(_) => format!("{:?}", view.checks(TENANT).expect(HELD).value),
        Interest::Registry(_) | Interest::CloudMap(_) => {
            all(&[Interest::Nodes, Interest::Services, Interest::Checks].map(|of| of(TENANT)))
        }
        Interest::Address(_, ip) => format!("{:?}", view.at_address(TENANT, *ip).expect(HELD)),
        Interest::Owner(_, owner) => format!("{:?}", view.rows_of(TENANT, owner).expect(HELD)),
        Interest::Key(key) => format!("{:?}", view.kv(key).expect(HELD).value),
        Interest::Kv(prefix) => format!("{:?}", view.kv_list(prefix).expect(HELD).value),
        Interest::Session(_, id) => format!("{:?}", view.session(TENANT, *id).expect(HELD).value),
        Interest::Sessions(_) => format!("{:?}", view.sessions(TENANT).expect(HELD).value),
        Interest::Queries(_) => format!("{:?}", view.queries(TENANT).expect(HELD).value),
        Interest::ConfigEntries(_) => {
            format!("{:?}", view.config_entries(TENANT, "").expect(HELD).value)
        }
        Interest::Authority => format!("{:?}", view.authority().expect(HELD)),
        Interest::Coordinates(_) => format!("{:?}", view.coordinates(TENANT).expect(HELD).value),
        Interest::History => format!("{:?}", (view.state().window(), view.trace(view.index()))),
        _ => all(&[
            Interest::Registry(TENANT),
            Interest::Kv(KvRowKey::new(TENANT, b"")),
            Interest::Sessions(TENANT),
            Interest::Coordinates(TENANT),
        ]),
    }
}

pub fn view_of(replica: &Replica) -> View {
    replica.view(Acl::Off, replica.interests().clone())
}

/// Brings a replica up to date, through the bytes that are sent.
fn follow(
    replica: &mut Replica,
    server: &View,
    last: Option<&View>,
    requested: &[Interest],
) -> Touched {
    let read = |one| decode_interest(&encode_interest(one)).expect("what was written is read");
    let sent: Vec<Interest> = requested.iter().map(read).collect();
    let changes = server.changes(replica.position(), last, replica.interests(), &sent);
    let received = decode_changes(&encode_changes(&changes)).expect("what was written is read");
    assert_eq!(received, changes);
    replica.apply(received, requested)
}

/// The replica of an agent that requests these interests now.
fn fresh(server: &View, interests: &Interests) -> Replica {
    let mut replica = Replica::default();
    follow(&mut replica, server, None, &interests.iter().cloned().collect::<Vec<_>>());
    replica
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_answers_as_its_server_and_holds_no_other_rows() {
    let mut continued = 0;
    let mut repeated = 0;
    for seed in scheduled::seeds(0..4, 32) {
        let mut writer = Writer::of_any_kind(seed);
        let mut dice = Dice::new(seed);
        let mut replica = Replica::default();
        for _ in 0..120 {
            let last = dice.one_in(2).then(|| writer.view.clone());
            (0..=dice.below([5, 40][seed as usize % 2])).for_each(|_| drop(writer.step()));
            let server = &writer.view;
            let released = replica.interests().iter().filter(|_| dice.one_in(6));
            replica.release(&released.cloned().collect::<Vec<_>>());
            let before = view_of(&replica);
            let requested = Vec::from_iter(dice.one_in(2).then(|| interest(&mut dice, server)));
            *(if server.continues(replica.position()) { &mut continued } else { &mut repeated }) +=
                1;
            let touched = follow(&mut replica, server, last.as_ref(), &requested);
            let view = view_of(&replica);
            assert_eq!((view.index(), view.tables()), (server.index(), server.tables()));
            for interest in replica.interests().iter() {
                let now = answer(&view, interest);
                assert_eq!(now, answer(server, interest), "seed {seed}: {interest}");
                let is_changed =
                    before.require(interest.clone()).is_ok() && answer(&before, interest) != now;
                let watches = interest.watches();
                let is_woken = watches.iter().any(|watch| touched.concerns(watch));
                assert!(!is_changed || is_woken || watches.is_empty(), "seed {seed}: {interest}");
            }
            let expected = view_of(&fresh(server, replica.interests()));
            assert!(view.counts().eq(expected.counts()), "seed {seed}: {:?}", replica.interests());
            let mut loaded = Replica::default();
            loaded
                .apply(replica.as_changes(), &Vec::from_iter(replica.interests().iter().cloned()));
            assert_eq!(replica.bytes(), loaded.bytes(), "seed {seed}");
        }
    }
    assert!(
        continued > scheduled::size(125, 1_000) && repeated > scheduled::size(4, 32),
        "{continued} with changes, {repeated} with all rows"
    );
}

#[test]
fn a_stored_replica_is_the_same_when_it_is_loaded() {
    let mut writer = Writer::new(3);
    (0..200).for_each(|_| drop(writer.step()));
    let replica = fresh(&writer.view, &Interests::from_iter([Interest::Everything]));
    let mut loaded = Replica::default();
    let stored = decode_changes(&encode_changes(&replica.as_changes())).expect("it is read");
    loaded.apply(stored, &[Interest::Everything]);
    assert_eq!(view_of(&loaded).state(), view_of(&replica).state());
    assert_eq!(loaded.position(), replica.position());
}

#[test]
fn a_log_that_continued_differently_is_sent_whole() {
    let mut writer = Writer::new(5);
    (0..50).for_each(|_| drop(writer.step()));
    let view = &writer.view;
    let position = fresh(&writer.view, &Interests::default()).position();
    assert!(view.continues(position));
    let mut later = position;
    later.changed_at.0 += 1;
    let ahead = Position { index: Index(position.index.0 + 1), ..position };
    for other in [Position::default(), later, ahead] {
        assert!(!view.continues(other), "{other:?}");
    }
}

#[test]
fn a_key_near_an_empty_prefix_wakes_its_readers_without_being_sent() {
    let mut writer = Writer::new(7);
    let prefix = KvRowKey::new(TENANT, b"a/none/");
    let mut replica = fresh(&writer.view, &Interests::from_iter([Interest::Kv(prefix.clone())]));
    let mut woken = 0;
    for _ in 0..300 {
        let (_, applied) = writer.step();
        let continues = writer.view.continues(replica.position());
        let touched = follow(&mut replica, &writer.view, None, &[]);
        let at_server = Watch::KvPrefix(writer.view.kv_nearest(&prefix).expect(HELD));
        let at_agent = Watch::KvPrefix(view_of(&replica).kv_nearest(&prefix).expect(HELD));
        if continues {
            assert_eq!(touched.concerns(&at_agent), applied.touched.concerns(&at_server));
            woken += usize::from(touched.concerns(&at_agent));
        }
        assert!(view_of(&replica).counts().any(|count| count == ("kv", 0)));
    }
    assert!(woken > 0);
}
