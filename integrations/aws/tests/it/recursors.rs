//! Aliases whose targets a recursor knows.

use dns::Config;
use harness::dns::recursor::*;
use harness::dns::server::LIMIT;
use testkit::dns::query;

#[test]
fn an_alias_of_cloud_map_has_the_addresses_that_a_recursor_has_for_its_target() {
    let addresses_of_target = [("192.0.2.1", 40), ("192.0.2.2", 40)];
    let recursor = Upstream::new(move |query, _| vec![respond(query, 0, &addresses_of_target)]);
    let mut config = Config { schemes: crate::names::schemes(""), ..config(&[&recursor]) };
    config.recursors.timeout = LIMIT;
    let running = serve_with(config);
    running.world.lines(
        "aws namespace p pub.test | aws service p/web A:300 weighted | aws instance p/web i alias=lb.elb.test
         aws namespace a private.test vpc-a",
    );
    // A name in a private zone is a foreign name for other clients.
    for name in ["web.pub.test.", "data-api.elsewhere.test.", "db.private.test."] {
        let response = running.udp(&query(name, "A")).expect("a response");
        let found = addresses(&response);
        assert!(found.iter().map(|(ip, _)| *ip).eq(["192.0.2.1", "192.0.2.2"]), "{response}");
        assert!(found.iter().all(|(_, ttl)| *ttl <= 40), "{response}");
        assert_eq!(response["answer"][0]["name"], name);
    }
    let mut names = recursor.names();
    names.dedup();
    assert_eq!(names, ["lb.elb.test.", "api.elsewhere.test.", "db.private.test."]);
}
