//! One rendering outside of an agent, for `rutter template`.

use super::error::UpdateError;
use super::reading::{self, MAX_FETCHES, Reading};
use super::settings::{KEYS, Options};
use super::source::Source;
use super::{Identity, install};
use catalog::Interest;
use gocompat::hcl::quote;
use gocompat::settings::{Form, Settings};
use rutter_core::Diagnostic;
use sinks::outside::{Known, Need, hosts};
use std::sync::Arc;

/// A parsed template with its settings.
pub struct Once {
    options: Arc<Options>,
    source: Source,
}

fn text(error: UpdateError) -> String {
    let Diagnostic { cause, detail } = error.into();
    format!("Error: {cause}: {detail}")
}

impl Once {
    /// Loads the template of a block with these keys and values. Each value of a list is a pair of its own.
    pub fn new<'p>(pairs: impl Iterator<Item = (&'p str, &'p str)>) -> Result<Once, String> {
        let mut block = String::new();
        let mut variables = Vec::new();
        for (name, value) in pairs {
            match KEYS.iter().find(|key| key.name == name).map(|key| key.form) {
                Some(Form::TextsOr(_)) => variables.push(quote(value)),
                Some(Form::Truth(_)) if matches!(value, "true" | "false") => {
                    block += &format!("{name} = {value}\n")
                }
                _ => block += &format!("{} = {}\n", quote(name), quote(value)),
            }
        }
        block += &format!("variables = [{}]", variables.join(", "));
        let tree = gocompat::hcl::parse(&block).map_err(|error| format!("Error: {error}"))?;
        let settings = Settings::read("Error", tree, KEYS)
            .map_err(|all| all.into_iter().map(|one| one.what).collect::<Vec<_>>().join("\n"))?;
        let options = Options::read(&settings).map_err(|what| format!("Error: {what}"))?;
        Ok(Once { source: Source::load(&options).map_err(text)?, options: Arc::new(options) })
    }

    /// The text of the template.
    pub fn source(&self) -> &str {
        &self.source.text
    }

    /// The name of its syntax.
    pub fn syntax(&self) -> &'static str {
        self.source.syntax.name()
    }

    /// What may differ from the program that it was written for.
    pub fn notes(&self) -> Vec<String> {
        self.source.notes()
    }

    /// Renders the template, and returns its warnings too. `fetch` returns what it needs, with the given rows.
    pub async fn render(
        &self,
        identity: Identity,
        fetch: impl AsyncFn(&Need, &[Interest]) -> Result<Known, String>,
    ) -> Result<(Vec<u8>, Vec<String>), String> {
        let mut reading =
            Reading::new(reading::without_rows(), &self.options, &identity, reading::now());
        let own = Need::Rows(identity.datacenter);
        for _ in 0..MAX_FETCHES {
            let super::source::Rendered { text: bytes, reads } = self.source.render(&reading);
            if !reads.is_partial {
                return Ok((
                    bytes.map_err(text)?,
                    reads
                        .warnings
                        .iter()
                        .map(|(cause, detail)| format!("{cause}: {detail}"))
                        .collect(),
                ));
            }
            let interests = reads.interests(&reading.view);
            let read = Vec::from_iter(reads.rows);
            let known = match fetch(&own, &interests).await {
                // A token that may read many keys need not have the right to list all.
                Err(_) if interests != read => fetch(&own, &read).await?,
                fetched => fetched?,
            };
            reading.view = known.view.unwrap_or_else(reading::without_rows);
            let found = Arc::make_mut(&mut reading.outside);
            let mut names = std::collections::BTreeSet::new();
            for (need, rows) in reads.needs {
                match need {
                    _ if rows.is_empty() && found.contains_key(&need) => {}
                    Need::Host(name) => drop(names.insert(name)),
                    _ => {
                        let interests =
                            reading::Reads { rows, ..Default::default() }.interests(&reading.view);
                        let known = fetch(&need, &interests)
                            .await
                            .unwrap_or_else(|why| Known { error: Some(why), ..Known::default() });
                        found.insert(need, known);
                    }
                }
            }
            for (name, result) in hosts::look_up_all(names).await {
                let known = match result {
                    Ok(addresses) => Known { json: Some(addresses), ..Known::default() },
                    Err(error) => Known { error: Some(error.to_string()), ..Known::default() },
                };
                found.insert(Need::Host(name), known);
            }
        }
        Err(format!("Error: the template still reads other rows after {MAX_FETCHES} requests"))
    }

    /// Replaces the destination and runs the commands, unless it has this text. Returns whether it did.
    pub fn install(&self, bytes: &[u8]) -> Result<bool, String> {
        let file = install::resolved(&self.options.destination);
        if install::is_current(&file, &self.options, bytes) {
            return Ok(false);
        }
        install::install(&file, &self.options, bytes).map(|()| true).map_err(text)
    }
}
