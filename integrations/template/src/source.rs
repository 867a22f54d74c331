//! Reads a template, recognises its syntax, and renders it.

use super::error::{Cause, RenderError, UpdateError};
use super::jinja;
use super::marathon::{bamboo, nixy};
use super::reading::{Reading, Reads, read_file};
use super::settings::{Options, Syntax};
use gocompat::template::{Dialect, Limits, MAX_SOURCE_BYTES, Template, TemplateError, Value};
use std::path::Path;

/// The templates that the program has, by what follows `builtin:`.
const BUILT_IN: &[(&str, &str)] = &[
    ("nginx-services", include_str!("builtin/nginx-services.conf.j2")),
    ("nginx-subdomains", include_str!("builtin/nginx-subdomains.conf.j2")),
    ("nginx-paths", include_str!("builtin/nginx-paths.conf.j2")),
    ("nginx-streams", include_str!("builtin/nginx-streams.conf.j2")),
];

/// What only templates of one of the two programs have.
const OF_NIXY: &[&str] = &[
    ".Hosts",
    ".Xproxy",
    ".MergeAppsByLabel",
    ".PortDefinitions",
    ".Container",
    ".AppID",
    ".ID",
    "datetime",
    "getenv",
];
const OF_BAMBOO: &[&str] = &[
    ".Id",
    ".EscapedId",
    ".MesosDnsId",
    ".SplitId",
    ".Services",
    ".HealthCheckPath",
    ".Alive",
    ".Ready",
    "getService",
];

/// A parsed template.
pub struct Source {
    name: String,
    pub text: String,
    pub syntax: Syntax,
    parsed: Parsed,
}

enum Parsed {
    Jinja(Box<minijinja::Environment<'static>>),
    Go(Template, Dialect),
}

/// Who reads the error of a rendering.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// The user of `rutter template`, with whose rights the data was read.
    Caller,
    /// The readers of the agent's log and complaints, who may have no right to the data.
    Log,
}

/// The result of a rendering.
pub struct Rendered {
    pub text: Result<Vec<u8>, UpdateError>,
    pub reads: Reads,
}

/// The file of a template, if it has one.
pub fn file(options: &Options) -> Option<&Path> {
    let is_file = !options.source.is_empty() && !options.source.starts_with("builtin:");
    is_file.then(|| Path::new(&options.source))
}

/// The text of a template's file, without a byte order mark. Line ends stay as they are, as in the originals.
pub fn decoded(bytes: Vec<u8>) -> Result<String, String> {
    if bytes.len() > MAX_SOURCE_BYTES {
        return Err(format!("the template is longer than {} MiB", MAX_SOURCE_BYTES >> 20));
    }
    algorithms::text::decode(&bytes).map_err(|error| error.to_string())
}

impl Source {
    pub fn load(options: &Options) -> Result<Source, UpdateError> {
        let name = if options.source.is_empty() { "contents" } else { &options.source };
        let wrong = |what: String| UpdateError {
            cause: Cause::NotLoaded,
            detail: format!("{name}: {what}"),
        };
        let text = match (file(options), name.strip_prefix("builtin:")) {
            (Some(path), _) => read_file(path).map_err(|error| error.to_string()).and_then(decoded),
            (None, None) => Ok(options.contents.clone()),
            (None, Some(requested)) => match BUILT_IN.iter().find(|(name, _)| *name == requested) {
                Some((_, text)) => Ok((*text).to_owned()),
                None => Err(format!(
                    "there are only {}",
                    BUILT_IN.iter().map(|one| one.0).collect::<Vec<_>>().join(", ")
                )),
            },
        };
        let text = text.map_err(wrong)?;
        let given = if name.starts_with("builtin:") { Some(Syntax::Jinja) } else { options.syntax };
        let syntax = given.map_or_else(|| recognised(name, &text), Ok).map_err(wrong)?;
        let parsed = match syntax {
            Syntax::Jinja => {
                jinja::parse(name, &text).map(|parsed| Parsed::Jinja(Box::new(parsed)))
            }
            Syntax::Go(dialect) => {
                let (left, right) = &options.delimiters;
                let how = gocompat::template::Options {
                    dialect,
                    left,
                    right,
                    is_strict: options.is_strict,
                };
                Template::parse(&text, &how)
                    .map(|parsed| Parsed::Go(parsed, dialect))
                    .map_err(|error| error.to_string())
            }
        };
        let guessed = if given.is_none() {
            format!(" (read with the syntax {:?})", syntax.name())
        } else {
            String::new()
        };
        let parsed = parsed.map_err(|what| wrong(what + &guessed))?;
        Ok(Source { name: name.to_owned(), text, syntax, parsed })
    }

    /// The fields that it seems to use, and whose values the catalog does not have.
    pub fn notes(&self) -> Vec<String> {
        if !matches!(self.syntax, Syntax::Go(Dialect::Nixy | Dialect::Bamboo)) {
            return Vec::new();
        }
        let fields = [
            ".Env",
            ".StagedAt",
            ".StartedAt",
            ".ReadinessCheckPath",
            ".ContainerPort",
            ".HostPort",
        ];
        let note = |field| match field {
            ".Env" => format!(
                "{}: .Env has only the labels `env.NAME` and `BAMBOO_…` of an app, not its environment",
                self.name
            ),
            _ => format!("{}: the catalog does not have {field}, which is empty or 0", self.name),
        };
        fields.into_iter().filter(|field| mentions(&self.text, field)).map(note).collect()
    }

    pub fn render(&self, reading: &Reading, audience: Audience) -> Rendered {
        let text = match &self.parsed {
            Parsed::Jinja(parsed) => jinja::render(parsed, &self.name, reading),
            Parsed::Go(parsed, dialect) => {
                let text =
                    parsed.render(&dot(*dialect, reading), &mut reading.clone(), Limits::default());
                text.map_err(|error| self.render_error(&error))
            }
        };
        let reads = reading.finish();

        let has_secrets = reads.may_include_secrets() || !reading.options.variables.is_empty();
        let text = text.map_err(|RenderError { summary, with_data }| {
if has_secrets && audience == Audience::Log && summary != with_data {
format!("{summary}: the cause may quote a secret, so only `rutter template -dry` shows it")
} else { with_data }
});

        let error = |cause, what: &str| UpdateError {
            cause,
            detail: format!("{}: {what}; the file stays as it is", self.name),
        };
        let text = match (&reads.unavailable, &reads.awaited) {
            (Some(why), _) => Err(error(Cause::Other(why.cause), &why.detail)),
            (_, Some(what)) => Err(error(Cause::WaitsForKey, what)),
            _ => text.map_err(|what| error(Cause::NotRendered, &what)),
        };
        Rendered { text, reads }
    }

    fn render_error(&self, error: &TemplateError) -> RenderError {
        // The error of a function begins with its name. A word that the template itself contains is not data.
        let function = error.what.split_once(':').map(|(name, _)| name);
        let summary = match function.filter(|name| mentions(&self.text, name)) {
            Some(function) => format!("line {}: {function}", error.line),
            None => format!("line {}", error.line),
        };

        RenderError { summary, with_data: error.to_string() }
    }
}

/// The data that a template of Go begins with.
pub fn dot(dialect: Dialect, reading: &Reading) -> Value {
    match dialect {
        Dialect::ConsulTemplate | Dialect::Sockaddr => Value::Nil,
        Dialect::Nixy => nixy::config(reading),
        Dialect::Bamboo => bamboo::data(reading),
    }
}

fn mentions(text: &str, word: &str) -> bool {
    text.match_indices(word)
        .any(|(at, _)| !text[at + word.len()..].starts_with(char::is_alphanumeric))
}

fn recognised(name: &str, text: &str) -> Result<Syntax, String> {
    let has = |words: &[&str]| words.iter().any(|word| mentions(text, word));
    let has_statement = text.split("{%").skip(1).any(|rest| {
        let word = rest.trim_start_matches(['-', '+', ' ']).split(' ').next();
        matches!(
            word,
            Some("for" | "if" | "set" | "macro" | "include" | "import" | "from" | "extends")
        )
    });
    match Path::new(name).extension().and_then(|extension| extension.to_str()) {
        Some("j2" | "jinja" | "jinja2") => Ok(Syntax::Jinja),
        Some("ctmpl") => Ok(Syntax::Go(Dialect::ConsulTemplate)),
        _ if has_statement => Ok(Syntax::Jinja),
        _ if !has(&[".Apps", ".Xproxy", ".MergeAppsByLabel"]) => {
            Ok(Syntax::Go(Dialect::ConsulTemplate))
        }
        _ => match (has(OF_NIXY), has(OF_BAMBOO)) {
            (true, false) => Ok(Syntax::Go(Dialect::Nixy)),
            (false, true) => Ok(Syntax::Go(Dialect::Bamboo)),
            _ => Err("it can be a template of nixy or of bamboo; set `syntax`".to_owned()),
        },
    }
}
