//! The time of day from the wall clocks of several servers: their median. Pure.
//!
//! With an even number of clocks, one more time decides between the two in the middle:
//!
//! | if | that time is |
//! |---|---|
//! | this server has settled on a time before | its time of the log, which has followed no jump |
//! | another server has settled | that server's time of day |
//! | no server has settled | the earlier of the two, since it can still be put forward; the later if the log is well past the earlier |

/// A time, as the milliseconds by which it is ahead of this machine's monotonic clock. In this form, a sample stays
/// valid while time passes.
pub(super) type Offset = i64;

/// Two clocks count as agreeing if they differ by less than this.
pub(super) const TOLERANCE_MS: u64 = 2_000;

/// A clock that is this far behind the log is wrong.
const CLEARLY_BEHIND_MS: i64 = 60_000;

/// The times of another server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sample {
    pub wall: Offset,
    /// Its time of day, if it has settled on one.
    pub settled: Option<Offset>,
}

/// The times of this server.
#[derive(Debug, Clone, Copy)]
pub(super) struct Own {
    pub wall: Offset,
    pub log: Offset,
    pub is_settled: bool,
}

/// The limits within which the other clocks hold the median. Clamping this server's wall clock to them gives the
/// median, even if that clock jumps later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Agreement {
    pub earliest: Offset,
    pub latest: Offset,
    /// Whether these limits are sure to be right, provided that at most one clock is wrong.
    pub is_certain: bool,
}

/// Computes the limits for this server's time of day from the clocks of the other servers.
pub(super) fn agree(own: Own, others: &[Sample]) -> Agreement {
    let mut times: Vec<Offset> = others.iter().map(|other| other.wall).collect();
    let mut is_certain = true;

    // With this server's clock the number is even, so one more time must break the tie.
    if times.len() % 2 == 1 {
        let (early, late) = middle(times.iter().copied().chain([own.wall]).collect());
        let known = if own.is_settled {
            Some(own.log)
        } else {
            others.iter().find_map(|other| other.settled)
        };
        is_certain = known.is_some() || early.abs_diff(late) < TOLERANCE_MS;

        let is_passed = early < own.log.saturating_sub(CLEARLY_BEHIND_MS);
        times.push(known.unwrap_or(if is_passed { late } else { early }));
    }

    let (earliest, latest) = middle(times);
    Agreement { earliest, latest, is_certain }
}

/// The two middle values of an even number of times, the earlier first. An empty list gives the
/// widest possible range.
fn middle(mut times: Vec<Offset>) -> (Offset, Offset) {
    times.sort_unstable();
    let (early, late) = times.split_at(times.len() / 2);
    (*early.last().unwrap_or(&Offset::MIN), *late.first().unwrap_or(&Offset::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// Times are days; the right one is 10. An `s` follows a time of the log or a clock whose server has settled.
    #[track_caller]
    fn check(wall: i64, log: &str, others: &[&str], expected: (i64, bool)) {
        let day = |text: &str| text.trim_end_matches('s').parse::<i64>().unwrap() * DAY;
        let sample = |text: &&str| Sample {
            wall: day(text),
            settled: text.ends_with('s').then_some(10 * DAY),
        };
        let own = Own { wall: wall * DAY, log: day(log), is_settled: log.ends_with('s') };
        let agreed = agree(own, &others.iter().map(sample).collect::<Vec<_>>());
        assert_eq!(
            (own.wall.clamp(agreed.earliest, agreed.latest) / DAY, agreed.is_certain),
            expected
        );
    }

    #[test]
    fn one_wrong_clock_is_outvoted() {
        check(10, "9", &[], (10, true));
        check(10, "9", &["10"], (10, true));
        for (wrong, text) in [(40, "40"), (1, "1")] {
            check(wrong, "9", &["10", "10"], (10, true));
            check(10, "9", &[text, "10"], (10, true));
            check(wrong, "9", &["10", "10", "10"], (10, true));
            check(wrong, "9", &["10s"], (10, true));
            check(10, "9", &[&format!("{text}s")], (10, true));
            check(wrong, "10s", &["10"], (10, true));
            check(10, "10s", &[text], (10, true));
            check(wrong, "9", &["10"], (10, false));
            check(10, "9", &[text], (10, false));
        }
    }

    #[test]
    fn a_wrong_log_does_not_change_the_time_of_day() {
        check(10, "40s", &["10"], (10, true));
        check(10, "40", &["10", "10"], (10, true));
    }
}
