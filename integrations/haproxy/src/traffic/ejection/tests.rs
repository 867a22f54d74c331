//! Simulates a lane with round-robin balancing, and reads it ten times a second.

use super::*;
use fastrand::Rng;

const READING: Duration = Duration::from_millis(100);
const READINGS_IN_A_MINUTE: u64 = 600;

#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Success,
    Failure,
    /// It fails at a server that a cookie has chosen, of which the judge learns nothing.
    Steered,
    Hang,
}

struct Lane {
    judge: Judge,
    members: Vec<Member>,
    now: Instant,
    requests: u64,
    /// The position of the server that was picked last.
    turn: usize,
    /// The requests that have failed or hang.
    lost: u64,
    /// How often a server has become ejected.
    reports: usize,
    most_avoided: usize,
}

fn idle(position: usize) -> Member {
    Member {
        address: ([10, 0, 0, position as u8], 80).into(),
        picks: 0,
        successes: 0,
        failures: 0,
        response_time: Duration::from_millis(20),
        unanswered: 0,
        silent_for: Duration::ZERO,
    }
}

impl Lane {
    fn new(size: usize) -> Lane {
        let members = (0..size).map(idle).collect();

        Lane {
            judge: Judge::default(),
            members,
            now: Instant::now(),
            requests: 0,
            turn: 0,
            lost: 0,
            reports: 0,
            most_avoided: 0,
        }
    }

    /// Sends 100 requests a second. `outcome` gets the position of the server and the number of the request.
    fn run(&mut self, readings: u64, mut outcome: impl FnMut(usize, u64) -> Outcome) {
        for _ in 0..readings {
            let avoided = self.judge.avoided();
            self.most_avoided = self.most_avoided.max(avoided.len());

            for _ in 0..10 {
                let size = self.members.len();
                let mut next = (1..=size).map(|step| (self.turn + step) % size);
                self.turn = next.find(|it| !avoided.contains(&self.members[*it].address)).unwrap();

                self.requests += 1;
                self.send(outcome(self.turn, self.requests));
            }
            self.read();
        }
    }

    fn send(&mut self, outcome: Outcome) {
        let member = &mut self.members[self.turn];

        match outcome {
            Outcome::Success => member.successes += 1,
            Outcome::Failure => member.failures += 1,
            Outcome::Hang => {}
            Outcome::Steered => return,
        }
        member.picks += 1;
        if outcome != Outcome::Success {
            self.lost += 1;
        }
    }

    fn read(&mut self) {
        self.now += READING;
        for member in &mut self.members {
            if member.successes + member.failures > 0 {
                member.unanswered = 0;
                member.silent_for = Duration::ZERO;
            } else if member.unanswered + member.picks > 0 {
                member.unanswered += member.picks;
                member.silent_for += READING;
            }
        }

        let before = self.ejected().len();
        self.judge.observe(&self.members, self.now);
        self.reports += self.ejected().len().saturating_sub(before);

        for member in &mut self.members {
            *member = Member { picks: 0, successes: 0, failures: 0, ..*member };
        }
    }

    fn ejected(&self) -> Vec<usize> {
        (0..self.members.len())
            .filter(|it| self.judge.ejection(self.members[*it].address).is_some())
            .collect()
    }
}

fn fails_if(condition: bool) -> Outcome {
    if condition { Outcome::Failure } else { Outcome::Success }
}

#[test]
fn a_server_that_fails_everything_costs_few_requests_and_returns_once_it_is_repaired() {
    for size in [2, 3, 10, 50] {
        let mut lane = Lane::new(size);
        lane.run(100, |_, _| Outcome::Success);

        lane.run(90, |server, _| fails_if(server == 1));
        assert!(lane.lost <= 10, "{} of {size}", lane.lost);

        lane.run(5 * READINGS_IN_A_MINUTE, |server, _| fails_if(server == 1));
        assert_eq!(lane.ejected(), [1]);
        assert!(lane.lost <= 60, "{} of 30,000 at {size}", lane.lost);

        lane.run(2 * READINGS_IN_A_MINUTE, |_, _| Outcome::Success);
        assert!(lane.judge.is_calm());
    }
}

#[test]
fn a_server_that_hangs_is_ejected_and_its_trials_hold_few_requests() {
    let hangs = |server, _| if server == 0 { Outcome::Hang } else { Outcome::Success };
    let mut lane = Lane::new(2);

    lane.run(80, hangs);
    assert_eq!(lane.judge.ejection(lane.members[0].address), Some(Ejection::Hanging));

    lane.lost = 0;
    lane.run(5 * READINGS_IN_A_MINUTE, hangs);
    assert!(lane.lost <= 40, "{}", lane.lost);

    lane.run(2 * READINGS_IN_A_MINUTE, |_, _| Outcome::Success);
    assert!(lane.judge.is_calm());
}

#[test]
fn at_most_half_are_avoided_and_never_the_last() {
    for (size, broken, expected) in [(1, 1, 0), (2, 2, 0), (3, 2, 1), (4, 2, 2), (5, 4, 2)] {
        let mut lane = Lane::new(size);
        lane.run(2 * READINGS_IN_A_MINUTE, |server, _| fails_if(server < broken));

        assert_eq!(lane.most_avoided, expected, "{broken} of {size}");
    }

    let mut lane = Lane::new(2);
    lane.run(20, |server, _| fails_if(server == 0));
    lane.members.truncate(1);
    lane.read();
    assert!(lane.judge.is_calm());
}

#[test]
fn what_visitors_cause_ejects_nobody() {
    for size in [2, 3, 4] {
        // Each of these requests reaches the same server for as long as all are in use.
        for bad in [Outcome::Failure, Outcome::Hang, Outcome::Steered] {
            let mut lane = Lane::new(size);
            lane.run(10 * READINGS_IN_A_MINUTE, |_, number| {
                if number % size as u64 == 0 { bad } else { Outcome::Success }
            });

            assert_eq!(lane.reports, 0, "{size}");
        }
    }
}

#[test]
fn a_visitor_who_has_gone_leaves_no_evidence_behind() {
    let mut lane = Lane::new(3);
    lane.run(250, |_, number| fails_if(number % 3 == 0));

    lane.now += Duration::from_secs(45);
    lane.run(READINGS_IN_A_MINUTE, |_, _| Outcome::Success);
    assert_eq!(lane.reports, 0);
}

#[test]
fn a_fault_is_found_beside_errors_that_all_share() {
    let mut random = Rng::with_seed(1);

    for (own_rate, shared_rate) in [(1.0, 0.1), (0.5, 0.02), (0.3, 0.0), (1.0, 0.5)] {
        let mut lane = Lane::new(3);
        lane.run(READINGS_IN_A_MINUTE, |server, _| {
            fails_if(random.f64() < if server == 2 { own_rate } else { shared_rate })
        });

        assert!(
            lane.reports > 0 && lane.ejected().iter().all(|it| *it == 2),
            "{own_rate} beside {shared_rate}"
        );
    }
}

/// Decision 0106 quotes these rates.
#[test]
fn sound_servers_with_ordinary_noise_are_not_ejected() {
    let mut random = Rng::with_seed(2);

    for rate in [0.001, 0.01, 0.05] {
        for size in [2, 5] {
            let mut lane = Lane::new(size);
            lane.run(60 * READINGS_IN_A_MINUTE, |_, _| fails_if(random.f64() < rate));

            assert_eq!(lane.most_avoided, 0, "{size} servers that fail {rate}");
        }
    }
}
