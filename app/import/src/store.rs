//! Loads the import's record, which says what has been copied, from rutter and saves changes to it. Several commands
//! may do so at the same time, so each write names the revision that it is based on.

use super::record::{Phase, Record, Update};
use super::row::Part;
use super::system::{Error, System};
use api::{ImportRecord, ImportUpdate};
use client::Query;
use http::{Method, StatusCode};
use serde_json::json;

const READ: &str = "/v1/rutter/import";
const WRITE: &str = "/v1/rutter/import/record";

/// The size at which a request takes no further page.
const BATCH_BYTES: usize = 256 << 10;

/// How often a save begins again because another command has saved.
const ATTEMPTS: usize = 20;

/// A copy of the record.
#[derive(Default)]
pub struct Store {
    /// The record, as of the last load or save.
    pub record: Record,
    /// Its revision; `None` if the copy may differ from rutter's.
    revision: Option<String>,
}

impl Store {
    /// Brings the copy up to date.
    pub async fn load(&mut self, rutter: &System) -> Result<(), Error> {
        let known = self.revision.as_deref().filter(|revision| !revision.is_empty());
        let query = Query::new().with_some("known", known);
        let response = rutter.send(Method::GET, READ, query, Vec::new()).await?;

        let Ok(ImportRecord { revision, pages }) = response.parse() else {
            return Err(Error::Rejected(match response.status {
                StatusCode::FORBIDDEN => format!(
                    "{}: {}; pass a management token of rutter with -token",
                    rutter.title(),
                    rutter.diagnostic(&response)
                ),
                StatusCode::NOT_FOUND | StatusCode::OK => format!(
                    "there is no {} that can import; -http-addr or CONSUL_HTTP_ADDR must be the address of \
                     rutter, not of Consul",
                    rutter.title()
                ),
                _ => format!("{}: {}", rutter.title(), rutter.diagnostic(&response)),
            }));
        };

        if let Some(pages) = &pages {
            self.record = Record::parse(pages).map_err(|page| {
                Error::Rejected(format!(
                    "page {page} of the import's record is damaged or of a newer version; -forget removes the record"
                ))
            })?;
        }
        self.revision = Some(revision);
        Ok(())
    }

    /// Saves changes, if there are any. With a `guard`, it fails unless the given part is still in the given phase.
    pub async fn save(
        &mut self,
        rutter: &System,
        update: &Update,
        guard: Option<(Part, Phase)>,
    ) -> Result<(), Error> {
        for _ in 0..ATTEMPTS {
            if self.revision.is_none() {
                self.load(rutter).await?;
            }
            if guard.is_some_and(|(part, phase)| self.record.phase(part) != Some(phase)) {
                return Err(Error::PhaseChanged);
            }

            // The revision is taken out first, so that the changed copy is loaded again if the write fails.
            let revision = self.revision.take().unwrap_or_default();
            self.revision = put(rutter, revision, self.record.apply(update)).await?;
            if self.revision.is_some() {
                return Ok(());
            }
        }
        Err(Error::Unavailable("other commands keep changing the import's record".to_owned()))
    }
}

/// Writes pages, deleting each page without text, and returns the new revision. Returns `None` if another command has
/// changed the record since `revision`.
async fn put(
    rutter: &System,
    mut revision: String,
    pages: Vec<(String, Option<String>)>,
) -> Result<Option<String>, Error> {
    let mut pages = pages.into_iter().peekable();
    while pages.peek().is_some() {
        let mut batch = ImportUpdate::default();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((name, page)) = pages.next()
        {
            bytes += page.as_ref().map_or(0, String::len);
            batch.0.insert(name, page);
        }

        let query = Query::new().with("known", &revision);
        let body = json!(batch).to_string();
        let response = rutter.send(Method::PUT, WRITE, query, body.into()).await?;
        match response.status {
            StatusCode::OK => {
                revision =
                    response.parse().map(|saved: ImportRecord| saved.revision).unwrap_or_default();
            }
            StatusCode::CONFLICT => return Ok(None),
            _ => return Err(rutter.rejected("PUT", WRITE, &rutter.diagnostic(&response))),
        }
    }
    Ok(Some(revision))
}

/// Removes the record, and returns whether there was one.
pub async fn forget(rutter: &System) -> Result<bool, Error> {
    let response = rutter.send(Method::DELETE, WRITE, Query::new(), Vec::new()).await?;
    match response.status {
        StatusCode::OK => Ok(response.is_true()),
        _ => Err(rutter.rejected("DELETE", WRITE, &rutter.diagnostic(&response))),
    }
}
