//! Measures each kind of DNS name, in each naming scheme.

use super::callgrind::Counter;
use super::catalog::{changing_instances, others, subjects, unrelated_changes};
use dns::{Config, Limits, Lookup};
use harness::dns::server::{LIMIT, Running, serve};
use harness::dns::world::World;
use testkit::dns::query;

/// A name for each kind that a scheme can return. A new kind does not compile before it has a name here.
macro_rules! names_by_kind {
    ($($kind:pat => $name:expr,)*) => {{
        let _is_exhaustive = |lookup: Lookup<'_>| match lookup { $($kind => {})* };
        [$($name),*]
    }};
}

pub fn names() -> Vec<&'static str> {
    let kinds = names_by_kind! {
        Lookup::Rows { .. } => "v1.web.service.consul",
        Lookup::ForSrvOnly { .. } => "_web._tcp.consul",
        Lookup::Node { .. } => "n1.node.consul",
        Lookup::Query { .. } => "q.query.consul",
        Lookup::Address(_) => "7f000001.addr.consul",
        Lookup::NoRecords => "web.virtual.consul",
        Lookup::EmptyNonTerminal { .. } => "service.consul",
        Lookup::NameServer => "ns.consul",
        Lookup::Datacenter(_) => "dc1.consul",
        Lookup::Invalid => "service.dc1.consul",
        Lookup::NoSuchName => "nothing.at.all.consul",
    };
    let absent = [
        "absent.service.consul",
        "absent.node.consul",
        "absent.query.consul",
        "9.9.9.10.in-addr.arpa",
    ];
    let of_other_zones = [
        "consul",
        "1.0.0.10.in-addr.arpa",
        "redis.marathon.mesos",
        "absent.mesos",
        "web.aws.test",
        "absent.aws.test",
    ];

    // The unrelated changes are in this service, so its rows must be updated and not made again.
    let changing = ["group-0.service.consul", "other-0.query.consul"];
    [&kinds[..], &absent, &of_other_zones, &changing].concat()
}

pub fn ask(running: &Running, name: &str) {
    for qtype in ["A", "SRV", "PTR"] {
        running.udp(&query(name, qtype)).unwrap();
    }
}

/// A catalog with the rows that the names are about.
pub fn world() -> World {
    let schemes = [vec![crate::names::mesos("true")], crate::names::cloud_map()].concat();
    // Under callgrind, encoding a large service can take longer than the default allows. The next query would then do it again.
    let limits = Limits { hold: LIMIT, ..Limits::default() };

    let world = World::new(Config { schemes, limits, ..Config::default() });
    world.write(subjects());
    world.lines("task redis.1 10.2.0.1 discovery=redis port=http:1/tcp");
    world.lines(
        "aws namespace p aws.test | aws service p/web A:1 | aws instance p/web i v4=10.3.0.1",
    );
    world
}

pub fn measure(size: usize, counter: &mut Counter) {
    let world = world();
    (0..size).for_each(|number| world.write(others(number)));
    // A change copies one chunk of up to 64 rows, so the service must have full chunks in both catalogs.
    world.write(changing_instances(130 + size));

    let running = serve(world);

    for (turn, name) in names().into_iter().enumerate() {
        // The first query of a name has its rows encoded, once.
        ask(&running, name);

        counter.mark();
        running.world.write(unrelated_changes(turn));
        let change = counter.mark();
        ask(&running, name);
        let queries = counter.mark();

        // Responses over UDP have the same few records in both catalogs.
        counter.record(&format!("a change after {name}"), change, None, 0);
        counter.record(name, queries, None, 0);
    }
}
