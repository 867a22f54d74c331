//! A recording behind the interface through which rutter reads Marathon.

use crate::Trouble;
use fakes::marathon::recorded::{Recording, Streamed};
use http::StatusCode;
use mesos::marathon::StreamUpdate;
use mesos::marathon::api::{Api, Document};
use mesos::marathon::sse::Event;
use net::client::ClientError;
use rutter_core::{BoxFuture, Finding};
use sources::deadline::Deadline;
use sources::upstream::{self, UpstreamError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, sleep_until};

/// How long a response is under way, so that events overtake it.
const LATENCY: Duration = Duration::from_millis(30);

pub struct Marathon {
    recording: Arc<Recording>,
    trouble: Trouble,
    began: Instant,
}

impl Marathon {
    pub fn start(recording: Arc<Recording>, trouble: Trouble) -> Marathon {
        Marathon { recording, trouble, began: Instant::now() }
    }

    /// Waits for a time of the recording.
    pub async fn reach(&self, at: f64) {
        sleep_until(self.began + Duration::from_secs_f64(at)).await;
    }

    fn now(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }
}

impl Api for Marathon {
    fn get<'a>(
        &'a self,
        path: &'a str,
        _: &'a Deadline,
    ) -> BoxFuture<'a, Result<Document, UpstreamError>> {
        Box::pin(async move {
            let response = self.recording.get(path, self.now());
            sleep(LATENCY).await;

            let url = upstream::server("http://marathon.invalid").unwrap().into();
            match StatusCode::from_u16(response.status) {
                Ok(StatusCode::OK) => Ok(Document { url, body: response.body.to_string().into() }),
                Ok(status) => Err(UpstreamError::Status { url, status, body: String::new() }),
                Err(_) => Err(ClientError::Failed { url, why: "refused".to_owned() }.into()),
            }
        })
    }

    fn follow(&self, updates: Sender<StreamUpdate>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let stream = &self.recording.stream;
            let (past, future) =
                stream.split_at(stream.partition_point(|timed| timed.at < self.now()));

            let state = past.iter().rfind(|timed| !matches!(timed.what, Streamed::Event { .. }));
            for timed in state.into_iter().chain(future) {
                self.reach(timed.at).await;
                let update = match timed.what.clone() {
                    Streamed::Opened => StreamUpdate::Opened,
                    Streamed::Closed => {
                        StreamUpdate::Closed(Finding::failure("closed", String::new()))
                    }
                    Streamed::Event { .. } if self.trouble.drops_event(timed.at) => continue,
                    Streamed::Event { kind, data } => StreamUpdate::Event(Event { kind, data }),
                };
                updates.send(update).await.unwrap();
            }
            updates.closed().await;
        })
    }
}
