//! Decides when a vacant route leaves the configuration: never by a reload of its own, but with the first reload after
//! its app has been away for long.

use crate::process::culprits::Apps;
use model::Text;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long an app's return is expected. It is far longer than the back-off of any program that restarts another.
const EXPECTED: Duration = Duration::from_secs(3600);

/// Since when each app has had a vacant route.
#[derive(Default)]
pub struct Vacancies(BTreeMap<Text, Instant>);

impl Vacancies {
    /// Notes the apps that have a vacant route now.
    pub fn update(&mut self, vacant: &Apps, now: Instant) {
        self.0.retain(|app, _| vacant.contains(app));

        for app in vacant {
            self.0.entry(app.clone()).or_insert(now);
        }
    }

    /// The apps that the next reload leaves out. If that reload fails, for example because a template refers to such an
    /// app, the following attempts keep them.
    pub fn take_expired(&mut self, now: Instant) -> Apps {
        let expired = self.0.extract_if(.., |_, since| *since + EXPECTED <= now);

        expired.map(|(app, _)| app).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_uninterrupted_vacancy_expires_and_only_once() {
        let start = Instant::now();
        let both = Apps::from(["flaky".into(), "gone".into()]);
        let gone = Apps::from(["gone".into()]);
        let mut vacancies = Vacancies::default();

        vacancies.update(&both, start);
        vacancies.update(&gone, start + EXPECTED / 2);
        vacancies.update(&both, start + EXPECTED / 2);
        assert_eq!(vacancies.take_expired(start + EXPECTED / 2), Apps::new());
        assert_eq!(vacancies.take_expired(start + EXPECTED), gone);

        vacancies.update(&both, start + EXPECTED);
        assert_eq!(vacancies.take_expired(start + EXPECTED), Apps::new());
    }
}
