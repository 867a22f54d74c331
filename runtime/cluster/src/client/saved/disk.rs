//! Runs the writes of the saved rows on blocking threads, one after the other.

use std::io;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Orders writes, also those whose caller was cancelled.
///
/// Cancelling a task does not stop its thread. So the last save of an agent that stops could overtake an earlier one, which
/// would then replace the newer rows, or rename their unfinished draft.
#[derive(Default)]
pub(super) struct Disk {
    /// The thread holds this lock, and not the caller.
    turn: Arc<Mutex<()>>,
}

impl Disk {
    /// Runs `work` when all earlier work has ended.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let turn = Arc::clone(&self.turn).lock_owned().await;

        let thread = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        thread.await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn a_cancelled_write_keeps_its_turn_until_it_ends() {
        let disk = Disk::default();
        let (begin, begun) = oneshot::channel();
        let (release, released) = mpsc::channel();
        let (end, ended) = mpsc::channel();

        let first = disk.run(move || {
            begin.send(()).unwrap();
            released.recv().unwrap();
            end.send(()).unwrap();
            Ok(())
        });
        tokio::select! {
            _ = first => panic!("the write was not released yet"),
            _ = begun => {}
        }
        assert!(disk.turn.try_lock().is_err(), "another write could begin");

        release.send(()).unwrap();
        let has_first_ended = disk.run(move || Ok(ended.try_recv().is_ok())).await.unwrap();
        assert!(has_first_ended);
    }
}
