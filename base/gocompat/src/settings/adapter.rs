//! Blocks with two labels, each of which configures an adapter: `source "KIND" "NAME" { … }`.

use super::{Diagnostic, Key, Settings};
use crate::tree::{Place, Tree};
use algorithms::spelling;

/// Why a block or an entry of `retry_join` cannot be used. The caller adds where it is configured.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

impl ConfigError {
    /// One error for each of these reasons.
    pub fn each(reasons: impl IntoIterator<Item = String>) -> Vec<ConfigError> {
        reasons.into_iter().map(ConfigError).collect()
    }
}

/// A kind of adapter, such as a kind of source.
pub trait Adapter: 'static {
    /// The word before the labels, such as `source`.
    const BLOCK: &'static str;

    /// The first label.
    fn kind(&self) -> &'static str;

    /// The keys of its block.
    fn keys(&self) -> &'static [Key];

    /// Validates the values beyond the limits of the keys. Returns the errors.
    fn check(&self, settings: &Settings) -> Vec<ConfigError>;
}

/// An adapter as configured by its block.
pub struct Configured<A: 'static> {
    /// The kind.
    pub factory: &'static A,
    /// The second label of its block.
    pub name: String,
    /// The block's values.
    pub settings: Settings,
}

impl<A> Clone for Configured<A> {
    fn clone(&self) -> Configured<A> {
        Configured {
            factory: self.factory,
            name: self.name.clone(),
            settings: self.settings.clone(),
        }
    }
}

impl<A: Adapter> PartialEq for Configured<A> {
    fn eq(&self, other: &Configured<A>) -> bool {
        self.has_labels_of(other) && self.settings == other.settings
    }
}

/// The longest name of an adapter. The name of a source is part of the owner of each of its rows.
const MAX_NAME: usize = 64;

impl<A: Adapter> Configured<A> {
    /// Whether both are the same adapter, whatever their settings are.
    pub fn has_labels_of(&self, other: &Configured<A>) -> bool {
        (self.factory.kind(), &self.name) == (other.factory.kind(), &other.name)
    }

    /// Parses the block with these labels. The error lists everything that is wrong.
    pub fn read(
        factories: &[&'static A],
        kind: &str,
        name: &str,
        place: Place,
        tree: Tree,
    ) -> Result<Configured<A>, Vec<Diagnostic>> {
        let word = A::BLOCK;
        let refuse = |what| Err(vec![Diagnostic { place, what }]);
        let Some(factory) =
            factories.iter().copied().find(|factory| factory.kind().eq_ignore_ascii_case(kind))
        else {
            let nearest = spelling::nearest(kind, factories.iter().copied().map(Adapter::kind));
            let all = || {
                format!(
                    "; there are {}",
                    Vec::from_iter(factories.iter().copied().map(Adapter::kind)).join(", ")
                )
            };
            let hint = nearest.map_or_else(all, |kind| format!("; did you mean {kind:?}?"));
            return refuse(format!("there is no {word} {kind:?}{hint}"));
        };
        let fits = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if name.is_empty() || name.len() > MAX_NAME || !name.chars().all(fits) {
            return refuse(format!(
                "{word} {kind:?}: the name {name:?} may only have letters, digits, `-`, `_` and `.`, \
                 {MAX_NAME} at most"
            ));
        }
        let block = format!("{word} {:?} {name:?}", factory.kind());
        let settings = Settings::read(&block, tree, factory.keys())?;
        let wrong = factory.check(&settings).into_iter();
        let wrong: Vec<Diagnostic> =
            wrong.map(|what| Diagnostic { place, what: format!("{block}: {what}") }).collect();
        if !wrong.is_empty() {
            return Err(wrong);
        }
        Ok(Configured { factory, name: name.to_owned(), settings })
    }
}
