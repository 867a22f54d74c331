//! What is sent, and the rules by which gRPC rejects endpoints.

use super::*;
use catalog::NodeKey;
use model::Tenant;
use proptest::prelude::*;
use std::net::IpAddr;

fn instance(addresses: &[&str], port: i64, weight: u16, zone: &str) -> Endpoint {
    let instance = NodeKey::new(Tenant::DEFAULT, &"n1".into()).instance(&"id".into());
    Endpoint {
        instance,
        addresses: addresses.iter().map(|it| it.parse().unwrap()).collect(),
        port,
        weight,
        zone: zone.into(),
    }
}

fn sockets(endpoint: &LbEndpoint) -> Vec<SocketAddr> {
    let it = endpoint.endpoint.as_ref().unwrap();
    let all = it.address.iter().chain(it.additional_addresses.iter().flat_map(|it| &it.address));
    let socket = |it: &Address| match &it.socket_address {
        Some(SocketAddress { address, port_value: Some(port @ 1..65_536) }) => {
            SocketAddr::new(address.parse::<IpAddr>().unwrap().to_canonical(), *port as u16)
        }
        other => panic!("{other:?}"),
    };
    all.map(socket).collect()
}

#[track_caller]
fn assert_valid(assignment: &ClusterLoadAssignment) {
    let mut seen = BTreeSet::new();
    let mut localities = BTreeSet::new();
    let mut sums = BTreeMap::<u32, u32>::new();
    for group in &assignment.endpoints {
        let locality = group.locality.as_ref().unwrap();
        let weight = group.load_balancing_weight.unwrap();
        assert!(localities.insert((group.priority, &locality.zone, &locality.sub_zone)));
        assert!(group.lb_endpoints.iter().flat_map(sockets).all(|it| seen.insert(it)));
        let weights =
            Vec::from_iter(group.lb_endpoints.iter().map(|it| it.load_balancing_weight.unwrap()));
        assert!(weight > 0 && !weights.contains(&0) && weights.iter().sum::<u32>() == weight);
        let sum = sums.entry(group.priority).or_default();
        *sum = sum.checked_add(weight).expect("the sum fits");
    }
    assert!(sums.keys().copied().eq(0..sums.len() as u32));
}

#[test]
fn localities_carry_zones_and_weights_and_far_ones_wait_while_enough_are_near() {
    let all = [
        instance(&["10.0.0.2"], 80, 9, "a"),
        instance(&["10.0.0.1", "fd00::1"], 80, 9, "a"),
        instance(&["::ffff:10.0.0.2"], 80, 1, "a"),
        instance(&["10.0.0.3"], 80, 1, ""),
    ];
    let a = "a/9 18 [[10.0.0.1:80, [fd00::1]:80], [10.0.0.2:80]]";
    let none = "/1 1 [[10.0.0.3:80]]";
    let equal = [format!("0 {none}"), format!("0 {a}")];
    let cases = [
        (None, &equal),
        (Some(("a", 2)), &[format!("0 {a}"), format!("1 {none}")]),
        (Some(("a", 3)), &equal),
        (Some(("b", 0)), &equal),
    ];
    for (near, expected) in cases {
        let show = |it: &LocalityLbEndpoints| {
            let Locality { zone, sub_zone } = it.locality.clone().unwrap();
            let weight = it.load_balancing_weight.unwrap();
            format!(
                "{} {zone}/{sub_zone} {weight} {:?}",
                it.priority,
                Vec::from_iter(it.lb_endpoints.iter().map(sockets))
            )
        };
        assert_eq!(
            Vec::from_iter(assignment("web", &all, near).endpoints.iter().map(show)),
            expected,
            "{near:?}"
        );
    }
}

#[test]
fn weights_whose_sum_is_too_large_are_scaled_down() {
    let heavy = |number: u32| Endpoint {
        addresses: vec![IpAddr::V4(number.into())],
        ..instance(&[], 80, u16::MAX, "")
    };
    let all = Vec::from_iter((0..66_000).map(heavy).chain([instance(&["10.0.0.1"], 80, 1, "")]));
    assert_valid(&assignment("web", &all, None));
}

proptest! {
    #[test]
    fn no_registration_makes_the_resource_invalid(
        given in prop::collection::vec((
            prop::sample::subsequence(vec!["10.0.0.1", "10.0.0.2", "::ffff:10.0.0.1", "fd00::1", "fd00::2"], 0..3),
            prop::sample::select(vec![-1, 0, 80, 81, 65_535, 65_616]),
            prop::sample::select(vec![0, 1, 2, u16::MAX]),
            prop::sample::select(vec!["", "a", "b"]),
        ), 0..12),
        near in prop::option::of((prop::sample::select(vec!["a", "c"]), 0..4_u32)),
    ) {
        let all = given.iter().map(|(addresses, port, weight, zone)| instance(addresses, *port, *weight, zone));
        let all = Vec::from_iter(all.filter(|it| refusal(it).is_none()));
        let made = assignment("web", &all, near);
        assert_valid(&made);
        let sent = BTreeSet::from_iter(made.endpoints.iter().flat_map(|it| &it.lb_endpoints).flat_map(sockets));
        prop_assert!(all.iter().all(|it| sent.contains(&SocketAddr::new(it.addresses[0].to_canonical(), it.port as u16))));
    }
}

#[test]
fn the_largest_service_fits_into_the_default_message_of_grpc() {
    let of_number = |number: u16| {
        let addresses = [
            format!("1111:2222:3333:4444:5555:6666:7777:{:x}", number | 0x8000),
            format!("200.200.{}.{}", number / 200, number % 200),
        ];
        let zone = format!("{number:0>64}{}", "x".repeat(100));
        instance(&addresses.each_ref().map(String::as_str), 65_535, 65_535, &zone)
    };
    let all = Vec::from_iter((0..30_000).map(of_number));

    let resource = assignment("web", &all, None);

    assert_valid(&resource);
    assert!(prost::Message::encoded_len(&resource) < 4 << 20);
}
