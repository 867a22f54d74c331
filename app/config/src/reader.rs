//! Reads one file: looks each key up in the table, and puts its value where the table says.
//!
//! Consul's parser accepts variants that real files use: a block may be a list of one block, blocks may be repeated,
//! and keys may be written in any case. An error does not end the reading, so that all errors are reported at once.

mod fields;

use crate::definitions::{self, Definition, is_key_of_service, same};
use crate::diagnostics::{Missed, nearest};
use crate::format::Format;
use crate::keys::{self, Key, Target, Type};
use crate::raw::Raw;
use crate::values::{OwnSetting, Setting, into_items, is_off, is_off_or_empty};
use crate::{near_misses, socket_mode};
use algorithms::text::TextError;
use gocompat::hcl;
use gocompat::settings::{Diagnostic, Kind, members, unknown};
use gocompat::tree::{Member, Place, SyntaxError, Tree, Value};
use serde_json::Value as Json;
use std::path::Path;

/// The contents of a file or of the flags.
#[derive(Debug, Default)]
pub struct Contents {
    pub raw: Raw,
    /// The path of each field of `raw` that is set, with its position as `FILE:LINE`.
    pub places: Vec<(String, String)>,
    pub settings: Vec<Setting>,
    pub own: Vec<OwnSetting>,
    pub definitions: Vec<Definition>,
    /// A warning for each key that is deprecated or has no effect.
    pub warnings: Vec<String>,
    /// All errors, each with its line.
    pub diagnostics: Vec<String>,
    /// Keys that the file contains but does not set.
    pub missed: Missed,
}

impl Contents {
    /// A file that cannot be parsed.
    fn refused(diagnostic: String) -> Contents {
        let missed = Missed { whole_files: true, ..Missed::default() };
        Contents { diagnostics: vec![diagnostic], missed, ..Contents::default() }
    }
}

/// Reads a file in the given format; without one, a name that ends in `.json` means JSON, any other HCL.
pub fn read_file(file: &Path, format: Option<Format>) -> Contents {
    let shown = file.display();
    let text = match std::fs::File::open(file).and_then(algorithms::input::document) {
        Ok(bytes) => algorithms::text::decode(&bytes),
        Err(error) => return Contents::refused(format!("cannot read {shown}: {error}")),
    };
    let text = match text {
        Ok(text) => text,
        Err(TextError { line, column, cause }) => {
            return Contents::refused(format!("{shown}:{line}:{column}: {cause}"));
        }
    };

    let json = file.extension().is_some_and(|ending| ending == "json");
    let format = format.unwrap_or(if json { Format::Json } else { Format::Hcl });
    parse(&text, format.parser(), &shown.to_string())
}

/// Parses the text of a file; `shown` is its name in messages.
pub fn parse(text: &str, read: fn(&str) -> Result<Tree, SyntaxError>, shown: &str) -> Contents {
    if text.is_empty() {
        return Contents::default(); // also for JSON, as in Consul
    }
    match read(text) {
        Ok(tree) => {
            let mut contents = read_tree(tree, shown);

            let notation = hcl::notation(text);
            socket_mode::restore_octal(&mut contents.settings, &notation.octal_numbers);
            if let Some(Place { line, .. }) = notation.overlong_comment {
                contents.warnings.push(format!("{shown}:{line}: {}", hcl::OVERLONG_COMMENT));
            }
            contents
        }
        Err(error) => {
            let place = error.place;
            Contents::refused(format!("{shown}:{}:{}: {}", place.line, place.column, error.why))
        }
    }
}

/// Reads a parsed file; `file` is its name in messages.
pub fn read_tree(tree: Tree, file: &str) -> Contents {
    let mut reader = FileReader {
        file,
        fields: serde_json::json!({}),
        diagnostics: Vec::new(),
        contents: Contents::default(),
    };
    reader.contents.diagnostics = near_misses::misplaced_keys(&tree, file);
    reader.read_top_level(tree);
    reader.finish()
}

struct FileReader<'f> {
    file: &'f str,
    /// The object from which `Raw` is deserialized at the end.
    fields: Json,
    diagnostics: Vec<Diagnostic>,
    contents: Contents,
}

impl FileReader<'_> {
    fn read_top_level(&mut self, tree: Tree) {
        let place = tree.place;
        let Some(members) = members(tree) else {
            return self.report(place, "the configuration must be one object".to_owned());
        };

        // The body of a registration request is easily mistaken for a definition file.
        let is_bare_service = members.iter().any(|member| same("name", &member.key));
        let integrations = || integration::blocks().map(|block| block.name);

        for Member { key: name, place, tree } in members {
            if is_bare_service && is_key_of_service(&name) {
                self.report(
                    place,
                    format!("{name} is a key of a service; put it into a `service` block"),
                );
                continue;
            }
            if tree.value == Value::Null {
                continue;
            }

            if let Some(key) = keys::named(keys::TOP_LEVEL, &name) {
                self.read_key(key, key.name, place, tree);
            } else if let Some(block) = integrations().find(|it| it.eq_ignore_ascii_case(&name)) {
                self.read_integration(block, place, tree);
            } else {
                self.report_unknown(place, &name, names(keys::TOP_LEVEL).chain(integrations()));
            }
        }
    }

    fn read_key(&mut self, key: &Key, path: &str, place: Place, tree: Tree) {
        match key.target {
            Target::Field => self.read_field(key, path, place, tree),
            Target::Setting | Target::Protection => {
                let settings = self.flatten(key, path, place, tree);
                self.contents.settings.extend(settings);
            }
            Target::Definitions => {
                let definitions = definitions::read(path, tree, &mut self.diagnostics);
                self.contents.definitions.extend(definitions);
            }
            Target::Own => self.keep_own(path, place, tree),
            Target::Nowhere => {
                // Only for its errors: nothing keeps the settings of such a key.
                self.flatten(key, path, place, tree.clone());
                if is_turned_on(key, &tree) {
                    self.warn_no_effect(path);
                }
                // That warning includes the deprecation.
                return;
            }
        }

        if let Some(deprecation) = key.deprecation() {
            self.contents.warnings.push(format!("{deprecation}."));
        }
    }

    fn read_field(&mut self, key: &Key, path: &str, place: Place, tree: Tree) {
        if let Type::Block(children) = key.value {
            return self.read_block_of_fields(children, path, place, tree);
        }
        if key.consequence.is_some() && is_turned_on(key, &tree) {
            self.warn_no_effect(path);
        }

        match key.alias_of {
            // The older name of a list also takes a single item. For any other key, a list of one counts as its item.
            Some(present) => self.set_field(key, present, place, into_list(tree)),
            None => self.set_field(key, path, place, tree),
        }
    }

    fn read_block_of_fields(
        &mut self,
        children: &'static [Key],
        path: &str,
        place: Place,
        tree: Tree,
    ) {
        let Some(members) = members(tree) else {
            return self.report(place, format!("{path} must be an object"));
        };

        for Member { key: name, place, tree } in members {
            if tree.value == Value::Null {
                continue;
            }
            match keys::named(children, &name) {
                Some(key) => self.read_key(key, &format!("{path}.{}", key.name), place, tree),
                None => self.report_unknown(place, &format!("{path}.{name}"), names(children)),
            }
        }
    }

    fn set_field(&mut self, key: &Key, path: &str, place: Place, tree: Tree) {
        let diagnostics = fields::check(key, path, place, &tree);
        if diagnostics.is_empty() {
            fields::merge(&mut self.fields, key, path, tree);
            self.contents.places.push((path.to_owned(), self.position(place)));
        } else {
            self.diagnostics.extend(diagnostics);
            self.contents.missed.keys.push(path.to_owned());
        }
    }

    /// Splits a value into one setting for each innermost key. Reports unknown keys, and durations without a unit.
    fn flatten(&mut self, key: &Key, path: &str, place: Place, tree: Tree) -> Vec<Setting> {
        let mut settings = Vec::new();

        if let Type::Block(children) = key.value
            && let Some(members) = members(tree.clone())
        {
            for Member { key: name, place, tree } in members {
                match keys::named(children, &name) {
                    Some(key) => {
                        let path = format!("{path}.{}", key.name);
                        settings.extend(self.flatten(key, &path, place, tree));
                    }
                    None => self.report_unknown(place, &format!("{path}.{name}"), names(children)),
                }
            }
        } else if tree.value != Value::Null {
            if matches!((key.value, &tree.value), (Type::Duration, Value::Number(_))) {
                self.report(place, Kind::Duration.refusal(path, &tree.value));
            }
            settings.push(Setting { key: path.to_owned(), place: self.position(place), tree });
        }

        settings
    }

    /// Keeps the block of an integration, without the keys that Consul has in its block of the same name.
    fn read_integration(&mut self, name: &str, place: Place, tree: Tree) {
        let Some(shared) = keys::named(keys::SHARED_WITH_INTEGRATIONS, name) else {
            return self.keep_own(name, place, tree);
        };
        let is_off = is_off_or_empty(&tree);
        let Some(members) = members(tree) else {
            if !is_off {
                self.warn_no_effect(name);
            }
            return;
        };

        let is_of_consul = |member: &Member| keys::named(shared.children(), &member.key).is_some();
        let (of_consul, own): (Vec<_>, Vec<_>) = members.into_iter().partition(is_of_consul);
        if of_consul.iter().any(|member| !is_off_or_empty(&member.tree)) {
            self.warn_no_effect(&format!("{name}.{}", of_consul[0].key.to_ascii_lowercase()));
        }

        // A block with only Consul's keys was written for Consul, and must not turn the integration on.
        if of_consul.is_empty() || !own.is_empty() {
            self.keep_own(name, place, Tree { place, value: Value::Object(own) });
        }
    }

    fn keep_own(&mut self, name: &str, place: Place, tree: Tree) {
        let member = Member { key: name.to_owned(), place, tree };
        self.contents.own.push(OwnSetting { file: self.file.to_owned(), member });
    }

    fn warn_no_effect(&mut self, path: &str) {
        let mut warning = keys::no_effect(path);
        if let Some(deprecation) = keys::at(path).and_then(Key::deprecation) {
            warning = format!("{deprecation}; {warning}");
        }

        if !self.contents.warnings.contains(&warning) {
            self.contents.warnings.push(warning);
        }
    }

    fn report(&mut self, place: Place, what: String) {
        self.diagnostics.push(Diagnostic { place, what });
    }

    fn report_unknown(
        &mut self,
        place: Place,
        path: &str,
        known: impl Iterator<Item = &'static str>,
    ) {
        let suggestion = nearest(path, known, self.diagnostics.len());
        self.contents.missed.keys.extend(suggestion.map(str::to_owned));

        // `tokens "SECRET" { … }`, or a secret without its key, puts the secret where a key belongs.
        let name_of_token = path.strip_prefix("acl.tokens.").unwrap_or_default();
        let is_plain = name_of_token.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        if is_plain || suggestion.is_some() {
            self.report(place, unknown(path, suggestion));
        } else {
            self.report(
                place,
                unknown("in acl.tokens (not shown, because it may be a secret)", None),
            );
        }
    }

    fn position(&self, place: Place) -> String {
        format!("{}:{}", self.file, place.line)
    }

    fn finish(self) -> Contents {
        let FileReader { file, fields, diagnostics, mut contents } = self;
        for Diagnostic { place, what } in diagnostics {
            contents.diagnostics.push(format!("{file}:{}: {what}", place.line));
        }

        match serde_json::from_value(fields) {
            Ok(raw) => contents.raw = raw,
            Err(error) => contents.diagnostics.push(format!("{file} is not taken: {error}")),
        }
        contents
    }
}

fn names(keys: &'static [Key]) -> impl Iterator<Item = &'static str> {
    keys.iter().map(|key| key.name)
}

fn into_list(tree: Tree) -> Tree {
    Tree { place: tree.place, value: Value::List(into_items(tree)) }
}

/// Whether a value asks for the key's feature. A missing feature is off already, so turning it off needs no warning.
fn is_turned_on(key: &Key, tree: &Tree) -> bool {
    if key.name.starts_with("disable_") { is_off(tree) } else { !is_off(tree) }
}
