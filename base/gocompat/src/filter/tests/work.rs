//! Tests that the work of a search is counted and limited, and that a search can be stopped.

use super::*;
use std::cell::Cell;

/// Stops a search after this many calls.
struct StopAfter(Cell<usize>);

impl Supervisor for StopAfter {
    fn goes_on(&self) -> bool {
        let left = self.0.get();
        self.0.set(left.saturating_sub(1));
        left > 0
    }
}

fn called(name: String) -> Toy {
    Toy { name, ..Toy::default() }
}

/// Much lower than the default, because tests are not optimised.
const FEW_STEPS: u64 = 1 << 22;

/// The steps for this many rows with the same name, and the last result.
fn steps(text: &str, name: &str, rows: usize) -> (u64, Result<bool, Halt>) {
    let filter = Filter::compile(text, &TOY).unwrap();
    let search = filter.search_within(Work::bounded(FEW_STEPS, &Unsupervised));
    let row = called(name.to_owned());
    let mut found = Ok(false);
    for _ in 0..rows {
        found = search.matches(&row);
        if found.is_err() {
            break;
        }
    }
    (search.steps(), found)
}

/// A sequence of two letters without repetition.
fn mixed(length: usize) -> String {
    let mut random = 1u64;
    let mut letter = || {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        if random.is_multiple_of(2) { 'a' } else { 'b' }
    };
    (0..length).map(|_| letter()).collect()
}

#[test]
fn once_its_states_exist_a_repetition_takes_little_more_than_reading_the_text() {
    let long = "x".repeat(3900);
    for pattern in [".{100}#", ".{300}#", "(.{10}){20}#", "x*x*x*x*#", "(x+x+)+y", "[^#]{200}#$"] {
        let text = format!("Name matches `{pattern}`");
        let (first, found) = steps(&text, &long, 1);
        assert_eq!(found, Ok(false), "{pattern}");
        let (ten, _) = steps(&text, &long, 11);
        let each = (ten - first) / 10;
        assert!(each < 2 * 3900, "{pattern}: {each} steps for a text after the first");
    }
}

#[test]
fn a_pattern_that_always_needs_new_states_is_stopped_at_the_limit() {
    let text = mixed(32 << 10);
    for pattern in ["a.{30}c", "(a|b)*a(a|b){25}c", "(a.{20}c|b.{28}d)"] {
        let (steps, found) = steps(&format!("Name matches `{pattern}`"), &text, usize::MAX);
        assert_eq!(found, Err(Halt::TooMuchWork), "{pattern}");
        assert!(steps < FEW_STEPS + FEW_STEPS / 64, "{pattern}: {steps}");
    }
}

#[test]
fn all_parts_of_an_expression_are_counted() {
    let long = "x".repeat(1 << 20);
    let part = "Name contains y";
    let (one, _) = steps(part, &long, 1);
    assert!(one >= 1 << 18, "{one}");
    for (text, times) in [
        (format!("{part} or {part}"), 2),
        (format!("not ({part} or ({part} or {part}))"), 3),
        (format!("Name != y and {part}"), 1),
        ("y in Name".to_owned(), 1),
    ] {
        let (all, _) = steps(&text, &long, 1);
        assert_eq!((all + one / 2) / one, times, "{text}: {all}, one part {one}");
    }
    let many: Arc<[String]> = (0..10_000).map(|n| n.to_string()).collect();
    let row = Toy { tags: many, ..Toy::default() };
    let filter = Filter::compile("z in Tags", &TOY).unwrap();
    let search = filter.search(&Unsupervised);
    assert_eq!(search.matches(&row), Ok(false));
    assert!(search.steps() >= 10_000, "{}", search.steps());
}

#[test]
fn the_supervisor_can_stop_a_search_even_within_a_text() {
    let row = called("x".repeat(4 << 20));
    for text in ["Name matches `y$`", "Name contains y or Name contains z"] {
        let filter = Filter::compile(text, &TOY).unwrap();
        let supervisor = StopAfter(Cell::new(2));
        let search = filter.search(&supervisor);
        let ended = (0..100).find_map(|_| search.matches(&row).err());
        assert_eq!(ended, Some(Halt::Ended), "{text}");
        let most = 4 << 20;
        assert!(search.steps() <= most, "{text}: {}", search.steps());
    }
}

#[test]
fn an_error_in_a_list_of_rows_is_returned() {
    let check =
        |n: usize| Inner { status: format!("{n}{}", "x".repeat(1 << 12)), tags: texts(&[]) };
    let row = Toy { checks: Checks((0..1000).map(check).collect()), ..Toy::default() };
    for text in
        ["Checks.Status matches y", "not Checks.Status matches y", "Checks.Status not matches x"]
    {
        let filter = Filter::compile(text, &TOY).unwrap();
        let supervisor = StopAfter(Cell::new(0));
        assert_eq!(filter.search(&supervisor).matches(&row), Err(Halt::Ended), "{text}");
    }
}
