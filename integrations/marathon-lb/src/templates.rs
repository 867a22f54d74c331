//! The templates of the configuration, and what replaces them.
//!
//! The first that exists is used: the app's label `HAPROXY_{n}_NAME`, the environment variable `HAPROXY_NAME`, the file
//! `HAPROXY_NAME` in the directory `templates`, the built-in text.

mod directory;
pub mod faults;
pub mod lines;
mod pattern;
pub mod quote;
mod successors;
mod table;
mod value;

pub use directory::Directory;
pub use pattern::{Pattern, section};
pub use successors::modernised;
pub use table::{Scope, TEMPLATES, Template};
pub use value::{Placeholder, Value, Values, Words};

use crate::Options;
use algorithms::spelling;
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::path::Path;

const PREFIX: &str = "HAPROXY_";
/// The cause of diagnostics about templates.
pub const CAUSE: &str = "a template cannot be used";

/// The texts that replace built-in templates, by name without `HAPROXY_`.
pub type Texts = BTreeMap<String, String>;

/// The name of the template that the label `HAPROXY_{n}_NAME` replaces; `None` if labels cannot replace it.
pub fn of_label(name: &str) -> Option<&'static str> {
    let template = find(name).filter(|template| template.scope == Scope::App)?;
    // This label is the path to which the template redirects.
    (template.name != "HTTP_BACKEND_REDIR").then_some(template.name)
}

/// The templates from files and environment variables, by name without `HAPROXY_`.
///
/// Other variables are ignored; a file of another name is returned too, so that it is reported.
pub fn replacements(
    environment: &BTreeMap<String, String>,
    files: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let of_file = files.iter().filter_map(|(name, text)| {
        Some((name.strip_prefix(PREFIX)?.to_owned(), text.replace("\r\n", "\n")))
    });
    let of_variable = environment.iter().filter_map(|(name, text)| {
        let template = find(name.strip_prefix(PREFIX)?)?;
        Some((template.name.to_owned(), text.replace("\\n", "\n").replace("\r\n", "\n")))
    });
    of_file.chain(of_variable).collect()
}

/// Where each of these templates is from, for messages. A later directory overrides the others.
pub fn origins(
    texts: &Texts,
    environment: &BTreeMap<String, String>,
    directories: &[impl AsRef<Path>],
) -> BTreeMap<String, String> {
    let origin = |name: &String| {
        let name = format!("{PREFIX}{name}");
        let mut files = directories.iter().map(|directory| directory.as_ref().join(&name));

        match files.rfind(|file| file.exists()) {
            Some(file) if !environment.contains_key(&name) => file.display().to_string(),
            _ => format!("the variable {name}"),
        }
    };

    texts.keys().map(|name| (name.clone(), origin(name))).collect()
}

/// The templates that all apps use unless their labels replace them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Templates {
    patterns: BTreeMap<&'static str, Pattern>,
    texts: BTreeMap<&'static str, String>,
}

impl Templates {
    /// Parses the replacements. One that cannot be used is reported, and the built-in text is used.
    pub fn new(replacements: &BTreeMap<String, String>) -> (Templates, Vec<Finding>) {
        Templates::parse(replacements, false)
    }

    /// The templates of a configuration. Where rutter does not supervise HAProxy, any head is accepted.
    pub fn of(options: &Options) -> (Templates, Vec<Finding>) {
        Templates::parse(&options.templates, options.is_standalone())
    }

    fn parse(
        replacements: &BTreeMap<String, String>,
        accepts_any_head: bool,
    ) -> (Templates, Vec<Finding>) {
        let mut diagnostics = Vec::new();
        let built_in = TEMPLATES.iter().map(|template| {
            let pattern = Pattern::parse(template.text, template.placeholders);
            (template.name, pattern.expect("a test parses all built-in templates"))
        });
        let mut templates = Templates { patterns: built_in.collect(), texts: BTreeMap::new() };
        for (name, text) in replacements {
            match parse_replacement(name, text, accepts_any_head) {
                Ok((name, pattern)) => {
                    templates.patterns.insert(name, pattern);
                    templates.texts.insert(name, with_line_end(text));
                }
                Err(what) => {
                    let detail = format!("template {PREFIX}{}: {what}", name.escape_debug());
                    diagnostics.push(Finding::failure(CAUSE, detail));
                }
            }
        }
        (templates, diagnostics)
    }

    /// The template of this name.
    ///
    /// # Panics
    /// If there is none.
    pub fn get(&self, name: &str) -> &Pattern {
        self.patterns.get(name).unwrap_or_else(|| panic!("{name} is no template"))
    }

    /// The text that replaces the built-in one.
    pub fn replacement(&self, name: &str) -> Option<&str> {
        self.texts.get(name).map(String::as_str)
    }
}

/// Parses a template of the operator, and returns it with its name.
fn parse_replacement(
    name: &str,
    text: &str,
    accepts_any_head: bool,
) -> Result<(&'static str, Pattern), String> {
    let template = find(name).ok_or_else(|| unknown(name))?;
    let pattern = match name {
        "HEAD" if accepts_any_head => Pattern::parse(text, &[])?,
        _ => parse(template, text)?,
    };

    Ok((template.name, pattern))
}

/// Parses the text of a label that replaces a template.
pub fn parse_label(name: &str, text: &str) -> Result<Pattern, String> {
    let template = find(name).filter(|template| template.scope == Scope::App);
    parse(template.ok_or_else(|| unknown(name))?, text)
}

/// The template of this name.
pub fn find(name: &str) -> Option<&'static Template> {
    TEMPLATES.iter().find(|template| template.name == name)
}

fn unknown(name: &str) -> String {
    match spelling::nearest(name, TEMPLATES.iter().map(|template| template.name)) {
        Some(nearest) => format!("there is no such template; did you mean {PREFIX}{nearest}?"),
        None => "there is no such template".to_owned(),
    }
}

fn parse(template: &Template, text: &str) -> Result<Pattern, String> {
    if template.name == "GLOBAL_DEFAULT_OPTIONS" && text.trim().contains('\n') {
        return Err("it must be one line".to_owned());
    }
    check_sections(template, text)?;
    Pattern::parse(&with_line_end(text), template.placeholders)
}

/// The text, ending with a line end unless it is empty.
pub fn with_line_end(text: &str) -> String {
    if text.is_empty() || text.ends_with('\n') { text.to_owned() } else { format!("{text}\n") }
}

/// Refuses a text whose lines would apply to other apps, or that would take the lines of others into its section.
fn check_sections(template: &Template, text: &str) -> Result<(), String> {
    let lines =
        || text.lines().filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#'));
    let expected = template.text.lines().find(|line| section(line).is_some());
    if template.scope == Scope::Global {
        let begins = expected.and_then(section);
        let is_daemon = lines().any(|line| line.split_whitespace().next() == Some("daemon"));
        return match lines().next().map(section) {
            _ if is_daemon => Err("remove `daemon`: rutter supervises HAProxy".to_owned()),
            Some(None) if begins.is_some() => Err("its first line must begin a section".to_owned()),
            Some(Some(_)) if begins.is_none() => Err("it must not begin a section".to_owned()),
            _ => Ok(()),
        };
    }
    let begins_none =
        lines().next().map_or(template.name == "BACKEND_HEAD", |line| section(line).is_none());
    if begins_none && let Some(expected) = expected {
        return Err(format!("its first line must be `{expected}`"));
    }
    // A placeholder could complete the name of a section.
    let is_unclear =
        |line: &str| line.split_whitespace().next().is_some_and(|word| word.contains('{'));
    let is_shared = template.name.contains("_FRONTEND_") || template.name.contains("REDIRECT");
    let affects_others = |name| is_shared || matches!(name, "global" | "defaults" | "program");
    match lines().find(|line| section(line).is_some_and(affects_others) || is_unclear(line)) {
        Some(line) => Err(format!("the line {:?} would begin another section", line.trim())),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
