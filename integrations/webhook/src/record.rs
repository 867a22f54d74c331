//! Keeps in the catalog which services were reported as down, with one key for each.
//!
//! So the next holder of the lease neither repeats an alert nor omits a recovery.

use catalog::{Command, KvCondition, KvRowKey, KvWrite, Outcome, View};
use model::{Author, Folded, Origin, Owner, Tenant};
use rutter_core::{CatalogAccess, Consistency, Proposal, ReadError};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a client agent waits for the keys.
const FETCH_LIMIT: Duration = Duration::from_secs(5);

pub struct Record {
    pub access: CatalogAccess,
    /// The start of the keys; the name of a service follows.
    pub prefix: String,
}

impl Record {
    pub async fn read(&self) -> Result<BTreeSet<Folded>, ReadError> {
        let prefix = KvRowKey::new(Tenant::DEFAULT, self.prefix.as_bytes());
        let services = |view: &View| {
            let rows = view.kv_list(&prefix)?.value;
            let names = rows
                .iter()
                .map(|(key, _)| String::from_utf8_lossy(&key.as_bytes()[self.prefix.len()..]));
            Ok(names.map(|name| Folded::new(&name)).collect())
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
    pub async fn update(
        &self,
        stored: &mut BTreeSet<Folded>,
        reported: &BTreeSet<Folded>,
    ) -> Result<(), String> {
        for service in &*stored ^ reported {
            let key =
                KvRowKey::new(Tenant::DEFAULT, format!("{}{service}", self.prefix).as_bytes()).key;

            if reported.contains(&service) {
                let value = b"down"[..].into();
                self.write(Command::KvPut(KvWrite {
                    key,
                    value,
                    flags: 0,
                    condition: KvCondition::Always,
                }))
                .await?;
                stored.insert(service);
            } else {
                self.write(Command::KvDelete(key, None)).await?;
                stored.remove(&service);
            }
        }
        Ok(())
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
