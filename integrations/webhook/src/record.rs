//! Keeps in the catalog which alerts were reported, with one key for each service.
//!
//! So the next holder of the lease neither repeats an alert nor omits a recovery. A key's value is the level, and its
//! flags are the Unix time at which the alert began.

use crate::FETCH_LIMIT;
use crate::message::{Alert, Level};
use catalog::{Command, KvCondition, KvRowKey, KvWrite, Outcome, View};
use jiff::Timestamp;
use model::{Author, Folded, KvEntry, KvKey, Origin, Owner, Tenant};
use rutter_core::{CatalogAccess, Consistency, Proposal, ReadError};
use std::collections::BTreeMap;

/// The firing alert of each service that has one.
pub type Alerts = BTreeMap<Folded, Alert>;

pub struct Record {
    pub access: CatalogAccess,
    /// The start of the keys; the name of a service follows.
    pub prefix: String,
}

impl Record {
    pub async fn read(&self) -> Result<Alerts, ReadError> {
        let prefix = KvRowKey::new(Tenant::DEFAULT, self.prefix.as_bytes());
        let services = |view: &View| {
            let mut alerts = Alerts::new();
            for (key, row) in &view.kv_list(&prefix)?.value {
                let service = String::from_utf8_lossy(&key.as_bytes()[self.prefix.len()..]);
                alerts.insert(Folded::new(&service), alert_of(row));
            }
            Ok(alerts)
        };

        let reader = &*self.access.reader;
        rutter_core::evaluate(
            reader,
            reader.current(Consistency::Default).await?,
            FETCH_LIMIT,
            services,
        )
        .await
    }

    /// Makes the keys, which are those of `stored`, match `reported`. After an error, `stored` has what was written so far.
    pub async fn update(&self, stored: &mut Alerts, reported: &Alerts) -> Result<(), String> {
        let ended = stored.keys().filter(|service| !reported.contains_key(*service));
        let ended: Vec<Folded> = ended.cloned().collect();
        for service in ended {
            self.write(Command::KvDelete(self.key_of(&service), None)).await?;
            stored.remove(&service);
        }

        for (service, alert) in reported {
            if stored.get(service) == Some(alert) {
                continue;
            }

            let write = KvWrite {
                key: self.key_of(service),
                value: alert.level.word().as_bytes().into(),
                flags: alert.began.as_second().unsigned_abs(),
                condition: KvCondition::Always,
            };
            self.write(Command::KvPut(write)).await?;
            stored.insert(service.clone(), *alert);
        }
        Ok(())
    }

    fn key_of(&self, service: &Folded) -> KvKey {
        KvKey::new(format!("{}{service}", self.prefix).as_bytes())
    }

    async fn write(&self, command: Command) -> Result<(), String> {
        let author =
            Author { actor: "sink/webhook".into(), origin: Origin::Agent, ..Author::default() };
        let written = self
            .access
            .writer
            .propose(Proposal::explicit(author, Owner::http(), vec![command]))
            .await;

        match written.map_err(|error| error.to_string())?.outcome {
            Outcome::Refused(why) => Err(why.to_string()),
            _ => Ok(()),
        }
    }
}

fn alert_of(row: &KvEntry) -> Alert {
    let is_degraded = *row.value == *Level::Degraded.word().as_bytes();
    // Older versions store no time.
    let began =
        if row.flags > 0 { Timestamp::from_second(row.flags.cast_signed()).ok() } else { None };

    Alert {
        level: if is_degraded { Level::Degraded } else { Level::Down },
        began: began.unwrap_or_else(Timestamp::now),
    }
}
