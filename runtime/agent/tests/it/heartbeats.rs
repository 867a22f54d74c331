//! The expiry of the heartbeat of `rutter run` is a fact of its check, whatever becomes of the output.

use crate::world::{World, catalog, ttl};
use agent::Config;
use catalog::NodeKey;
use catalog::fact_texts::set_fact;
use model::{Ending, Fact, Status, Tenant};
use rutter_core::CatalogReader;

async fn register_wrapper(world: &World, seconds: i64) {
    let mut heartbeat = ttl("run", seconds);
    set_fact(&mut heartbeat, Fact::Heartbeat { has_expired: false });

    world.register("web", vec![heartbeat]).await.unwrap();
}

fn ending_in_catalog(world: &World) -> Option<Ending> {
    let key = NodeKey::new(Tenant::DEFAULT, &"n1".into()).check(&"run".into());

    Ending::of(world.catalog.view().check(&key).unwrap()?)
}

#[tokio::test(start_paused = true)]
async fn a_killed_wrapper_is_lost_although_outputs_are_discarded() {
    let config = Config { discard_output: true, ..Config::new("n1".into()) };
    let world = World::with(catalog(), config).await;

    register_wrapper(&world, 10).await;
    assert_eq!(ending_in_catalog(&world), None, "it is critical only before its first beat");

    world.observe("run", Status::Passing, "").await.unwrap();
    world.becomes(&["agent/n1 web", "agent/n1 run critical "]).await;
    assert_eq!(ending_in_catalog(&world), Some(Ending::lost()));

    world.observe("run", Status::Critical, "").await.unwrap();
    assert_eq!(ending_in_catalog(&world), None, "a wrapper that fails its own check is alive");
}

#[tokio::test]
async fn a_lost_wrapper_stays_lost_when_the_agent_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let data = Some(directory.path().to_owned());
    let config = || Config { discard_output: true, data: data.clone(), ..Config::new("n1".into()) };

    let world = World::with(catalog(), config()).await;
    register_wrapper(&world, 1).await;
    world.observe("run", Status::Passing, "").await.unwrap();
    world.becomes(&["agent/n1 web", "agent/n1 run critical "]).await;
    world.agent.shutdown().await;

    let world = World::with(catalog(), config()).await;
    let restored = world.registrar.check(&"run".into()).unwrap();
    assert_eq!(Ending::of(&restored), Some(Ending::lost()));
    assert_eq!(restored.output, "");
}
