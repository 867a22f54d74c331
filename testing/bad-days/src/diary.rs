//! Writes the chronicle while the day runs. All threads share one diary.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::cast::Service;
use crate::chronicle::{
    Answer, Chronicle, Instance, NEVER, Note, Observation, Observer, Span, Trouble, TroubleSpan,
};

/// The chronicle so far, and the day's clock.
pub struct Diary {
    began: Instant,
    chronicle: Mutex<Chronicle>,
}

/// A trouble that lasts until this value is dropped.
#[must_use]
pub struct Lasting<'d> {
    diary: &'d Diary,
    trouble: Trouble,
    from: Duration,
}

impl Diary {
    pub fn new() -> Diary {
        Diary { began: Instant::now(), chronicle: Mutex::default() }
    }

    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// The period from an earlier time until now.
    pub fn since(&self, from: Duration) -> Span {
        Span { from, to: self.now() }
    }

    pub fn chronicle(&self) -> MutexGuard<'_, Chronicle> {
        self.chronicle.lock().expect("no thread panics while it holds the chronicle")
    }

    /// Adds a line to the timeline.
    pub fn note(&self, text: impl Into<String>) {
        let note = Note { at: self.now(), text: text.into() };
        self.chronicle().notes.push(note);
    }

    /// Begins a trouble. Call this before causing the trouble, and drop the result after repairing it.
    pub fn begin(&self, trouble: Trouble) -> Lasting<'_> {
        self.note(format!("{trouble:?} begins"));
        Lasting { diary: self, trouble, from: self.now() }
    }

    /// Begins a trouble that is never repaired.
    pub fn begin_for_good(&self, trouble: Trouble) {
        self.note(format!("{trouble:?} begins, for good"));

        let span = Span { from: self.now(), to: NEVER };
        self.chronicle().troubles.push(TroubleSpan { trouble, span });
    }

    /// Records a trouble that the test has not caused, and that has lasted until now.
    pub fn record_past(&self, trouble: Trouble, length: Duration) {
        let span = Span::before(self.now(), length);
        self.chronicle().troubles.push(TroubleSpan { trouble, span });
    }

    /// Records an answer that has just arrived.
    pub fn observe(&self, observer: Observer, service: Service, asked: Duration, answer: Answer) {
        let observation = Observation { observer, service, span: self.since(asked), answer };
        self.chronicle().observations.push(observation);
    }

    /// Changes the truth about an instance. `change` gets the present time.
    pub fn amend(&self, endpoint: SocketAddr, change: impl FnOnce(&mut Instance, Duration)) {
        let now = self.now();
        let mut chronicle = self.chronicle();

        let instance = chronicle.instances.iter_mut().find(|known| known.endpoint == endpoint);
        change(instance.expect("an instance is recorded when it starts"), now);
    }
}

impl Drop for Lasting<'_> {
    fn drop(&mut self) {
        self.diary.note(format!("{:?} ends", self.trouble));

        let entry = TroubleSpan { trouble: self.trouble, span: self.diary.since(self.from) };
        self.diary.chronicle().troubles.push(entry);
    }
}
