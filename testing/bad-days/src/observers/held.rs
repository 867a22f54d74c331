//! What a client holds that is told of changes. An update that never arrives shows only here.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use super::PAUSE;
use crate::background::{for_the_day, repeat, spawn};
use crate::cast::Service;
use crate::chronicle::{Answer, Observer};
use crate::diary::Diary;

/// The last answer for each service. It is recorded when it arrives, and again as often as other clients ask.
pub(super) struct Held {
    pub observer: Observer,
    pub services: Vec<Service>,
    answers: Mutex<BTreeMap<Service, Answer>>,
    diary: &'static Diary,
}

impl Held {
    pub(super) fn start(
        observer: Observer,
        services: &[Service],
        diary: &'static Diary,
    ) -> &'static Held {
        let services = services.to_vec();
        let held = for_the_day(Held { observer, services, answers: Mutex::default(), diary });

        spawn("observer", move || {
            repeat(PAUSE, || {
                held.record_again();
                Ok(())
            })
        });
        held
    }

    fn answers(&self) -> MutexGuard<'_, BTreeMap<Service, Answer>> {
        self.answers.lock().expect("no thread panics while it holds the answers")
    }

    pub(super) fn replace(&self, service: Service, answer: Answer) {
        // Under the lock, so that the former answer cannot be recorded after this one.
        let mut answers = self.answers();
        self.diary.observe(self.observer, service, self.diary.now(), answer.clone());
        answers.insert(service, answer);
    }

    fn record_again(&self) {
        for (service, answer) in self.answers().iter() {
            self.diary.observe(self.observer, *service, self.diary.now(), answer.clone());
        }
    }
}
