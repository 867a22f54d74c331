//! Which apps make a configuration fail. Pure (decision 0040).
//!
//! An app is blamed only if the configuration works without it and fails with it. HAProxy's messages only say where to
//! look first. An app that HAProxy serves with the same definition is never left out, and neither is an app that only
//! fails with new templates.

use crate::configuration::Configuration;
use marathon_lb::templates::faults::TemplateFault;
use model::Text;
use std::collections::{BTreeMap, BTreeSet};

/// How often the apps that HAProxy names are left out before all are searched. Some errors hide the later ones.
const MAX_HINTS: usize = 3;

/// How often apps are refused for one configuration. Each brings back an older definition, or gives a port to another app.
const MAX_ROUNDS: usize = 32;

/// The ids of apps.
pub type Apps = BTreeSet<Text>;

/// What a configuration is made of.
pub trait Subject: Send {
    /// The newest configuration. The other methods refer to it until this is called again.
    fn newest(&mut self) -> Configuration;

    /// The same without these apps.
    fn without(&self, apps: &Apps) -> Configuration;

    /// Takes the definition of an app out of the next ones.
    fn refuse(&mut self, app: &Text, reason: &str);

    /// Whether the only reason for the deploy is that HAProxy did not respond.
    fn only_revives(&self) -> bool {
        false
    }

    /// Whether HAProxy has run with this definition. Of two apps that exclude each other, such a one stays.
    fn is_established(&self, _app: &Text) -> bool {
        false
    }

    /// The mistake in the templates, if the configuration that lacks the apps `without` fails with them and works with those
    /// of the baseline. `suspect` is the app whose fault it would otherwise be.
    fn template_at_fault(
        &self,
        _baseline: Baseline,
        _suspect: Option<&Text>,
        _without: &Apps,
        _attempt: &mut Attempt<'_>,
    ) -> Option<TemplateFault> {
        None
    }

    /// The labels of an app without which a configuration `works` that lacks the apps `without`.
    fn labels_at_fault(
        &self,
        _app: &Text,
        _without: &Apps,
        _works: &mut dyn FnMut(Configuration) -> bool,
    ) -> Vec<String> {
        Vec::new()
    }
}

/// Why a configuration fails.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Fault {
    /// The apps that HAProxy's messages name, with these messages.
    pub apps: BTreeMap<Text, String>,
    /// All messages.
    pub text: String,
    /// The lines that the messages name. They can have passwords.
    pub lines: String,
}

/// Whether a configuration works.
pub type Verdict = Result<(), Fault>;

/// Tries a configuration. The error is that HAProxy could not be used.
pub type Attempt<'a> = dyn FnMut(Configuration) -> Result<Verdict, String> + 'a;

/// The templates with which those in use are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Baseline {
    /// Finds a mistake in new templates.
    LastGood,
    /// Finds a line that used to work, or that no app has needed so far.
    BuiltIn,
}

/// Whether a HAProxy runs, whose sites a new configuration must not take away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sites {
    Served,
    /// Then a configuration without some apps is better than none.
    Down,
}

/// Why no configuration was found that works.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IsolationFailure {
    /// It fails without any app.
    Shared(String),
    /// It works with other templates.
    Template(TemplateFault),
    /// It fails with this app, which HAProxy serves with the same definition.
    Established { app: Text, reason: String },
    /// HAProxy could not be used.
    Other(String),
}

/// Refuses apps until the newest configuration works, which is then the last one that was tried.
pub fn isolate(
    subject: &mut dyn Subject,
    sites: Sites,
    attempt: &mut Attempt<'_>,
) -> Result<(), IsolationFailure> {
    for _ in 0..MAX_ROUNDS {
        let newest = subject.newest();
        let all: Apps = newest.backends().map(|backend| backend.app.clone()).collect();
        let Err(fault) = attempt(newest).map_err(IsolationFailure::Other)? else { return Ok(()) };

        // A bad template mostly fails all apps, and the search would take an attempt for each.
        for suspect in [None].into_iter().chain(fault.apps.keys().next().map(Some)) {
            let others = all.iter().filter(|app| Some(*app) != suspect).cloned().collect();
            acquit(subject, suspect, &others, attempt)?;
        }

        let found = search(subject, &all, fault, attempt)?;
        let culprits = Apps::from_iter(found.keys().cloned());
        for app in &culprits {
            acquit(subject, Some(app), &except(&culprits, app), attempt)?;
        }

        // An established app may only lack a changed one, which is back with its last good definition in the next round.
        let has_changed_app = !culprits.iter().all(|app| subject.is_established(app));
        for (app, cause) in found {
            let is_established = subject.is_established(&app);
            if is_established && has_changed_app {
                continue;
            }

            let must_stay = is_established && sites == Sites::Served;
            let others = except(&culprits, &app);
            let reason =
                match subject.template_at_fault(Baseline::BuiltIn, Some(&app), &others, attempt) {
                    Some(fault) if must_stay => return Err(IsolationFailure::Template(fault)),
                    Some(fault) => fault.to_string(),
                    None => reason(subject, &app, &cause, [&all, &culprits], attempt),
                };

            if must_stay {
                return Err(IsolationFailure::Established { app, reason });
            }
            subject.refuse(&app, &reason);
        }
    }
    Err(IsolationFailure::Other(format!(
        "other apps are at fault after each of {MAX_ROUNDS} searches"
    )))
}

/// The template that makes a configuration fail without any app, although it has worked before. That happens when a new
/// version of HAProxy drops a directive.
pub fn outdated_template(
    subject: &dyn Subject,
    attempt: &mut Attempt<'_>,
) -> Option<TemplateFault> {
    let all = subject.without(&Apps::new()).backends().map(|backend| backend.app.clone()).collect();

    subject.template_at_fault(Baseline::BuiltIn, None, &all, attempt)
}

/// Ends the isolation if new templates are at fault, and not the suspect.
fn acquit(
    subject: &dyn Subject,
    suspect: Option<&Text>,
    without: &Apps,
    attempt: &mut Attempt<'_>,
) -> Result<(), IsolationFailure> {
    match subject.template_at_fault(Baseline::LastGood, suspect, without, attempt) {
        Some(fault) => Err(IsolationFailure::Template(fault)),
        None => Ok(()),
    }
}

/// The apps that make the newest configuration fail, each with HAProxy's message.
fn search(
    subject: &dyn Subject,
    all: &Apps,
    fault: Fault,
    attempt: &mut Attempt<'_>,
) -> Result<BTreeMap<Text, String>, IsolationFailure> {
    let (old, new): (Vec<_>, Vec<_>) =
        all.iter().cloned().partition(|app| subject.is_established(app));

    let mut search = Search {
        established: old.len(),
        order: [old, new].concat(),
        known: [(Apps::new(), Err(fault))].into(),
        attempt: &mut |without| attempt(subject.without(without)),
    };
    search.run()
}

/// Why an app is refused, with the label at fault if one is found. The label is sought without each of the sets of
/// `others` in turn: an app is tried much faster by itself, but may fail only beside another.
fn reason(
    subject: &dyn Subject,
    app: &Text,
    cause: &str,
    others: [&Apps; 2],
    attempt: &mut Attempt<'_>,
) -> String {
    let mut works = |configuration| attempt(configuration) == Ok(Ok(()));

    for without in others.map(|others| except(others, app)) {
        if works(subject.without(&without)) {
            continue;
        }

        let labels = subject.labels_at_fault(app, &without, &mut works);
        if !labels.is_empty() {
            return format!("HAProxy refuses it: label {}: {cause}", labels.join(" or "));
        }
    }
    format!("HAProxy refuses it: {cause}")
}

fn except(apps: &Apps, app: &Text) -> Apps {
    apps - &Apps::from([app.clone()])
}

/// The search in one configuration that fails.
struct Search<'a> {
    /// All apps, the established ones first.
    order: Vec<Text>,
    established: usize,
    /// The verdicts that may be needed again, by the apps that were left out.
    known: BTreeMap<Apps, Verdict>,
    attempt: &'a mut dyn FnMut(&Apps) -> Result<Verdict, String>,
}

impl Search<'_> {
    /// The apps without which it works and with any of which it fails, each with the cause.
    fn run(&mut self) -> Result<BTreeMap<Text, String>, IsolationFailure> {
        let mut out = self.named()?;
        let mut valid = 0;
        while let Err(fault) = self.verdict(&out)? {
            valid = self.next_failing(&out, valid, &fault)?;
            out.insert(self.order[valid - 1].clone());
        }
        // An app may have failed only because one that it refers to was missing.
        loop {
            let count = out.len();
            let mut causes = BTreeMap::new();
            for app in out.clone() {
                out.remove(&app);
                if let Err(Fault { mut apps, text, .. }) = self.verdict(&out)? {
                    causes.insert(app.clone(), apps.remove(&app).unwrap_or(text));
                    out.insert(app);
                }
            }
            if out.len() == count {
                return Ok(causes);
            }
        }
    }

    fn verdict(&mut self, without: &Apps) -> Result<Verdict, IsolationFailure> {
        if !self.known.contains_key(without) {
            self.known
                .insert(without.clone(), (self.attempt)(without).map_err(IsolationFailure::Other)?);
        }
        Ok(self.known[without].clone())
    }

    /// The apps that HAProxy names, if it works without them; otherwise none. Established ones count only if all are.
    fn named(&mut self) -> Result<Apps, IsolationFailure> {
        let first = if self.established < self.order.len() { self.established } else { 0 };
        let mut out = Apps::new();
        for _ in 0..=MAX_HINTS {
            let Err(fault) = self.verdict(&out)? else { return Ok(out) };
            out.extend(fault.apps.into_keys().filter(|app| self.order[first..].contains(app)));
        }
        Ok(Apps::new())
    }

    /// The number of first apps with which it fails, while it works with one less. It works with `valid`, unless that is 0.
    fn next_failing(
        &mut self,
        out: &Apps,
        mut valid: usize,
        fault: &Fault,
    ) -> Result<usize, IsolationFailure> {
        let named = self.order.iter().position(|app| fault.apps.contains_key(app));
        let mut hints = [self.established].into_iter().chain(named).chain(named.map(|at| at + 1));
        let mut invalid = self.order.len();
        let mut with_first = |count: usize| {
            (self.attempt)(&out.iter().chain(&self.order[count..]).cloned().collect())
                .map_err(IsolationFailure::Other)
        };
        while invalid - valid > 1 {
            let middle =
                hints.find(|it| valid < *it && *it < invalid).unwrap_or(valid.midpoint(invalid));
            if with_first(middle)?.is_ok() { valid = middle } else { invalid = middle }
        }
        if valid == 0 {
            with_first(0)?.map_err(|shared| IsolationFailure::Shared(shared.text))?;
        }
        if valid == invalid {
            return Err(IsolationFailure::Other(format!(
                "HAProxy's verdict changes: {}",
                fault.text
            )));
        }
        Ok(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn name(number: usize) -> Text {
        format!("{number:04}").into()
    }

    /// The apps that are blamed, and the number of attempts. `judge` gets the apps of a configuration, and fails with those
    /// that it names.
    fn blamed(
        established: usize,
        count: usize,
        judge: impl Fn(&[usize]) -> Option<Vec<usize>>,
    ) -> Result<(Vec<usize>, usize), IsolationFailure> {
        let mut attempts = 0;
        let attempt = &mut |without: &Apps| {
            attempts += 1;
            let named =
                judge(&Vec::from_iter((0..count).filter(|it| !without.contains(&name(*it)))));
            let fault = |named: Vec<usize>| Fault {
                apps: named.into_iter().map(|it| (name(it), "named".into())).collect(),
                text: "no".into(),
                ..Fault::default()
            };
            Ok(named.map(fault).map_or(Ok(()), Err))
        };
        let found = Search {
            order: (0..count).map(name).collect(),
            established,
            known: BTreeMap::new(),
            attempt,
        }
        .run()?;
        Ok((found.keys().map(|it| it.parse().unwrap()).collect(), attempts))
    }

    #[test]
    fn one_app_among_1000_is_found_with_a_logarithmic_number_of_attempts() {
        for bad in [0, 1, 499, 500, 777, 999] {
            let check = |named: fn(usize, &[usize]) -> Vec<usize>, most| {
                let (found, attempts) =
                    blamed(0, 1000, |apps| apps.contains(&bad).then(|| named(bad, apps))).unwrap();
                assert!(found == [bad] && attempts <= most, "{bad}: {found:?} after {attempts}");
            };
            check(|bad, _| vec![bad], 2);
            check(|_, _| Vec::new(), 13);
            check(|_, apps| vec![apps[apps.len() - 1]], 17);
        }
    }

    #[test]
    fn of_two_apps_that_exclude_each_other_the_established_one_stays() {
        let judge = |apps: &[usize]| (apps.contains(&2) && apps.contains(&8)).then(|| vec![2]);
        assert_eq!(blamed(5, 10, judge).unwrap().0, [8]);
    }

    #[test]
    fn a_fault_outside_of_apps_blames_none() {
        for count in [0, 1, 9] {
            assert_eq!(
                blamed(0, count, |apps| Some(apps.to_vec())),
                Err(IsolationFailure::Shared("no".into()))
            );
        }
    }

    proptest! {
        #[test]
        fn exactly_the_bad_apps_are_blamed_whoever_is_named(
            bad in prop::collection::btree_set(0..30usize, 0..20),
            named in prop::collection::vec(0..30usize, 0..5),
            (user, used, established) in (0..30usize, 0..30usize, 0..=30usize),
        ) {
            let lacks = |apps: &[usize]| apps.contains(&user) && !apps.contains(&used);
            let judge = |apps: &[usize]| (lacks(apps) || apps.iter().any(|it| bad.contains(it))).then(|| named.clone());
            let expected = (0..30).filter(|it| bad.contains(it) || *it == user && bad.contains(&used));
            prop_assert_eq!(blamed(established, 30, judge).unwrap().0, Vec::from_iter(expected));
        }
    }
}
