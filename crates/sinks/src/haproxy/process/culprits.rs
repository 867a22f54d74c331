//! Which apps make HAProxy reject a configuration.
//!
//! HAProxy often names the line, and so the app. Otherwise the apps are halved until one is found.

use model::Text;
use std::collections::{BTreeMap, BTreeSet};

/// The most validations for one configuration, each of which can take half a second.
const MAX_VALIDATIONS: usize = 100;

/// Why a configuration is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Fault {
    /// The apps that HAProxy's messages name, with these messages.
    pub apps: BTreeMap<Text, String>,
    /// All messages.
    pub text: String,
    /// All apps of the configuration.
    pub all: BTreeSet<Text>,
}

/// Whether a configuration is valid.
pub type Verdict = Result<(), Fault>;

/// Why no valid configuration was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// It is rejected without any new definition of an app.
    Shared(String),
    /// HAProxy could not be used, or too many apps are at fault.
    Other(String),
}

/// Finds apps without whose newest definitions the configuration is valid, with the reason for each.
///
/// `validate` gets the apps to leave out. The last call is the one that was valid.
pub fn find(
    validate: &mut dyn FnMut(&BTreeSet<Text>) -> Result<Verdict, String>,
) -> Result<BTreeMap<Text, String>, Failure> {
    let mut refused = BTreeMap::new();
    let mut validations = 0;
    let mut validate = |without: &BTreeSet<Text>| {
        validations += 1;
        if validations > MAX_VALIDATIONS {
            return Err(Failure::Other(format!(
                "more apps are at fault than {MAX_VALIDATIONS} validations can find"
            )));
        }
        validate(without).map_err(Failure::Other)
    };
    let mut is_first_search = true;
    loop {
        let without: BTreeSet<Text> = refused.keys().cloned().collect();
        let Err(mut fault) = validate(&without)? else { return Ok(refused) };
        let named = std::mem::take(&mut fault.apps).into_iter();
        let named: Vec<_> = named.filter(|(app, _)| !without.contains(app)).collect();
        if named.is_empty() {
            // Once an app was found by a search, the rest is known to be valid.
            if std::mem::take(&mut is_first_search)
                && let Err(shared) = validate(&(&without | &fault.all))?
            {
                return Err(Failure::Shared(shared.text));
            }
            let (app, reason) = search(&fault.all, &without, fault.text, &mut validate)?;
            refused.insert(app, reason);
        } else {
            refused.extend(named);
        }
    }
}

/// Finds one more app at fault. `reason` is why the configuration with all others is rejected.
fn search(
    all: &BTreeSet<Text>,
    without: &BTreeSet<Text>,
    mut reason: String,
    validate: &mut dyn FnMut(&BTreeSet<Text>) -> Result<Verdict, Failure>,
) -> Result<(Text, String), Failure> {
    let suspects: Vec<&Text> = all.difference(without).collect();
    // With the first `valid` of them the configuration is valid, with the first `invalid` it is not.
    let (mut valid, mut invalid) = (0, suspects.len());
    let mut with_first = |count: usize| {
        let rest = suspects[count..].iter().map(|app| (*app).clone());
        validate(&without.iter().cloned().chain(rest).collect())
    };
    while invalid - valid > 1 {
        let middle = valid.midpoint(invalid);
        match with_first(middle)? {
            Ok(()) => valid = middle,
            Err(fault) => {
                invalid = middle;
                reason = fault.text;
            }
        }
    }
    match suspects.get(valid) {
        Some(app) => Ok(((*app).clone(), reason)),
        // It was rejected a moment ago.
        None => Err(Failure::Other(format!("HAProxy's verdict changes: {reason}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Among so many apps these are at fault; those below 100 are named by HAProxy.
    #[track_caller]
    fn check(count: usize, bad: &[usize], most_validations: usize) {
        let name = |number: usize| Text::from(format!("/{number:04}"));
        let apps: BTreeSet<Text> = (0..count).map(name).collect();
        let bad: BTreeSet<Text> = bad.iter().copied().map(name).collect();
        let mut validations = 0;
        let mut last = None;
        let found = find(&mut |without| {
            validations += 1;
            let wrong: Vec<&Text> = bad.difference(without).collect();
            last = Some((without.clone(), wrong.is_empty()));
            let named = wrong.iter().filter(|app| ***app < name(100));
            let named = named.map(|app| ((**app).clone(), "named".to_owned())).collect();
            Ok(if wrong.is_empty() {
                Ok(())
            } else {
                Err(Fault { apps: named, text: "no".into(), all: apps.clone() })
            })
        });
        let found: BTreeSet<Text> = found.unwrap().into_keys().collect();
        assert_eq!(found, bad);
        assert_eq!(last, Some((bad, true)));
        assert!(validations <= most_validations, "{validations} validations");
    }

    #[test]
    fn the_apps_at_fault_are_found_with_few_validations() {
        check(0, &[], 1);
        check(5000, &[], 1);
        check(5000, &[7, 8, 99], 2);
        check(5000, &[4711], 16);
        check(5000, &[200, 4999], 2 * 13 + 4);
        check(1000, &[7, 500], 14);
        check(101, &[100], 10);
    }

    #[test]
    fn a_fault_outside_of_apps_is_told_apart() {
        let apps = BTreeSet::from([Text::from("/a"), Text::from("/b")]);
        let fault = Fault { text: "head".into(), all: apps, ..Fault::default() };
        assert_eq!(find(&mut |_| Ok(Err(fault.clone()))), Err(Failure::Shared("head".into())));
        let named = Fault { apps: [("/a".into(), "app".into())].into(), ..fault };
        assert_eq!(find(&mut |_| Ok(Err(named.clone()))), Err(Failure::Shared("head".into())));
        let missing = |_: &BTreeSet<Text>| Err("no program".to_owned());
        assert_eq!(find(&mut { missing }), Err(Failure::Other("no program".into())));
    }
}
