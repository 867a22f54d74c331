//! The encoding of the state of flap damping, which clients read as the notes of its check.
//!
//! `failures=4 first=MS began=MS up_since=MS end=MS index=N`, with milliseconds since 1970, and 0 for `up_since` while
//! the instance is down.

use model::damping::{Mark, Suppression};
use model::{Index, Timestamp};

pub(crate) fn notes(Mark { suppression, end: Timestamp(end), index }: &Mark) -> String {
    let Suppression { failures, first, began, up_since } = *suppression;
    let first = first.0;
    let began = began.0;
    let up = up_since.unwrap_or_default().0;
    format!("failures={failures} first={first} began={began} up_since={up} end={end} index={index}")
}

/// `None` for any other check.
pub(super) fn decode(id: &str, notes: &str) -> Option<Box<Mark>> {
    id.strip_prefix(crate::damping::PREFIX)?;
    let number = |name: &str| {
        let value = |word| str::strip_prefix(word, name)?.strip_prefix('=')?.parse().ok();
        notes.split(' ').find_map(value)
    };
    let time = |name| number(name).map(Timestamp);
    let suppression = Suppression {
        failures: u32::try_from(number("failures")?).ok()?,
        first: time("first")?,
        began: time("began")?,
        up_since: Some(time("up_since")?).filter(|since| since.0 > 0),
    };
    Some(Box::new(Mark { suppression, end: time("end")?, index: Index(number("index")?) }))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_stored_check_has_its_state_as_data() {
        let notes = "failures=4 first=1 began=2 up_since=0 end=9 index=7";
        let stored = |id: &str| crate::format::wire::Check {
            id: id.into(),
            notes: notes.into(),
            ..Default::default()
        };
        let mark = model::Check::try_from(stored("_flapping:a"))
            .ok()
            .unwrap()
            .damping
            .clone()
            .expect("a mark");
        assert_eq!(
            (mark.suppression.failures, mark.suppression.up_since, mark.end.0),
            (4, None, 9)
        );
        assert_eq!(super::notes(&mark), notes);
        assert_eq!(model::Check::try_from(stored("a")).ok().unwrap().damping, None);
    }
}
