//! Reads the annotations of consul-k8s. An invalid annotation is reported, and counts as absent.
//!
//! Source: Consul, "Service Sync for Consul on Kubernetes".

use super::objects::{Kind, Service};
use super::settings::Config;
use model::Text;

/// The most bytes of a name.
const MAX_NAME: usize = 255;

/// The most tags and the most keys of metadata, and the most bytes of each. They are limited because every
/// instance of the Service carries all of them.
const MAX_ENTRIES: usize = 64;
const MAX_ENTRY: usize = 4096;

/// The most characters of an invalid value that an error quotes.
const MAX_QUOTED: usize = 40;

/// What the annotations of a Service request.
#[derive(Debug, Default)]
pub struct Annotations<'s> {
    pub is_synced: bool,
    pub name: Annotated<&'s str>,
    pub port: Option<DefaultPort<'s>>,
    pub tags: Vec<Text>,
    pub meta: Vec<(Text, Text)>,
    pub weight: Option<i64>,
    /// What is wrong, each beginning with the annotation's name.
    pub errors: Vec<String>,
}

/// The value of one annotation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Annotated<T> {
    #[default]
    Absent,
    Invalid,
    Valid(T),
}

impl<T> Annotated<T> {
    fn valid(self) -> Option<T> {
        match self {
            Annotated::Valid(value) => Some(value),
            Annotated::Absent | Annotated::Invalid => None,
        }
    }
}

/// The port that a client gets unless it asks for a port by name.
#[derive(Debug, Clone, Copy)]
pub enum DefaultPort<'s> {
    Named(&'s str),
    Number(u16),
}

/// Reads the annotations of a Service. If it is not synced, only `service-sync` is read.
pub fn read<'s>(service: &'s Service, config: &Config) -> Annotations<'s> {
    let mut parser = Parser { service, errors: Vec::new() };

    let by_default = config.syncs_by_default && !matches!(service.kind, Kind::ExternalName(_));
    let is_synced = parser
        .parse("service-sync", "true or false", |text| gocompat::number::parse_bool(text).ok());
    if !is_synced.valid().unwrap_or(by_default) {
        return Annotations { errors: parser.errors, ..Annotations::default() };
    }

    let name = parser.parse("service-name", "one line of 1 to 255 bytes", parse_name);
    let port = parser.parse("service-port", "a number or the name of one of its ports", |text| {
        parse_port(text, service)
    });
    let weight = parser.parse("service-weight", "from 1 to 65535", parse_positive);
    let mut errors = parser.errors;

    let tags = service.annotation("service-tags").map(split_tags).unwrap_or_default();
    let tags = bounded("service-tags", tags, |tag| tag.len(), &mut errors);

    let meta = service.annotations.iter().filter_map(|(key, value)| {
        Some((Text::new(key.strip_prefix("service-meta-")?), value.clone()))
    });
    let meta = bounded("service-meta", meta.collect(), |(_, value)| value.len(), &mut errors);

    Annotations {
        is_synced: true,
        name,
        port: port.valid(),
        tags,
        meta,
        weight: weight.valid().map(i64::from),
        errors,
    }
}

/// Parses the annotations of one Service, and collects their errors.
struct Parser<'s> {
    service: &'s Service,
    errors: Vec<String>,
}

impl<'s> Parser<'s> {
    /// Parses the annotation `name`. If it is invalid, records an error in which `rule` describes the accepted values.
    fn parse<T>(
        &mut self,
        name: &str,
        rule: &str,
        parse: impl FnOnce(&'s str) -> Option<T>,
    ) -> Annotated<T> {
        let Some(text) = self.service.annotation(name).map(str::trim) else {
            return Annotated::Absent;
        };

        match parse(text) {
            Some(value) => Annotated::Valid(value),
            None => {
                let quoted = String::from_iter(text.chars().take(MAX_QUOTED));
                self.errors.push(format!("{name} must be {rule}, not {quoted:?}"));
                Annotated::Invalid
            }
        }
    }
}

fn parse_name(text: &str) -> Option<&str> {
    let is_valid = (1..=MAX_NAME).contains(&text.len()) && !text.contains(char::is_control);
    is_valid.then_some(text)
}

fn parse_port<'s>(text: &'s str, service: &Service) -> Option<DefaultPort<'s>> {
    if let Some(number) = parse_positive(text) {
        return Some(DefaultPort::Number(number));
    }

    let is_declared = service.ports.iter().any(|port| port.name.as_str() == text);
    is_declared.then_some(DefaultPort::Named(text))
}

fn parse_positive(text: &str) -> Option<u16> {
    let number = gocompat::number::parse_int(text).ok()?;
    u16::try_from(number).ok().filter(|number| *number > 0)
}

/// Splits at commas, except for `\,`.
fn split_tags(text: &str) -> Vec<Text> {
    let mut tags: Vec<String> = Vec::new();
    for chunk in text.split(',') {
        match tags.last_mut().filter(|last| last.ends_with('\\')) {
            Some(last) => *last = format!("{},{chunk}", &last[..last.len() - 1]),
            None => tags.push(chunk.to_owned()),
        }
    }
    tags.iter().map(|it| it.trim()).filter(|it| !it.is_empty()).map(Text::new).collect()
}

/// Drops the entries that are too long or too many, and reports that in `errors`.
fn bounded<T>(
    name: &str,
    mut all: Vec<T>,
    bytes: fn(&T) -> usize,
    errors: &mut Vec<String>,
) -> Vec<T> {
    let given = all.len();
    all.retain(|it| bytes(it) <= MAX_ENTRY);
    all.truncate(MAX_ENTRIES);

    if all.len() < given {
        errors.push(format!(
            "{name} may have {MAX_ENTRIES} entries of {MAX_ENTRY} bytes; others are left out"
        ));
    }
    all
}
