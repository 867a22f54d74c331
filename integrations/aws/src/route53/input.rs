//! What the operations read: the parameters of a request, and the zones in a view.

use super::error::{invalid, no_such_zone};
use super::paths;
use super::xml::{self, Document};
use crate::Settings;
use bytes::Bytes;
use catalog::cloud_map::Directory;
use catalog::{Authorizer, View};
use gocompat::xml::Element;
use model::cloud_map::{HostedZone, Namespace, Service};
use model::{Instance, Row};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;

/// An authenticated request, and the view that it reads.
pub struct Input {
    pub call: Call,
    pub settings: Arc<Settings>,
    pub body: Bytes,
    pub view: Arc<View>,
    pub auth: Authorizer,
}

/// A zone and the namespace that owns it.
#[derive(Clone, Copy)]
pub struct Zone<'v> {
    pub namespace: &'v Namespace,
    pub hosted: &'v HostedZone,
}

/// A part of a sorted list.
pub struct Page<T> {
    pub items: Vec<T>,
    /// The first item of the next page.
    pub next: Option<T>,
}

impl<T> Page<T> {
    /// The first `size` items.
    pub fn of(items: impl IntoIterator<Item = T>, size: usize) -> Page<T> {
        let mut rest = items.into_iter();
        Page { items: rest.by_ref().take(size).collect(), next: rest.next() }
    }
}

impl Input {
    /// The response, whose root element is the operation's name with `Response`.
    pub fn respond(&self, content: impl FnOnce(&mut Document)) -> Vec<u8> {
        Document::write(&format!("{}Response", self.call.endpoint.pattern), content)
    }

    pub fn directory(&self) -> Result<Directory<'_>, Problem> {
        Ok(self.view.cloud_map(self.auth.tenant())?)
    }

    /// A parameter in the path, by its position.
    pub fn in_path(&self, nth: usize) -> &str {
        paths::parameter(&self.call.rest, nth)
    }

    /// A parameter in the query string.
    pub fn optional(&self, name: &str) -> Option<&str> {
        self.call.query.given(name)
    }

    /// The same if it must be there.
    pub fn required(&self, name: &str) -> Result<&str, Problem> {
        self.optional(name).ok_or_else(|| invalid(format!("The parameter {name} is required")))
    }

    /// The size of a page: `maxitems`, but at most `most`, which is also the default.
    pub fn page_size(&self, most: usize) -> Result<usize, Problem> {
        let Some(text) = self.call.query.first("maxitems") else { return Ok(most) };
        match text.parse::<u64>() {
            Ok(size @ 1..) => Ok(most.min(usize::try_from(size).unwrap_or(most))),
            _ => Err(invalid("The parameter maxitems must be a positive integer")),
        }
    }

    /// The body, whose root element must be the operation's name with `Request`.
    pub fn document(&self) -> Result<Element, Problem> {
        let malformed = |why: String| invalid(format!("Invalid XML; {why}"));
        let root = xml::parse(&self.body).map_err(malformed)?;
        let expected = format!("{}Request", self.call.endpoint.pattern);
        match root.name == expected {
            true => Ok(root),
            false => Err(malformed(format!("the root element must be {expected}"))),
        }
    }

    /// The zones of all regions, by id.
    pub fn zones(&self) -> Result<Vec<Zone<'_>>, Problem> {
        let mut zones: Vec<Zone<'_>> = self.unsorted_zones()?.collect();
        zones.sort_by_key(|zone| &zone.hosted.id);
        Ok(zones)
    }

    /// A zone by its id, with or without `/hostedzone/`.
    pub fn zone(&self, id: &str) -> Result<Zone<'_>, Problem> {
        let id = paths::bare(id);
        let found = self.unsorted_zones()?.find(|zone| zone.hosted.id.as_str() == id);
        found.ok_or_else(|| no_such_zone(id))
    }

    /// The instances of a service that the caller may read.
    pub fn instances(&self, service: &Service) -> Result<Vec<&Arc<Row<Instance>>>, Problem> {
        let directory = self.directory()?;
        let namespace = directory.namespace(&service.namespace);
        let may_read = namespace.is_some_and(|it| self.auth.reads_in_namespace(it, service));

        Ok(if may_read { directory.instances(&service.id) } else { Vec::new() })
    }

    fn unsorted_zones(&self) -> Result<impl Iterator<Item = Zone<'_>>, Problem> {
        let namespaces =
            self.directory()?.namespaces().filter(|row| self.auth.sees_namespace(&row.name));
        Ok(namespaces.filter_map(|row| Some(Zone { namespace: row, hosted: row.zone.as_ref()? })))
    }
}
