//! Which changes of the servers follow from the members of gossip.

use super::*;
use gossip::Tags;

const CLUSTER: u128 = 7;

/// A member as `NAME STATUS [ID] [other] [removed] [old] [expects]`: its ID in the log, otherwise the name's position in the
/// alphabet; its address has the name's position, too.
fn member(text: &str) -> Member {
    let mut words = text.split(' ');
    let name = words.next().expect("a name").to_owned();
    let place = name.as_bytes()[0] - b'a' + 1;
    let status = match words.next() {
        Some("alive") => Status::Alive,
        Some("left") => Status::Left,
        Some("failed") => Status::Failed,
        other => panic!("{other:?}"),
    };
    let expects = text.ends_with("expects").then(|| ("expect".into(), "3".into()));
    let mut own = ServerTags { log: place.into(), format: 2, ..ServerTags::default() };
    own.cluster = Some(CLUSTER);
    for word in words {
        match word {
            "other" => own.cluster = Some(8),
            "removed" => own.is_removed = true,
            "old" => own.format = 1,
            "expects" => {}
            id => {
                own.log = id.parse().expect("an ID");
                own.cluster = None;
            }
        }
    }
    let mut tags = Tags::from([("role".into(), "consul".into()), ("port".into(), "8300".into())]);
    tags.extend(expects);
    own.add_to(&mut tags);
    let address = format!("10.0.0.{place}:8301").parse().expect("an address");
    Member { name, id: place.into(), address, tags, status }
}

fn servers(ids: &str) -> Vec<Server> {
    let server = |id: &str| Server {
        id: id.parse().expect("an ID"),
        address: format!("10.0.0.{}:8300", id.parse::<u64>().expect("an ID") % 10),
    };
    ids.split_whitespace().map(server).collect()
}

/// The next change if server 1 leads, with these voters and learners.
#[track_caller]
fn check(voters: &str, learners: &str, members: &[&str], expected: &str) {
    let at_once = |it: &mut Situation| it.autopilot.server_stabilization_time = model::Nanos(0);
    check_with(at_once, voters, learners, members, expected);
}

/// The same with the default configuration of autopilot, and a changed situation.
#[track_caller]
fn check_with(
    change: fn(&mut Situation),
    voters: &str,
    learners: &str,
    members: &[&str],
    expected: &str,
) {
    let mut situation = Situation {
        own: 1,
        cluster: CLUSTER,
        format: 2,
        voters: servers(voters),
        learners: servers(learners),
        names: BTreeMap::from([(13, "c".to_owned())]),
        ..Situation::default()
    };
    let members: Vec<Member> = members.iter().map(|text| member(text)).collect();
    let failed = members.iter().filter(|member| member.status == Status::Failed);
    situation.failed = failed.filter_map(|one| Some(ServerTags::of(one)?.log)).collect();
    change(&mut situation);
    let (change, refusals) = situation.compare(&members);
    let mut shown: Vec<String> = refusals.iter().map(|refusal| format!("{refusal:?}")).collect();
    shown.extend(change.map(|change| match change {
        Change::Learn { name, server } => format!("learn {name} {}", server.id),
        Change::Add { name, server, replaced: None } => format!("add {name} {}", server.id),
        Change::Add { name, server, replaced: Some(old) } => {
            format!("add {name} {} instead of {old}", server.id)
        }
        Change::Remove { name, id, reason } => format!("remove {name} {id}: {reason}"),
    }));
    assert_eq!(shown.join(", "), expected, "{voters} | {learners} | {members:?}");
}

#[test]
fn a_server_that_gossip_has_forgotten_stays_while_it_replicates() {
    let members = ["a alive", "b alive"];

    check("1 2 13", "", &members, "remove c 13: it is no member any more");
    check_with(|it| it.replicating = [13].into(), "1 2 13", "", &members, "");
}

#[test]
fn new_servers_are_added_one_after_the_other() {
    check("1", "", &["a alive"], "");
    check("1", "", &["a alive", "b alive 2", "c alive 3"], "add b 2");
    check("1", "2", &["a alive", "b alive 2", "c alive 3"], "add b 2");
    check("1 2", "", &["a alive", "b alive", "c alive 3"], "add c 3");
    check("1 2 3", "", &["a alive", "b alive", "c alive"], "");
    check("1", "", &["a alive", "b failed 2"], "");
}

#[test]
fn a_server_with_another_address_is_added_again() {
    check("1 12", "", &["a alive", "c alive 12"], "add c 12");
    check("1 2", "", &["c alive 1", "b alive"], "add c 1");
}

#[test]
fn a_server_that_has_left_is_removed() {
    check("1 2 3", "", &["a alive", "b alive", "c left"], "remove c 3: it has left");
    check("1 2", "3", &["a alive", "b alive", "c left"], "remove c 3: it has left");
    check("1 2 3", "", &["a alive", "b failed", "c left"], "");
    check("1 2", "", &["a alive", "b left"], "");
}

#[test]
fn a_wiped_server_replaces_the_former_one() {
    let members = ["a alive", "b alive", "c alive 9"];
    check("1 2 3", "", &members, "add c 9 instead of 3");
    check("1 2 13", "", &members, "add c 9 instead of 13");
    check("1 2 13", "9", &members, "add c 9 instead of 13");
    check("1 2", "", &members, "add c 9");
    let wiped = "remove c 13: it has returned without its data";
    check("1 2 13 3", "", &["a alive", "b alive", "c alive"], wiped);
}

#[test]
fn a_failed_server_is_removed_only_if_three_remain() {
    check("1 2 3", "", &["a alive", "b alive", "c failed"], "");
    let four = ["a alive", "b alive", "c failed", "d alive 4"];
    check("1 2 3", "", &four, "add d 4");
    check("1 2 3 4", "", &four, "remove c 3: it has failed");
    check("1 2 4", "", &four, "");
    check("1 2", "", &["a alive", "b failed"], "");
    check(
        "1 2 3",
        "4",
        &["a alive", "b alive", "c alive", "d failed"],
        "remove d 4: it has failed",
    );
}

#[test]
fn a_new_server_gets_its_vote_when_it_is_stable() {
    let two = ["a alive", "b alive 2"];
    check_with(|_| (), "1", "", &two, "learn b 2");
    check_with(|_| (), "1", "2", &two, "");
    check_with(|it| it.stable = [2].into(), "1", "2", &two, "add b 2");
    check_with(|_| (), "1", "2", &["a alive", "b alive 2", "c alive 3"], "learn c 3");
}

#[test]
fn no_server_waits_that_founds_replaces_or_moves() {
    check_with(|_| (), "1 2", "", &["a alive expects", "b alive", "c alive 3"], "add c 3");
    let four = ["a alive expects", "b alive", "c alive", "d alive 4"];
    check_with(|_| (), "1 2 3", "", &four, "learn d 4");
    check_with(|_| (), "1 2 3", "", &["a alive", "b alive", "c alive 9"], "add c 9 instead of 3");
    check_with(|_| (), "1 12", "", &["a alive", "c alive 12"], "add c 12");
}

#[test]
fn the_configuration_limits_the_removal_of_failed_servers() {
    let five = "1 2 3 4 5";
    let removed = "remove d 4: it has failed";
    let members = ["a alive", "b alive", "c alive", "d failed", "e failed"];
    check_with(|_| (), five, "", &members, removed);
    check_with(|it| it.autopilot.min_quorum = 4, five, "", &members, removed);
    check_with(|it| it.autopilot.min_quorum = 5, five, "", &members, "");
    check_with(|it| it.autopilot.cleanup_dead_servers = false, five, "", &members, "");
    check_with(|_| (), five, "", &["a alive", "b alive", "c failed", "d failed", "e failed"], "");
    let left = ["a alive", "b alive", "c left"];
    check_with(|it| it.autopilot.min_quorum = 3, "1 2 3", "", &left, "remove c 3: it has left");
}

#[test]
fn servers_that_are_not_known_to_gossip_stay() {
    check("1 2 3 4", "", &["a alive", "b alive", "d alive"], "");
}

#[test]
fn members_that_cannot_join_are_refused_and_change_nothing() {
    check("1", "", &["a alive", "b alive other"], "OtherCluster(\"b\")");
    check("1", "", &["a alive", "b alive removed"], "Removed(\"b\")");
    check("1", "", &["a alive", "b alive 2 old"], "OtherFormat(\"b\", 1)");
    check("1 2", "", &["a alive", "b alive old"], "");
    check("1", "", &["a alive", "b left other"], "");
    let joined_other = "OtherCluster(\"b\"), remove b 2: it has joined another cluster";
    check("1", "2", &["a alive", "b alive other"], joined_other);
}

#[test]
fn one_of_two_servers_is_removed_only_while_it_still_takes_the_log() {
    let members = ["a alive", "b left"];
    let takes_the_log = |it: &mut Situation| it.replicating = BTreeSet::from([2]);

    check_with(|_| {}, "1 2", "", &members, "");
    check_with(takes_the_log, "1 2", "", &members, "remove b 2: it has left");
}
