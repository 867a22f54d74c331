//! Fills in the template of a prepared query for a name. The error texts are Consul's.

use gocompat::filter::Groups;
use gocompat::interpolation::{InterpolationError, Scope, interpolate};
use model::{PreparedQuery, ServiceQuery, Text, TextMap};

/// The only type of template.
const NAME_PREFIX_MATCH: &str = "name_prefix_match";

/// The most bytes that all interpolated texts of a query may have.
const MAX_BYTES: usize = 1 << 20;

/// Why a query template is invalid, in Consul's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// No template has this type.
    #[error("Bad Template.Type '{0}'")]
    UnknownType(String),
    /// Its regular expression or one of its fields cannot be evaluated.
    #[error("{0}")]
    Invalid(String),
}

/// Checks that a query can be filled in, if it is a template.
pub fn check_template(query: &PreparedQuery) -> Result<(), TemplateError> {
    match query.template.kind.as_str() {
        "" => Ok(()),
        NAME_PREFIX_MATCH => fill(query, &query.name).map(drop).map_err(TemplateError::Invalid),
        other => Err(TemplateError::UnknownType(other.to_owned())),
    }
}

/// The instances that a template selects for a name.
pub(super) fn fill(query: &PreparedQuery, name: &str) -> Result<ServiceQuery, String> {
    let groups = match query.template.regexp.as_str() {
        "" => Vec::new(),
        regexp => Groups::compile(regexp).map_err(|why| format!("Bad Regexp: {why}"))?.find(name),
    };
    let mut filler = Filler { name, prefix: &query.name, groups, bytes: 0 };
    let mut service = query.service.clone();
    filler.text(&mut service.service, || "Service".to_owned())?;
    filler.text(&mut service.sameness_group, || "SamenessGroup".to_owned())?;
    filler.list(&mut service.failover.datacenters, "Failover.Datacenters")?;
    for (at, to) in service.failover.targets.iter_mut().flatten().enumerate() {
        filler.text(&mut to.peer, || format!("Failover.Targets[{at}].Peer"))?;
        filler.text(&mut to.datacenter, || format!("Failover.Targets[{at}].Datacenter"))?;
    }
    filler.list(&mut service.ignored_checks, "IgnoreCheckIDs")?;
    filler.text(&mut service.near, || "Near".to_owned())?;
    filler.list(&mut service.tags, "Tags")?;
    filler.map(&mut service.node_meta, "NodeMeta")?;
    filler.map(&mut service.service_meta, "ServiceMeta")?;
    filler.text(&mut service.peer, || "Peer".to_owned())?;
    if query.template.removes_empty_tags {
        service.tags.get_or_insert_default().retain(|tag| !tag.is_empty());
    }
    Ok(service)
}

struct Filler<'q> {
    name: &'q str,
    prefix: &'q str,
    groups: Vec<&'q str>,
    bytes: usize,
}

impl Scope for Filler<'_> {
    fn variable(&self, name: &str) -> Option<&str> {
        match name {
            "name.full" => Some(self.name),
            "name.prefix" => Some(self.prefix),
            // The prefix matches without case, but as in Consul it is removed only in its own.
            "name.suffix" => Some(self.name.strip_prefix(self.prefix).unwrap_or(self.name)),
            "agent.segment" => Some(""),
            _ => None,
        }
    }

    fn call(&self, name: &str, argument: i64) -> Option<&str> {
        let group = usize::try_from(argument).ok().and_then(|at| self.groups.get(at).copied());
        (name == "match").then(|| group.unwrap_or_default())
    }
}

impl Filler<'_> {
    fn text(&mut self, text: &mut Text, path: impl FnOnce() -> String) -> Result<(), String> {
        if !text.contains("${") {
            return Ok(());
        }
        let filled = interpolate(text, self).map_err(|error| {
            let what = match error {
                InterpolationError::Syntax(..) => "format",
                InterpolationError::Evaluation(..) => "evaluation for",
            };
            format!("Bad {what} '{text}' in Service.{}: {error}", path())
        })?;
        self.bytes += filled.len();
        if self.bytes > MAX_BYTES {
            return Err(format!("The template makes more than {MAX_BYTES} bytes of this name"));
        }
        *text = filled.into();
        Ok(())
    }

    fn list(&mut self, list: &mut Option<Vec<Text>>, path: &str) -> Result<(), String> {
        let mut texts = list.iter_mut().flatten().enumerate();
        texts.try_for_each(|(at, text)| self.text(text, || format!("{path}[{at}]")))
    }

    fn map(&mut self, map: &mut Option<TextMap>, path: &str) -> Result<(), String> {
        let Some(map) = map else { return Ok(()) };
        let pairs = map.iter().map(|(key, value)| {
            let mut value = value.clone();
            self.text(&mut value, || format!("{path}[{key}]")).map(|()| (key.clone(), value))
        });
        *map = pairs.collect::<Result<_, _>>()?;
        Ok(())
    }
}
