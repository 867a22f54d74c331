//! One rendering outside of an agent, for `rutter template`.

use super::reading::{self, MOST_FETCHES, Reading};
use super::settings::{KEYS, Options};
use super::source::Source;
use super::{Identity, install};
use catalog::{Holdings, Interest, Interests, View};
use lang::hcl::quote;
use lang::settings::{Form, Settings};
use seams::Complaint;
use std::sync::Arc;

/// A parsed template with its settings.
pub struct Once {
    options: Arc<Options>,
    source: Source,
}

fn text(Complaint { cause, detail }: Complaint) -> String {
    format!("Error: {cause}: {detail}")
}

impl Once {
    /// Loads the template of a block with these keys and values. Each value of a list is a pair of its own.
    pub fn new<'p>(pairs: impl Iterator<Item = (&'p str, &'p str)>) -> Result<Once, String> {
        let (mut block, mut variables) = (String::new(), Vec::new());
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
        let tree = lang::hcl::parse(&block).map_err(|error| format!("Error: {error}"))?;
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

    /// Renders the template. `fetch` returns a view with the given rows.
    pub async fn render<E: From<String>>(
        &self,
        identity: Identity,
        fetch: impl AsyncFn(&[Interest]) -> Result<View, E>,
    ) -> Result<Vec<u8>, E> {
        let mut view = Arc::new(View::default().restricted(Holdings::Only(Interests::default())));
        for _ in 0..MOST_FETCHES {
            let rendered = self.source.render(&Reading::new(
                Arc::clone(&view),
                &self.options,
                &identity,
                reading::now(),
            ));
            if !rendered.reads.is_partial {
                return Ok(rendered.text.map_err(text)?);
            }
            let wanted = rendered.reads.wanted(&view);
            let read = Vec::from_iter(rendered.reads.rows);
            view = Arc::new(match fetch(&wanted).await {
                // A token that may read many keys need not have the right to list all.
                Err(_) if wanted != read => fetch(&read).await?,
                fetched => fetched?,
            });
        }
        Err(format!("Error: the template still reads other rows after {MOST_FETCHES} requests")
            .into())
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
