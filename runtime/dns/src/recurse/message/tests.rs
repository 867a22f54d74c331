//! Tests of the messages that are passed on.

use super::*;
use proptest::prelude::*;

fn wire(name: &str) -> Vec<u8> {
    let mut wire = Vec::new();
    assert!(dnswire::to_wire(name.as_bytes(), &mut wire), "{name}");
    wire
}

/// A query packet; `opt` is the UDP size, the DO bit and the options.
fn packet(name: &str, qtype: u16, opt: Option<(u16, bool, &[u8])>) -> Vec<u8> {
    let mut packet = vec![0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(opt.is_some())];
    packet.extend(wire(name));
    packet.extend(qtype.to_be_bytes());
    packet.extend([0, 1]);
    if let Some((size, dnssec, options)) = opt {
        packet.extend([0, 0, 41]);
        packet.extend(size.to_be_bytes());
        packet.extend([0, 0, if dnssec { 0x80 } else { 0 }, 0]);
        packet.extend((options.len() as u16).to_be_bytes());
        packet.extend(options);
    }
    packet
}

pub fn query(channel: Channel, packet: &[u8]) -> Option<Query> {
    Query::new(channel, packet, &Question::parse(packet).expect("a question"))
}

/// A record whose owner is the question's name.
fn record(rtype: u16, ttl: u32, data: &[u8]) -> Vec<u8> {
    let length = data.len() as u16;
    let parts: [&[u8]; 6] = [
        &[0xC0, 12],
        &rtype.to_be_bytes(),
        &[0, 1],
        &ttl.to_be_bytes(),
        &length.to_be_bytes(),
        data,
    ];
    parts.concat()
}

/// The data of an SOA record with this minimum.
fn soa(minimum: u32) -> Vec<u8> {
    [&[0, 0][..], &[0; 16], &minimum.to_be_bytes()].concat()
}

/// A response to a query for `a.test`, with RCODE and answer and authority records.
pub fn response(flags: [u8; 2], answers: &[Vec<u8>], authorities: &[Vec<u8>]) -> Vec<u8> {
    let answers_count = answers.len() as u8;
    let authorities_count = authorities.len() as u8;
    let mut message = vec![9, 9, 0x80 | flags[0], flags[1], 0, 1, 0, answers_count, 0];
    message.extend([authorities_count, 0, 0]);
    message.extend(wire("a.test"));
    message.extend([0, 1, 0, 1]);
    message.extend(answers.concat());
    message.extend(authorities.concat());
    message
}

pub fn asked() -> Query {
    query(Channel::Udp, &packet("A.test", rtype::A, None)).expect("it is passed on")
}

pub fn address(ttl: u32) -> Vec<u8> {
    record(rtype::A, ttl, &[192, 0, 2, 1])
}

#[test]
fn the_ttls_say_how_long_a_response_is_kept() {
    let check = |flags, answers: &[Vec<u8>], authorities: &[Vec<u8>], expected: Option<u64>| {
        let message = response(flags, answers, authorities);
        let read = Response::read(message.into(), &asked()).expect("well-formed");
        assert_eq!(read.lifetime, expected.map(Duration::from_secs), "{flags:?} {answers:?}");
    };
    check([0, 0], &[address(60), address(20)], &[], Some(20));
    check([0, 0], &[address(60)], &[record(rtype::NS, 10, &[0])], Some(10));
    check([0, 0], &[address(0)], &[], None);
    check([0, 0], &[address(1 << 31)], &[], None);
    check([0, 0], &[address(1_000_000)], &[], Some(86_400));
    // Truncated.
    check([2, 0], &[address(60)], &[], None);
    // Negative ones by their SOA.
    check([0, 3], &[], &[record(rtype::SOA, 60, &soa(5))], Some(5));
    check([0, 0], &[], &[record(rtype::SOA, 4, &soa(50))], Some(4));
    check([0, 3], &[], &[record(rtype::SOA, 900_000, &soa(900_000))], Some(3 * 3600));
    check([0, 3], &[], &[], None);
    check([0, 0], &[], &[record(rtype::NS, 10, &[0])], None);
}

#[test]
fn a_client_gets_the_response_with_its_own_id_and_case() {
    let read = Response::read(response([4, 0], &[address(60)], &[]).into(), &asked());
    let read = read.expect("well-formed");
    let other = query(Channel::Tcp, &packet("a.TEST", rtype::A, None)).expect("it is passed on");
    let (message, is_truncated) = read.for_client(&other, Age::New);
    assert_eq!((&message[..4], is_truncated), (&[0x12, 0x34, 0x84, 0x80][..], false));
    assert_eq!(message[HEADER..][..8], wire("a.TEST"));
    assert_eq!(message[HEADER + 12 + 6..][..4], [0, 0, 0, 60]);
    for (age, ttl) in [(Age::Cached(50), 10), (Age::Cached(70), 0), (Age::Stale, 30)] {
        let (message, _) = read.for_client(&other, age);
        // AA is cleared.
        assert_eq!(message[2], 0x80, "{age:?}");
        assert_eq!(message[HEADER + 12 + 6..][..4], [0, 0, 0, ttl], "{age:?}");
    }
}

#[test]
fn a_stale_response_says_so_to_clients_with_edns() {
    let asked = query(Channel::Udp, &packet("a.test", rtype::A, Some((1232, false, &[]))));
    let mut message = response([0, 0], &[address(60)], &[]);
    message[11] = 1;
    message.extend([0, 0, 41, 4, 208, 0, 0, 0, 0, 0, 0]);
    let read = Response::read(message.into(), &asked.clone().expect("passed on"));
    let (stale, _) = read.expect("well-formed").for_client(&asked.expect("passed on"), Age::Stale);
    let message = domain::base::Message::from_octets(stale).expect("a message");
    let opt = message.opt().expect("an OPT record");
    let all = opt.opt().iter::<domain::base::opt::UnknownOptData<_>>();
    let codes: Vec<u16> = all.map(|option| option.expect("an option").code().to_int()).collect();
    assert_eq!(codes, [15]);
    assert!(message.iter().all(|record| record.is_ok()));
}

#[test]
fn a_response_that_is_too_large_for_the_client_is_truncated() {
    let many = vec![address(60); 60];
    let over_tcp = query(Channel::Tcp, &packet("a.test", rtype::A, None)).expect("passed on");
    let read = Response::read(response([0, 0], &many, &[]).into(), &over_tcp).expect("well-formed");
    assert_eq!(read.for_client(&over_tcp, Age::New).0.len(), read.message().len());
    let (message, is_truncated) = read.for_client(&asked(), Age::Cached(0));
    assert!(is_truncated);
    assert_eq!(message[4..HEADER], [0, 1, 0, 0, 0, 0, 0, 0]);
    assert_eq!(message.len(), HEADER + 12);
}

#[test]
fn a_response_to_another_question_is_not_accepted() {
    let good = response([0, 0], &[address(60)], &[]);
    let read = |message: &[u8]| Response::read(Bytes::copy_from_slice(message), &asked());
    assert!(read(&good).is_some());
    let changed = |at: usize, to: u8| {
        let mut message = good.clone();
        message[at] = to;
        message
    };
    for (what, message) in [
        ("another name", changed(HEADER + 1, b'b')),
        ("another type", changed(HEADER + 9, 28)),
        ("two questions", changed(5, 2)),
        ("more records than it has", changed(7, 2)),
        ("a record that is too long", changed(HEADER + 12 + 11, 5)),
        ("a cut record", good[..good.len() - 1].to_vec()),
        ("no question", good[..HEADER].to_vec()),
        ("nothing", Vec::new()),
    ] {
        assert!(read(&message).is_none(), "{what}");
    }
}

#[test]
fn what_is_between_neighbours_is_not_passed_on() {
    let options = [&[0, 10, 0, 2, 7, 7][..], &[0, 8, 0, 4, 0, 1, 0, 0], &[0, 12, 0, 0]].concat();
    let check = |options: &[u8], expected: &[(u16, &[u8])]| {
        let packet = packet("a.test", rtype::A, Some((1232, true, options)));
        let query = query(Channel::Udp, &packet).expect("it is passed on");
        assert_eq!(query.options().collect::<Vec<_>>(), expected);
        assert_eq!(query.may_be_cached(), expected.is_empty());
        assert_eq!((query.dnssec(), query.udp_size), (Some(true), Some(1232)));
    };
    check(&options, &[(8, &[0, 1, 0, 0])]);
    check(&options[..6], &[]);
}

#[test]
fn transfers_and_other_classes_are_not_passed_on() {
    let is_passed_on = |packet: &[u8]| query(Channel::Udp, packet).is_some();
    assert!(is_passed_on(&packet("a.test", rtype::TXT, None)));
    assert!(!is_passed_on(&packet("a.test", rtype::AXFR, None)));
    assert!(!is_passed_on(&packet("a.test", IXFR, None)));
    let mut chaos = packet("version.bind", rtype::TXT, None);
    *chaos.last_mut().expect("a class") = 3;
    assert!(!is_passed_on(&chaos));
    let mut notify = packet("a.test", rtype::SOA, None);
    notify[2] |= opcode::NOTIFY << 3;
    assert!(!is_passed_on(&notify));
}

proptest! {
    #[test]
    fn no_response_of_a_recursor_causes_a_panic(
        change in proptest::collection::vec((0..200usize, any::<u8>()), 0..6),
        end in 0..200usize,
    ) {
        let mut message = response([0, 0], &[address(60)], &[record(rtype::SOA, 60, &soa(5))]);
        for (at, to) in change {
            let length = message.len();
            message[at % length] = to;
        }
        message.truncate(end);
        if let Some(read) = Response::read(message.into(), &asked()) {
            for age in [Age::New, Age::Cached(7), Age::Stale] {
                let (message, _) = read.for_client(&asked(), age);
                prop_assert!(message.len() <= 512);
            }
        }
    }
}
