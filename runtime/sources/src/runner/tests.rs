//! Two servers with the same source, whose lease the test moves.

use super::*;
use crate::follow::tests::FakeProber;
use catalog::{Command, Lease, TakeLease, View};
use doubles::FakeCatalog;
use model::{Instance, Registration};
use rutter_core::{BoxFuture, Listed};
use tokio::time::sleep;

fn owner() -> Owner {
    Owner::source("marathon", "main")
}

/// Lists instances on these hosts, for the first time after a minute.
struct Slow(std::ops::Range<u8>);

impl Source for Slow {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                sleep(READ).await;
                publisher.publish(self.0.clone().map(listed).collect());
            }
        })
    }
}

const READ: Duration = Duration::from_secs(60);

fn listed(host: u8) -> Listed {
    let id = format!("web-{host}");
    let instance =
        Instance { id: id.as_str().into(), service: "web".into(), ..Instance::default() };
    let registration = Registration { instance, checks: Vec::new(), token: None };
    Listed { host: format!("10.0.0.{host}").as_str().into(), registration }
}

/// A server with the source.
struct Server {
    name: &'static str,
    job: Arc<dyn Job>,
    /// The job's work, while this server believes that it has the lease.
    work: JoinSet<()>,
    runs_on: watch::Sender<RunsOn>,
    published: watch::Receiver<Published>,
    progress: watch::Receiver<Progress>,
}

struct World(Arc<FakeCatalog>);

impl World {
    /// A server on standby. Its source lists these hosts.
    fn server(&self, name: &'static str, hosts: std::ops::Range<u8>) -> Server {
        let this = ThisNode { name: name.into(), ..ThisNode::default() };
        let prober = Arc::new(FakeProber::default());
        let runner = Runner::new(self.0.access(), prober, Arc::new(this), owner());
        let published = runner.published();
        let progress = runner.progress();
        let job = runner.job(move || Box::new(Slow(hosts.clone())));
        let runs_on = watch::Sender::new(RunsOn::Undecided);

        Server { name, job, work: JoinSet::new(), runs_on, published, progress }
    }

    fn view(&self) -> Arc<View> {
        self.0.access().reader.view()
    }

    /// Gives the lease to a server, which learns of it; the last holder does not.
    fn give_to(&self, server: &mut Server) {
        let lease = self.view().lease(Tenant::DEFAULT, &owner()).map(|Lease { term, .. }| *term);
        let take = TakeLease { holder: Some(server.name.into()), expected: lease, tenure: None };
        self.0.write_as(owner(), vec![Command::TakeLease(take)]);

        server.runs_on.send_replace(RunsOn::ThisNode);
        server.work.spawn(Arc::clone(&server.job).work());
    }

    fn instances(&self) -> usize {
        self.view().owned(Tenant::DEFAULT, &owner()).expect("all is held").instances
    }
}

/// Waits until a set was read and compared with the catalog.
async fn pass(server: &mut Server) {
    server.progress.mark_unchanged();
    server.progress.changed().await.expect("it runs");
}

#[tokio::test(start_paused = true)]
async fn the_instances_stay_while_another_server_takes_the_source_over() {
    let world = World(FakeCatalog::new(catalog::Acl::Off));
    let mut first = world.server("n1", 1..21);
    let mut second = world.server("n2", 1..21);
    world.give_to(&mut first);
    pass(&mut first).await;
    assert_eq!(world.instances(), 20);
    world.give_to(&mut second);
    let index = world.view().index();
    pass(&mut second).await;
    assert_eq!((world.instances(), world.view().index()), (20, index), "nothing was written");
}

#[tokio::test(start_paused = true)]
async fn the_loss_guard_holds_what_the_next_server_does_not_list() {
    let world = World(FakeCatalog::new(catalog::Acl::Off));
    let mut first = world.server("n1", 1..21);
    let mut second = world.server("n2", 1..3);
    world.give_to(&mut first);
    pass(&mut first).await;
    world.give_to(&mut second);
    pass(&mut second).await;
    assert_eq!((world.instances(), second.progress.borrow().held), (20, 18));
    sleep(3 * READ).await;
    assert_eq!(world.instances(), 2, "later reads have confirmed the loss");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_has_lost_the_lease_writes_nothing_and_stops() {
    let world = World(FakeCatalog::new(catalog::Acl::Off));
    let mut first = world.server("n1", 1..3);
    let mut second = world.server("n2", 1..6);
    world.give_to(&mut first);
    pass(&mut first).await;
    world.give_to(&mut second);
    pass(&mut second).await;
    sleep(10 * READ).await;
    assert_eq!(world.instances(), 5, "the first server still lists two");
    let diagnostics = first.progress.borrow().diagnostics.clone();
    assert_eq!(diagnostics[0].detail, "the source runs on n2 now");
    first.work.shutdown().await;
    first.published.wait_for(|published| published.set.is_none()).await.expect("it runs");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_stands_by_knows_the_source_once_its_instances_are_there() {
    let world = World(FakeCatalog::new(catalog::Acl::Off));
    let mut first = world.server("n1", 1..3);
    let second = world.server("n2", 1..3);
    let progress = second.progress.clone();
    let runs_on = second.runs_on.subscribe();
    let known = Runner::first_read(world.0.access(), owner(), progress, runs_on);
    let known = tokio::spawn(known);
    second.runs_on.send_replace(RunsOn::Other("n1".into()));
    sleep(LOOK * (LOOKS - 2)).await;
    assert!(!known.is_finished());
    world.give_to(&mut first);
    known.await.expect("no panic");
}
