//! Writes the network coordinate of this node to the catalog. Nothing here depends on the log.
//!
//! The rate is Consul's: each node at most every 15 s, and all together at most 64 times a second. Unlike in Consul, the
//! first write follows the first measurement soon, and later ones are left out while the coordinate stays in place. So an
//! idle cluster writes nothing, and neither does a node that is alone.

use catalog::{Command, NodeKey};
use gossip::{Coordinate, Gossip, Member};
use model::{Author, Index, NodeCoordinate, NodeName, Origin, Owner, Tenant, Text};
use rutter_core::{CatalogAccess, Proposal, evaluate};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::debug;
use uuid::Uuid;

/// The shortest time between two writes of one node, and before the first. Up to as much again is added at random.
const PERIOD: Duration = Duration::from_secs(15);
const FIRST_PERIOD: Duration = Duration::from_secs(1);

/// The writes of all nodes together in one second, above which the period grows.
const RATE: u32 = 64;

/// A coordinate is written again when distances may have changed by this many seconds.
const MOVEMENT_MIN: f64 = 0.0005;

/// This many writes after the start happen even without movement, because short distances are
/// learned in steps below `MOVEMENT_MIN`.
const SETTLING_WRITES: u32 = 3;

/// How long a client agent waits for the row of its node.
const HOLD_LIMIT: Duration = Duration::from_secs(5);

/// Makes gossip compute a coordinate, and writes it until gossip ends or the future is dropped.
pub fn publish_coordinate(
    gossip: &Gossip,
    access: CatalogAccess,
    node: NodeName,
) -> rutter_core::BoxFuture<'static, ()> {
    gossip.enable_coordinates();
    let publisher = Publisher { access, node, members: gossip.members(), last: None, writes: 0 };
    Box::pin(publisher.run(gossip.coordinate()))
}

/// Converts gossip's coordinate into the catalog's type.
pub(crate) fn convert(coordinate: Coordinate) -> model::Coordinate {
    let Coordinate { vector, error, adjustment, height } = coordinate;
    model::Coordinate { vec: vector, error, adjustment, height }
}

struct Publisher {
    access: CatalogAccess,
    node: NodeName,
    members: watch::Receiver<Arc<Vec<Member>>>,
    last: Option<Written>,
    writes: u32,
}

/// A coordinate that this node has written.
#[derive(Clone, Copy)]
struct Written {
    coordinate: Coordinate,
    /// When the node's row was created. A coordinate is removed with that row, so a new row needs a new write.
    node_created: Index,
}

impl Publisher {
    async fn run(mut self, mut measured: watch::Receiver<Option<Coordinate>>) {
        while measured.changed().await.is_ok() {
            sleep(self.period()).await;

            let coordinate = *measured.borrow_and_update();
            if let Some(coordinate) = coordinate
                && let Err(error) = self.write(coordinate).await
            {
                debug!(error, "the coordinate of this node was not written");
            }
        }
    }

    /// The time until the next write. It grows with the number of members, and is jittered.
    fn period(&self) -> Duration {
        let members = u32::try_from(self.members.borrow().len()).unwrap_or(u32::MAX);
        let shortest = if self.last.is_some() { PERIOD } else { FIRST_PERIOD };
        let period = shortest.max(Duration::from_secs(1) * members / RATE);

        let [random, ..] = *Uuid::new_v4().as_bytes();
        period + period * u32::from(random) / 256
    }

    /// Writes the coordinate, unless the node is not in the catalog or has hardly moved.
    async fn write(&mut self, coordinate: Coordinate) -> Result<(), String> {
        let reader = &*self.access.reader;
        let key = NodeKey::new(Tenant::DEFAULT, &self.node);
        let created = evaluate(reader, reader.view(), HOLD_LIMIT, |view| {
            Ok(view.node(&key)?.value.map(|row| row.created))
        });
        let Some(created) = created.await.map_err(|error| error.to_string())? else {
            return Ok(());
        };

        let is_current = |last: Written| {
            last.node_created == created && last.coordinate.movement(&coordinate) < MOVEMENT_MIN
        };
        if self.writes >= SETTLING_WRITES && self.last.is_some_and(is_current) {
            return Ok(());
        }

        let written = self.access.writer.propose(self.proposal(coordinate)).await;
        written.map_err(|error| error.to_string())?;

        self.last = Some(Written { coordinate, node_created: created });
        self.writes = self.writes.saturating_add(1);
        Ok(())
    }

    fn proposal(&self, coordinate: Coordinate) -> Proposal {
        let node = self.node.clone();
        let owner = Owner::agent(&self.node.fold());
        let row = NodeCoordinate { node, segment: Text::EMPTY, coordinate: convert(coordinate) };

        let actor = Text::new(owner.as_str());
        let author = Author { actor, origin: Origin::Agent, ..Author::default() };
        Proposal::reconcile(author, owner, vec![Command::PutCoordinates(vec![row])])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doubles::FakeCatalog;

    const MINUTES: Duration = Duration::from_secs(300);

    /// A node that measures once a second.
    struct Rig {
        access: CatalogAccess,
        members: watch::Sender<Arc<Vec<Member>>>,
        measured: watch::Sender<Option<Coordinate>>,
    }

    impl Rig {
        async fn start() -> Rig {
            let access = FakeCatalog::new(catalog::Acl::Off).access();
            let rig = Rig {
                access,
                members: watch::Sender::default(),
                measured: watch::Sender::new(None),
            };
            rig.register().await;
            tokio::spawn(rig.publisher().run(rig.measured.subscribe()));
            rig
        }

        fn publisher(&self) -> Publisher {
            let access = self.access.clone();
            let members = self.members.subscribe();
            Publisher { access, node: "n1".into(), members, last: None, writes: 0 }
        }

        async fn register(&self) {
            let node =
                model::Node { name: "n1".into(), address: "10.0.0.1".into(), ..Default::default() };
            let commands = vec![Command::RemoveNode("n1".into()), Command::PutNode(node)];
            let proposal =
                Proposal { commands, ..self.publisher().proposal(Coordinate::default()) };
            self.access.writer.propose(proposal).await.unwrap();
        }

        /// Returns the number of writes in this time, in which the node moves by `step` with each measurement.
        async fn measure(&self, time: Duration, step: f64) -> u64 {
            let before = self.access.reader.view().index();
            for _ in 0..time.as_secs() {
                self.measured.send_modify(|own| own.get_or_insert_default().vector[0] += step);
                sleep(Duration::from_secs(1)).await;
            }
            self.access.reader.view().index().0 - before.0
        }

        fn stored(&self) -> usize {
            self.access.reader.view().coordinates(Tenant::DEFAULT).unwrap().value.len()
        }

        fn set_members(&self, count: usize) {
            let address = ([10, 0, 0, 2], 1).into();
            let status = gossip::Status::Failed;
            let member =
                Member { name: "n2".into(), id: 2, address, tags: Default::default(), status };
            self.members.send_replace(Arc::new(vec![member; count]));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_coordinate_is_written_soon_and_then_only_if_it_moves_or_was_removed() {
        let rig = Rig::start().await;
        sleep(MINUTES).await;
        assert_eq!(rig.stored(), 0, "nothing was measured");
        assert_eq!((rig.measure(Duration::from_secs(3), 0.0).await, rig.stored()), (1, 1));
        assert_eq!(rig.measure(MINUTES, 1e-7).await, u64::from(SETTLING_WRITES) - 1);
        assert_eq!(rig.measure(MINUTES, 1e-7).await, 0);
        rig.register().await;
        assert_eq!((rig.measure(MINUTES, 0.0).await, rig.stored()), (1, 1));
        assert!((9..=21).contains(&rig.measure(MINUTES, 0.001).await));
        rig.set_members(6400);
        assert!((1..=4).contains(&rig.measure(MINUTES, 0.001).await));
    }
}
