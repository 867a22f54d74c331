//! Hours of churn in virtual time: memory and disk must stay flat while all names keep changing.
//!
//! No server is restarted, because that would hide a leak; the leader is cut off twice an hour instead. Memory is what
//! this thread has allocated: all three servers, with their simulated disks. Snapshots make both rise and fall, so the peak
//! of the last quarter of the run is compared with that of the second.
//!
//! `RUTTER_CHURN_HOURS=n` runs it at full size, and `RUTTER_CHURN_SEED=s` with another seed.

mod load;

use super::server::{Server, Setup, start};
use catalog::{Command, HistoryLimits};
use consensus::sim::{Fleet, Random, SERVERS, SimDisk, Violations, now, number, run, sleep};
use consensus::{Limits, Timing};
use load::Load;
use std::time::Duration;
use testkit::alloc;

const MINUTE: Duration = Duration::from_secs(60);

/// The size of a run.
#[derive(Clone, Copy)]
struct Size {
    minutes: u64,
    writes_a_minute: u32,
    nodes: usize,
    history: HistoryLimits,
    snapshot_log_bytes: u64,
    /// By how much the times of heartbeats and elections are multiplied.
    multiplier: u32,
    /// By how many percent a peak may exceed the earlier one. The size of a small catalog varies more.
    tolerance: u64,
}

/// The highest values in a period.
#[derive(Debug, Clone, Copy, Default)]
struct Peaks {
    /// Of all servers together, with their disks.
    memory: u64,
    /// Of one server.
    disk: u64,
    /// Of all tables.
    rows: u64,
}

impl Peaks {
    /// The present values.
    fn of(fleet: &Fleet<Server>) -> Peaks {
        let disk = (0..SERVERS).map(|nth| fleet.disk(nth)).map(SimDisk::used).max().unwrap();
        let view = server(fleet, 0).access.reader.view();
        let rows = view.counts().map(|(_, count)| count as u64).sum();
        Peaks { memory: alloc::live() as u64, disk, rows }
    }

    /// Without what was there at the start: mostly the file that reserves space on each disk.
    fn above(self, empty: Peaks) -> Peaks {
        Peaks { memory: self.memory - empty.memory, disk: self.disk - empty.disk, ..self }
    }

    fn max(self, other: Peaks) -> Peaks {
        Peaks {
            memory: self.memory.max(other.memory),
            disk: self.disk.max(other.disk),
            rows: self.rows.max(other.rows),
        }
    }
}

fn server(fleet: &Fleet<Server>, nth: usize) -> Server {
    fleet.running.lock().unwrap()[nth].clone().expect("no server ends")
}

/// Returns the peaks of each quarter of the run.
async fn churn(size: Size, mut random: Random, violations: Violations) -> [Peaks; 4] {
    let setup = move || Setup {
        limits: Limits { snapshot_log_bytes: size.snapshot_log_bytes, ..Limits::default() },
        timing: Timing::multiplied(size.multiplier),
        invariants: None,
    };
    let starts = Box::new(move |machine| Box::pin(start(machine, setup())) as _);
    let mut fleet: Fleet<Server> = Fleet::new(random.split(), violations, starts);
    fleet.start_all().await;
    fleet.join().await;
    fleet.settle().await;
    let empty = Peaks::of(&fleet);
    let mut load = Load::new(random.split(), size.nodes);
    load.write(&server(&fleet, 0), vec![Command::SetHistoryLimits(size.history)]).await;
    let began = now();
    let mut quarters = [Peaks::default(); 4];
    for minute in 0..size.minutes {
        fleet.heal();
        let cut = if minute % 30 == 29 { fleet.leading() } else { None };
        if let Some(leader) = cut {
            fleet.cut(leader, true, true);
        }
        let reached: Vec<usize> = (0..SERVERS).filter(|nth| Some(*nth) != cut).collect();
        let quarter = &mut quarters[(minute * 4 / size.minutes) as usize];
        for write in 1..=size.writes_a_minute {
            let at = server(&fleet, reached[random.below(reached.len() as u64) as usize]);
            load.step(&at).await;
            if write % 10 == 0 {
                load.do_duties(&server(&fleet, reached[0])).await;
            }
            let due = began + MINUTE * minute as u32 + MINUTE * write / size.writes_a_minute;
            sleep(due.saturating_sub(now())).await;
        }
        *quarter = quarter.max(Peaks::of(&fleet));
    }
    fleet.settle().await;
    let digests = [0, 1, 2].map(|nth| server(&fleet, nth).access.reader.view().digest());
    assert_eq!(digests, [digests[0]; 3]);
    let counts = load.counts;
    let terms = fleet.events().terms;
    let snapshots = server(&fleet, 0).snapshots();
    println!("{} minutes: {counts:?}, {terms} leaders, {snapshots} snapshots", size.minutes);
    let planned = size.minutes * u64::from(size.writes_a_minute);
    assert!(counts.written > planned * 9 / 10 && counts.withheld > 0, "too little happened");
    assert!(terms > size.minutes / 30 && snapshots >= 8, "too little happened");
    quarters.map(|peaks| peaks.above(empty))
}

#[test]
#[ignore = "full tier: slow"]
fn memory_and_disk_stay_flat_under_churn() {
    let size = match number("RUTTER_CHURN_HOURS") {
        Some(hours) => Size {
            minutes: hours * 60,
            writes_a_minute: 60,
            nodes: 100,
            history: HistoryLimits::default(),
            snapshot_log_bytes: 1 << 20,
            multiplier: 5,
            tolerance: 5,
        },
        // Tombstones are kept for 15 minutes, so it is not shorter. All else is smaller.
        None => Size {
            minutes: 120,
            writes_a_minute: 20,
            nodes: 8,
            history: HistoryLimits { entries: 300, ..HistoryLimits::default() },
            snapshot_log_bytes: 10_000,
            multiplier: 10,
            tolerance: 15,
        },
    };
    let mut random = Random(number("RUTTER_CHURN_SEED").unwrap_or(0));
    let violations = Violations::default();
    let world = churn(size, random.split(), violations.clone());
    let quarters = run(&mut random, MINUTE * 2 * size.minutes as u32, world).expect("it ends");
    assert_eq!(violations.first(), None);
    println!("peaks of each quarter, in bytes: {quarters:#?}");
    let [_, early, _, late] = quarters;
    for (what, early, late) in
        [("memory", early.memory, late.memory), ("disk", early.disk, late.disk)]
    {
        assert!(late * 100 <= early * (100 + size.tolerance), "{what} grew from {early} to {late}");
    }
}

#[global_allocator]
static ALLOCATOR: alloc::Counting = alloc::Counting;
