//! One rendering outside of an agent, for `rutter template`.
//!
//! Only rendering shows what a template reads. So it is rendered without any rows first, and again after each fetch of
//! what it missed, until it misses nothing. The errors are the texts that the command prints.

use super::error::UpdateError;
use super::reading::{self, MAX_FETCHES, MAX_NARROW, Reading, Reads};
use super::settings::{KEYS, Options};
use super::source::{Audience, Rendered, Source};
use super::{Identity, install};
use catalog::Interest;
use gocompat::hcl::quote;
use gocompat::settings::{Form, Settings};
use rutter_core::Finding;
use sinks::outside::{Known, Need, Needs, hosts};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A parsed template with its settings.
pub struct Once {
    options: Arc<Options>,
    pub source: Source,
}

/// The result of a complete rendering.
pub struct Output {
    /// The content for the destination.
    pub text: Vec<u8>,
    /// Why apps were left out of it.
    pub warnings: Vec<String>,
}

impl Once {
    /// Loads the template of a block with these keys and values. Each value of a list is a pair of its own.
    pub fn new<'p>(pairs: impl Iterator<Item = (&'p str, &'p str)>) -> Result<Once, String> {
        // The pairs take the way of a sink's block, so that they get the same defaults and the same validation.
        let block = hcl_block(pairs);
        let tree = gocompat::hcl::parse(&block).map_err(|error| error.to_string())?;
        let settings = Settings::read("Error", tree, KEYS)
            .map_err(|all| all.into_iter().map(|one| one.what).collect::<Vec<_>>().join("\n"))?;
        let options = Options::read(&settings)?;

        let source = Source::load(&options).map_err(error_message)?;
        Ok(Once { source, options: Arc::new(options) })
    }

    /// Renders the template. `fetch` requests one of its needs from an agent, with the given rows. `permit` fails
    /// unless the token may make these reads in a datacenter.
    pub async fn render(
        &self,
        identity: Identity,
        fetch: impl AsyncFn(&Need, &[Interest]) -> Result<Known, String>,
        permit: impl AsyncFn(&str, &[Interest]) -> Result<(), String>,
    ) -> Result<Output, String> {
        let mut reading =
            Reading::new(reading::without_rows(), &self.options, &identity, reading::now());
        let own_datacenter = Need::Rows(identity.datacenter);

        for _ in 0..MAX_FETCHES {
            let Rendered { text, reads } = self.source.render(&reading, Audience::Caller);

            // The error of a partial rendering is ignored, because the missing rows may have caused it.
            if !reads.is_partial {
                // The fetches do not show that: they are filtered, and a wide one includes many reads. A datacenter that
                // cannot be reached cannot be asked either, and is the better error.
                if reads.unavailable.is_none() {
                    check_permissions(&reads, &permit).await?;
                }

                let text = text.map_err(error_message)?;
                let warnings =
                    reads.warnings.iter().map(|(cause, detail)| format!("{cause}: {detail}"));
                return Ok(Output { text, warnings: warnings.collect() });
            }

            let widened = reads.interests(&reading.view);
            let exact = Vec::from_iter(reads.rows);
            let known = match fetch(&own_datacenter, &widened).await {
                Ok(known) => known,
                // A token that may read many keys need not have the permission to list all.
                Err(_) if widened != exact => fetch(&own_datacenter, &exact).await?,
                Err(error) => return Err(error),
            };
            reading.view = known.view.unwrap_or_else(reading::without_rows);

            fetch_needs(&mut reading, reads.needs, &fetch).await;
        }

        Err(format!("the template still reads other rows after {MAX_FETCHES} requests"))
    }

    /// Replaces the destination and runs the commands, unless it has this text. Returns whether it did.
    pub fn install(&self, bytes: &[u8]) -> Result<bool, String> {
        let file = install::resolved(&self.options.destination);
        if install::is_current(&file, &self.options, bytes) {
            return Ok(false);
        }

        install::install(&file, &self.options, bytes).map_err(error_message)?;
        Ok(true)
    }
}

/// The body of a `sink "template"` block with these keys and values.
fn hcl_block<'p>(pairs: impl Iterator<Item = (&'p str, &'p str)>) -> String {
    let mut block = String::new();
    let mut variables = Vec::new();

    for (name, value) in pairs {
        let form = KEYS.iter().find(|key| key.name == name).map(|key| key.form);
        match form {
            Some(Form::TextsOr(_)) => variables.push(quote(value)),
            Some(Form::Truth(_)) if matches!(value, "true" | "false") => {
                block += &format!("{name} = {value}\n");
            }
            // Unknown keys are passed on too, so that the reader of the block reports them.
            _ => block += &format!("{} = {}\n", quote(name), quote(value)),
        }
    }

    block += &format!("variables = [{}]", variables.join(", "));
    block
}

/// Fails if the token is denied one of the reads of a rendering.
async fn check_permissions(
    reads: &Reads,
    permit: &impl AsyncFn(&str, &[Interest]) -> Result<(), String>,
) -> Result<(), String> {
    for (datacenter, required) in &reads.required {
        let required = Vec::from_iter(required.iter().cloned());
        for part in required.chunks(MAX_NARROW) {
            permit(datacenter, part).await?;
        }
    }

    Ok(())
}

/// Fetches what a template reads besides the rows of its own datacenter.
///
/// A failure is stored in place of the result, so it matters only if the next rendering still has that need.
async fn fetch_needs(
    reading: &mut Reading,
    needs: Needs,
    fetch: &impl AsyncFn(&Need, &[Interest]) -> Result<Known, String>,
) {
    let found = Arc::make_mut(&mut reading.outside);
    let mut host_names = BTreeSet::new();

    for (need, rows) in needs {
        // A need with rows is fetched again, because this rendering may have read other rows than the last one.
        if rows.is_empty() && found.contains_key(&need) {
            continue;
        }

        // Host names are collected, so that they can be resolved concurrently.
        if let Need::Host(name) = need {
            host_names.insert(name);
            continue;
        }

        let interests = Reads { rows, ..Reads::default() }.interests(&reading.view);
        let known = match fetch(&need, &interests).await {
            Ok(known) => known,
            Err(why) => Known { error: Some(need.diagnostic(why)), ..Known::default() },
        };
        found.insert(need, known);
    }

    for (name, result) in hosts::look_up_all(host_names).await {
        let known = match result {
            Ok(addresses) => Known { json: Some(addresses), ..Known::default() },
            Err(error) => Known { error: Some(error), ..Known::default() },
        };
        found.insert(Need::Host(name), known);
    }
}

fn error_message(error: UpdateError) -> String {
    let Finding { cause, detail, .. } = error.into();
    format!("{cause}: {detail}")
}
