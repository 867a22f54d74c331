//! Tests that registrations appear in the catalog, and that rows of other owners do not change.

use crate::world::{Narrow, World, catalog, elsewhere, marathon, put_instance, ttl};
use agent::Config;
use catalog::Command;
use catalog::ending::EndingKind;
use model::{Author, Check, Instance, InstanceDetails, Registration, Status, Tenant};
use rutter_core::{
    CatalogReader, ExistingChecks, Leadership, Proposal, RegisterError, WriteError, Writer,
};
use std::assert_matches;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn a_registration_is_visible_in_the_catalog_when_it_is_confirmed() {
    let world = World::new().await;
    world.register("web", vec![ttl("c", 60)]).await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 web", "agent/n1 c critical "]);
    world.observe("c", Status::Passing, "fine").await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 web", "agent/n1 c passing fine"]);
    world.registrar.deregister_check("c".into(), Author::default()).await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 web"]);
    let node_check = Check { name: "node".into(), ..ttl("node", 60) };
    world.registrar.register_check(node_check, None, Author::default()).await.unwrap();
    world.deregister("web").await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 node critical "]);
    assert_eq!(world.metric("agent_changes_total"), 4);
}

#[tokio::test]
async fn an_instance_and_its_checks_are_one_entry_without_definitions() {
    let world = World::new().await;
    world.register("web", vec![ttl("c", 60)]).await.unwrap();
    let view = world.catalog.view();
    let checks = view.checks(Tenant::DEFAULT).unwrap().value;
    let instances = view.services(Tenant::DEFAULT).unwrap().value;
    assert_eq!(checks[0].created, instances[0].created);
    assert_eq!((checks[0].definition.clone(), checks[0].service.as_str()), (None, "web"));
}

#[tokio::test]
async fn unknown_ids_are_rejected() {
    let world = World::new().await;
    let unknown = RegisterError::UnknownInstance("nope".to_owned());
    assert_eq!(world.deregister("nope").await, Err(unknown.clone()));
    let check = Check { instance: "nope".into(), ..ttl("c", 60) };
    assert_eq!(world.registrar.register_check(check, None, Author::default()).await, Err(unknown));
    let unknown = RegisterError::UnknownCheck("nope".to_owned());
    assert_eq!(world.observe("nope", Status::Passing, "").await, Err(unknown));
}

#[tokio::test(start_paused = true)]
async fn callers_do_not_wait_for_the_catalog_if_there_is_no_leader() {
    let world = World::new().await;
    world.catalog.set_leadership(Leadership::default());
    let began = Instant::now();
    world.register("web", vec![]).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    tokio::time::sleep(Duration::from_secs(600)).await;
    world.catalog.set_leadership(elsewhere());
    let elected = Instant::now();
    world.becomes(&["agent/n1 web"]).await;
    assert!(elected.elapsed() <= Duration::from_secs(1), "{:?}", elected.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_caller_reads_its_registration_also_if_another_server_leads() {
    let world = World::new().await;
    world.catalog.set_leadership(elsewhere());
    world.register("web", vec![]).await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 web"]);
}

#[tokio::test(start_paused = true)]
async fn a_caller_waits_five_seconds_for_a_failing_catalog_which_is_updated_later() {
    let world = World::new().await;
    world.becomes(&[]).await;
    world.catalog.fail_writes(Some(WriteError::Busy));
    let began = Instant::now();
    world.register("web", vec![]).await.unwrap();
    let waited = began.elapsed();
    assert!(waited >= Duration::from_secs(5) && waited < Duration::from_millis(5100), "{waited:?}");
    assert_eq!(world.instances(), ["web"]);
    assert!(world.metric("agent_sync_failures_total") > 1);
    world.catalog.fail_writes(None);
    world.becomes(&["agent/n1 web"]).await;
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_a_person_removed_is_restored_by_the_next_full_pass() {
    let world = World::new().await;
    world.register("web", vec![]).await.unwrap();
    world.catalog.write(vec![Command::RemoveInstance("n1".into(), "web".into())]);
    world.register("other", vec![]).await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 other"]);
    let began = Instant::now();
    world.becomes(&["agent/n1 other", "agent/n1 web"]).await;
    assert!(began.elapsed() > Duration::from_secs(50), "{:?}", began.elapsed());
}

#[tokio::test]
async fn rows_of_another_reconciler_are_kept_and_counted() {
    let catalog = catalog();
    let proposal = Proposal::reconcile(Author::default(), marathon(), vec![put_instance("task")]);
    catalog.propose(proposal).await.unwrap();
    let world = World::with(catalog, Config::new("n1".into())).await;
    world.register("task", vec![]).await.unwrap();
    world.register("own", vec![]).await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 own", "source/marathon/main task"]);
    assert_eq!(world.metric("agent_conflicts"), 1);
    world.deregister("task").await.unwrap();
    assert_eq!(world.metric("agent_conflicts"), 0);
    assert_eq!(world.rows(), ["agent/n1 own", "source/marathon/main task"]);
}

#[tokio::test]
async fn rows_that_this_node_does_not_hold_are_fetched_first() {
    let catalog = catalog();
    catalog.hold_nothing();
    let world = World::with(catalog, Config::new("n1".into())).await;
    world.register("web", vec![]).await.unwrap();
    assert!(world.catalog.held_on_demand() > 0);
    assert_eq!(world.rows(), ["agent/n1 web"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_registrations_are_all_stored() {
    let directory = tempfile::tempdir().unwrap();
    let world = std::sync::Arc::new(World::on(directory.path(), catalog()).await);
    let before = world.metric("agent_store_syncs_total");
    let writers = (0..64).map(|writer| {
        let world = std::sync::Arc::clone(&world);
        tokio::spawn(async move {
            for number in 0..10 {
                let id = format!("{writer}-{number}");
                world.register(&id, vec![]).await.unwrap();
                let row = format!("agent/n1 {id}");
                assert!(world.rows().contains(&row), "{id} was confirmed, but is missing");
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    assert_eq!(world.instances().len(), 640);
    // How many operations share a sync depends on the speed of the disk relative to the scheduler:
    // ten to thirty on a disk, and still more than two if a sync takes no time (at most 271 syncs,
    // in memory). Without sharing there is one each, and the limit must be low enough to detect
    // that. The black-box tests require eight per sync on a disk of known speed.
    let syncs = world.metric("agent_store_syncs_total") - before;
    assert!(syncs <= 480, "{syncs} syncs for 640 registrations");
}

#[tokio::test]
async fn a_registration_that_is_too_large_is_refused_with_its_size() {
    let directory = tempfile::tempdir().unwrap();
    for data in [None, Some(directory.path().to_owned())] {
        let config = Config { data, ..Config::new("n1".into()) };
        let limit = config.registration_max_size;
        let world = World::with(catalog(), config).await;
        let long = |length: usize| {
            let mut check = ttl("c", 60);
            check.notes = "x".repeat(length).into();
            check
        };
        let refusal = world.register("web", vec![long(limit)]).await.unwrap_err();
        assert!(
            matches!(refusal, RegisterError::TooLarge { size, limit: named }
                if size > limit && named == limit),
            "{refusal}"
        );
        assert_eq!(world.instances(), [""; 0]);
        world.register("web", vec![long(limit - 200)]).await.unwrap();
        assert_eq!(world.rows().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_registration_that_is_too_large_for_the_log_does_not_block_others() {
    let catalog = catalog();
    let narrow = Narrow { catalog: catalog.clone(), limit: 20_000, refused: "" };
    let world = World::behind(narrow.access(), catalog, Config::new("n1".into())).await;
    let address = "x".repeat(20_000).into();
    let large = Instance { id: "large".into(), address, ..Instance::default() };
    let large = Registration { instance: large, checks: vec![ttl("of-large", 60)], token: None };
    world.registrar.register(large, ExistingChecks::Keep, Author::default()).await.unwrap();
    world.register("web", vec![ttl("c", 60)]).await.unwrap();
    world.becomes(&["agent/n1 web", "agent/n1 c critical "]).await;
    world.observe("of-large", Status::Passing, "").await.unwrap();
    let began = Instant::now();
    world.observe("c", Status::Passing, "fine").await.unwrap();
    assert_eq!(world.rows(), ["agent/n1 web", "agent/n1 c passing fine"]);
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_row_does_not_block_others() {
    let catalog = catalog();
    let narrow = Narrow { catalog: catalog.clone(), limit: usize::MAX, refused: "unwanted" };
    let config = Config { full_sync_interval: Duration::from_secs(5), ..Config::new("n1".into()) };
    let world = World::behind(narrow.access(), catalog, config).await;
    world.becomes(&[]).await;
    world.catalog.set_leadership(Leadership::default());
    let checks = || vec![ttl("unwanted", 60), ttl("c", 60)];
    let others = (0..300).map(|number| format!("i{number}"));
    let web = world.register("web", checks());
    let others = others.collect::<Vec<_>>();
    web.await.unwrap();
    for id in &others {
        world.register(id, vec![]).await.unwrap();
    }
    world.catalog.set_leadership(elsewhere());
    let everything = || world.rows().len() == 302;
    for _ in 0..2_000 {
        if everything() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(everything(), "{:?}", world.rows());
    let began = Instant::now();
    world.observe("c", Status::Passing, "fine").await.unwrap();
    assert!(world.rows().contains(&"agent/n1 c passing fine".to_owned()));
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn lookups_match_the_lists_and_changes_end_a_wait() {
    let world = World::new().await;
    let registrar = &world.registrar;
    let instances = registrar.changed();
    world.register("Web", vec![ttl("C", 60)]).await.unwrap();
    instances.await;
    assert_eq!(registrar.instance(&"wEB".into()), registrar.instances().pop());
    assert_eq!(registrar.check(&"c".into()), registrar.checks().pop());
    assert_eq!((registrar.instance(&"c".into()), registrar.check(&"web".into())), (None, None));
    assert_eq!(registrar.checks_of(&"web".into()), registrar.checks());
    assert!(registrar.checks_of(&"".into()).is_empty());
    let results = registrar.changed();
    world.observe("c", Status::Passing, "fine").await.unwrap();
    results.await;
    let node_check = Check { name: "node".into(), ..ttl("node", 60) };
    let checks = registrar.changed();
    registrar.register_check(node_check, None, Author::default()).await.unwrap();
    checks.await;
    assert_eq!(registrar.checks_of(&"".into()), [registrar.check(&"node".into()).unwrap()]);
}

/// An instance `web` with one tag, which a person then changes in the catalog.
async fn retagged(enable_tag_override: bool) -> World {
    let world = World::new().await;
    let instance = Instance {
        id: "web".into(),
        service: "web".into(),
        tags: std::sync::Arc::from(["own".into()]),
        details: InstanceDetails { enable_tag_override, ..InstanceDetails::default() }.into(),
        ..Instance::default()
    };
    let registration =
        Registration { instance: instance.clone(), checks: vec![ttl("c", 60)], token: None };
    let existing = ExistingChecks::Keep;
    world.registrar.register(registration, existing, Author::default()).await.unwrap();
    let tags = std::sync::Arc::from(["new".into()]);
    let instance = Instance { node: "n1".into(), tags, ..instance };
    world.catalog.write(vec![Command::PutInstance(Box::new(instance))]);
    world
}

/// The tags of `web` in the agent, in its check and in the catalog.
fn tags(world: &World) -> [String; 3] {
    let services = world.catalog.view();
    let services = services.services(Tenant::DEFAULT).unwrap().value;
    let own = world.registrar.instance(&"web".into()).unwrap();
    let check = world.registrar.check(&"c".into()).unwrap();
    [own.tags, check.service_tags, services[0].tags.clone()].map(|tags| tags.join(" "))
}

#[tokio::test(start_paused = true)]
async fn tags_that_others_may_change_are_copied_from_the_catalog() {
    let world = retagged(true).await;
    world.becomes(&["agent/n1 web", "agent/n1 c critical TTL expired"]).await;
    assert_eq!(tags(&world), ["new", "new", "new"]);
    let again = world.registrar.instance(&"web".into()).unwrap();
    let again = Instance { tags: std::sync::Arc::from(["own".into()]), ..again };
    let again = Registration { instance: again, checks: vec![], token: None };
    world.registrar.register(again, ExistingChecks::Keep, Author::default()).await.unwrap();
    assert_eq!(tags(&world), ["own", "own", "own"], "a new registration overrides them");
}

#[tokio::test(start_paused = true)]
async fn tags_that_others_may_not_change_are_restored() {
    let world = retagged(false).await;
    world.becomes(&["agent/n1 web", "agent/n1 c critical TTL expired"]).await;
    assert_eq!(tags(&world), ["own", "own", "own"]);
}

#[tokio::test]
async fn a_whole_node_is_written_in_few_entries_of_limited_size() {
    const INSTANCES: usize = 5_000;
    let world = World::new().await;
    world.becomes(&[]).await;
    world.catalog.set_leadership(Leadership::default());
    for number in 0..INSTANCES {
        let id = format!("i{number:04}");
        world.register(&id, vec![ttl(&id, 600)]).await.unwrap();
    }
    world.catalog.set_leadership(elsewhere());
    let before = world.catalog.view().index().0;
    let limit = std::time::Instant::now() + Duration::from_secs(60);
    while world.rows().len() < 2 * INSTANCES {
        assert!(std::time::Instant::now() < limit, "{} rows", world.rows().len());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let entries = world.catalog.view().index().0 - before;
    assert_eq!(entries, (2 * INSTANCES).div_ceil(256) as u64);
}

#[tokio::test]
async fn concurrent_registrations_cannot_exceed_the_limit_on_copies_together() {
    let directory = tempfile::tempdir().unwrap();
    let world = World::on(directory.path(), catalog()).await;
    let checks = (0..100).map(|number| ttl(&format!("c{number}"), 60)).collect();
    let tags = ["x".repeat(500_000).into()].into();
    let instance = Instance { id: "web".into(), tags, ..Instance::default() };
    let tagged = Registration { instance, checks: Vec::new(), token: None };

    let (with_checks, with_tags) = tokio::join!(
        world.register("web", checks),
        world.registrar.register(tagged, ExistingChecks::Keep, Author::default()),
    );

    assert_eq!(with_checks, Ok(()));
    assert_matches!(with_tags, Err(RegisterError::TooManyCopies(_)));
}

#[tokio::test]
async fn crashes_without_a_leader_reach_the_history_and_spare_their_successors() {
    let world = World::new().await;
    world.register("gone", vec![]).await.unwrap();
    world.register("restarted", vec![]).await.unwrap();

    world.catalog.set_leadership(Leadership::default());
    world.register("never-synced", vec![]).await.unwrap();
    for id in ["gone", "never-synced", "restarted"] {
        let mut report = Check { instance: id.into(), ..ttl(id, 60) };
        let crash = model::Ending::reported(EndingKind::Crashed, "");
        catalog::fact_texts::set_fact(&mut report, model::Fact::Ended(crash));

        world.registrar.register_check(report, None, Author::default()).await.unwrap();
        world.deregister(id).await.unwrap();
    }
    world.register("restarted", vec![]).await.unwrap();

    world.catalog.set_leadership(elsewhere());
    world.becomes(&["agent/n1 restarted"]).await;

    let view = world.catalog.view();
    let reports = view.endings(Tenant::DEFAULT, model::Index(0)).map(|past| past.check);
    let found = Vec::from_iter(reports.map(|it| format!("{} {}", it.instance, it.status.as_str())));
    assert_eq!(found, ["gone critical", "never-synced critical", "restarted passing"]);
}
