//! What is written is read unchanged, and other bytes are rejected.

use super::*;
use crate::member::{NAME_MAX, TAG_COUNT_MAX, TAGS_MAX, Tags};
use foca::Codec as _;
use proptest::prelude::*;
use rand::SeedableRng;
use std::net::SocketAddr;

fn identities() -> impl Strategy<Value = Identity> {
    (any::<u128>(), any::<u64>(), any::<(std::net::IpAddr, u16)>()).prop_map(
        |(id, generation, (ip, port))| Identity {
            id,
            generation,
            address: SocketAddr::new(ip, port),
        },
    )
}

fn members() -> impl Strategy<Value = Claim> {
    let states =
        prop_oneof![Just(foca::State::Alive), Just(foca::State::Suspect), Just(foca::State::Down)];
    (identities(), any::<u16>(), states).prop_map(|(run, incarnation, state)| Claim {
        run,
        incarnation,
        state,
    })
}

fn records() -> impl Strategy<Value = Record> {
    let tags = prop::collection::btree_map("\\PC{0,5}", "\\PC{0,5}", 0..10);
    let profiles =
        (any::<(u128, u64)>(), "\\PC{1,20}", tags).prop_map(|((id, version), name, tags)| {
            Record::Profile(Profile::new(id, version, name, &tags))
        });
    prop_oneof![
        profiles,
        any::<(u128, u64, u8)>().prop_map(|(id, generation, grace_s)| Record::Downtime {
            id,
            generation,
            grace_s
        }),
        any::<(u128, u64, bool)>().prop_map(|(id, generation, is_pruned)| Record::Departure {
            id,
            generation,
            is_pruned
        }),
        any::<(u128, u64, u16, u128)>().prop_map(|(id, generation, incarnation, from)| {
            Record::Suspicion { id, generation, incarnation, from }
        }),
        (members(), any::<u32>()).prop_map(|(member, down_s)| Record::Member { member, down_s }),
        any::<u64>().prop_map(|generation| Record::Contested { generation }),
        Just(Record::Relayed),
        Just(Record::ProfileQuery),
        any::<u32>().prop_map(|living| Record::Excerpt { living }),
        any::<(u64, u64, Vec<u8>)>().prop_map(|(time, micros, content)| Record::Event {
            event: crate::Event { time, content },
            age: std::time::Duration::from_micros(micros),
            datacenter: "dc1".into(),
        }),
        any::<([f64; 8], [f64; 3])>().prop_map(|(vector, [error, adjustment, height])| {
            Record::Coordinate(crate::Coordinate { vector, error, adjustment, height })
        }),
        "\\PC{1,20}".prop_map(|name| Record::NameQuery { name }),
        ("\\PC{1,20}", any::<u128>()).prop_map(|(name, id)| Record::NameHolder { name, id }),
    ]
}

proptest! {
    #[test]
    fn a_state_is_read_as_it_was_written(
        sender in identities(),
        records in prop::collection::vec(records(), 0..10),
    ) {
        let mut writer = StateWriter::new(&[], sender, "dc1");
        records.iter().for_each(|record| writer.push(record));
        let bytes = writer.into_bytes();
        let mut state = State::decode(&bytes).unwrap();
        let read: Vec<_> = std::iter::from_fn(|| state.next_record().unwrap()).collect();
        prop_assert_eq!((state.sender, state.datacenter, read), (sender, "dc1", records));
    }

    #[test]
    fn any_bytes_are_read_or_rejected(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = State::decode(&bytes).map(|mut state| state.next_record());
        let _ = Record::decode(&bytes);
        let _ = Codec::default().decode_header(bytes.as_slice());
        let _ = decode_message(&bytes);
        if let Ok(datagram) = Datagram::decode(&bytes) {
            prop_assert_eq!(datagram.encode(), bytes);
        }
    }

    #[test]
    fn a_claim_adds_nothing_exactly_if_foca_ignores_it(
        claims in prop::array::uniform2((members(), 0..2u64, 1..3u16, 0..3u16)),
    ) {
        let [known, new] = claims.map(|(claim, generation, port, incarnation)| {
            let run = Identity { id: 1, generation, address: ([10, 0, 0, 1], port).into() };
            Claim { run, incarnation, ..claim }
        });
        let own = Identity { id: 2, ..known.run };
        let rng = rand::rngs::SmallRng::seed_from_u64(1);
        let mut foca = foca::Foca::new(own, foca::Config::simple(), rng, Codec::default());
        let claims = [known.into(), new.into()].into_iter();
        foca.apply_many(claims, false, foca::AccumulatingRuntime::new()).unwrap();
        let entry = foca.iter_membership_state().next().map(Claim::from);
        prop_assert_eq!(new.adds_nothing_to(&known), entry == Some(known));
    }

    #[test]
    fn a_member_is_read_as_it_was_written(member in members()) {
        let mut bytes = Vec::new();
        Codec::default().encode_member(&member.into(), &mut bytes).unwrap();
        prop_assert_eq!(Codec::default().decode_member(bytes.as_slice()).unwrap(), member.into());
    }
}

#[test]
fn the_longest_profile_fits_into_a_datagram() {
    let length = (TAGS_MAX - 2 * TAG_COUNT_MAX) / TAG_COUNT_MAX;
    let tags: Tags =
        (10..10 + TAG_COUNT_MAX).map(|key| (key.to_string(), "v".repeat(length))).collect();
    crate::member::check_tags(&tags).unwrap();
    let profile = Profile::new(1, 1, "n".repeat(NAME_MAX), &tags);
    let record = Record::Profile(profile).encode();
    let member = Identity { id: 1, generation: 1, address: "[::1]:1".parse().unwrap() };
    let mut ping = Vec::new();
    let header = foca::Header {
        src: member,
        src_incarnation: 0,
        dst: member,
        message: foca::Message::Ping(1),
    };
    Codec::default().encode_header(&header, &mut ping).unwrap();
    assert!(record.len() + 2 + ping.len() <= BODY_MAX, "{} + {}", record.len(), ping.len());
}

#[test]
fn records_of_newer_versions_are_ignored() {
    assert_eq!(Record::decode(&[200, 1, 2, 3]), Ok(None));
    let mut record = Record::Contested { generation: 7 }.encode();
    record.push(9);
    assert_eq!(Record::decode(&record), Ok(Some(Record::Contested { generation: 7 })));
}
