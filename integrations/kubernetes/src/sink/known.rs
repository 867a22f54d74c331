//! Keeps the objects of one kind in the sink's namespace, from events and from the responses to writes.
//!
//! Each write names the version or the uid that it has seen, so it never replaces a newer object.

use crate::client::{ApiError, within};
use crate::watched::{Change, Watched, version};
use http::StatusCode;
use kube::api::{Api, DeleteParams, PostParams, Preconditions, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::debug;

/// How long a write may take, with the webhooks that admit it.
const WRITE_LIMIT: Duration = Duration::from_secs(15);

/// A local copy of the objects of one kind, through which they are also written.
pub struct Known<K> {
    api: Api<K>,
    all: BTreeMap<ObjectKey, K>,
    service_of: fn(&K) -> String,
}

/// Sorts the objects by the Service that they belong to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ObjectKey {
    service: String,
    name: String,
}

impl<K> Known<K>
where
    K: Resource<DynamicType = ()>
        + Clone
        + PartialEq
        + Serialize
        + DeserializeOwned
        + std::fmt::Debug
        + Send
        + 'static,
{
    /// `service_of` returns the name of the Service to which an object belongs.
    pub fn new(api: Api<K>, service_of: fn(&K) -> String) -> Known<K> {
        Known { api, all: BTreeMap::new(), service_of }
    }

    /// The names of the Services that have objects. A name may be repeated.
    pub fn service_names(&self) -> impl Iterator<Item = &String> {
        self.all.keys().map(|key| &key.service)
    }

    /// The objects of one Service.
    pub fn of<'k>(&'k self, service: &'k str) -> impl Iterator<Item = &'k K> {
        let first = ObjectKey { service: service.to_owned(), name: String::new() };

        self.all
            .range(first..)
            .take_while(move |(key, _)| key.service == service)
            .map(|(_, object)| object)
    }

    /// Lists the objects that a label selector matches, and returns their later changes.
    pub async fn list(&mut self, labels: Option<&str>) -> Result<Watched<K>, ApiError> {
        let api = self.api.clone();

        Watched::list(api, labels, |object| self.insert(object)).await
    }

    /// Applies a watch event, and returns the names of the Services that it concerns. An event that is not newer than
    /// our copy, such as the echo of our own write, concerns none.
    pub fn on_change(&mut self, change: Change<K>) -> Vec<String> {
        let (Change::Put(object) | Change::Deleted(object)) = &change;
        let key = self.key(object);

        let version_of = |object: &K| version(object.meta().resource_version.as_ref());
        let known = self.all.get(&key);
        if known.is_some_and(|known| version_of(known) >= version_of(object)) {
            return Vec::new();
        }

        // If an edited slice is unknown under this key, its label may have named another Service before. That Service
        // has then lost the slice, and is concerned too.
        let mut concerned = vec![key.service.clone()];
        if known.is_none() && object.meta().generation > Some(1) {
            let moved = self.all.extract_if(.., |former, _| former.name == key.name);
            concerned.extend(moved.map(|(former, _)| former.service));
        }

        match change {
            Change::Put(object) => self.insert(object),
            Change::Deleted(_) => drop(self.all.remove(&key)),
        }
        concerned
    }

    /// Creates or replaces an object, unless it already has this content.
    pub async fn put(&mut self, object: K) -> Result<K, ApiError> {
        if self.all.get(&self.key(&object)) == Some(&object) {
            return Ok(object);
        }

        let name = object.name_any();
        debug!(kind = %K::kind(&()), name, "object is written");

        let how = PostParams { field_manager: Some("rutter".to_owned()), ..PostParams::default() };
        let written = match object.uid() {
            Some(_) => within(WRITE_LIMIT, self.api.replace(&name, &how, &object)).await?,
            None => within(WRITE_LIMIT, self.api.create(&how, &object)).await?,
        };

        self.insert(written.clone());
        Ok(written)
    }

    /// Deletes an object unless it has changed meanwhile. An object that is already gone is no error.
    pub async fn delete(&mut self, object: &K) -> Result<(), ApiError> {
        let name = object.name_any();
        debug!(kind = %K::kind(&()), name, "object is deleted");

        let seen = Preconditions { uid: object.uid(), resource_version: object.resource_version() };
        let how = DeleteParams::default().preconditions(seen);
        if let Err(failure) = within(WRITE_LIMIT, self.api.delete(&name, &how)).await
            && !failure.has_status(StatusCode::NOT_FOUND)
        {
            return Err(failure);
        }

        self.all.remove(&self.key(object));
        Ok(())
    }

    fn insert(&mut self, mut object: K) {
        // The managed fields are large, and the API server keeps them when a write has none.
        object.meta_mut().managed_fields = None;
        self.all.insert(self.key(&object), object);
    }

    fn key(&self, object: &K) -> ObjectKey {
        ObjectKey { service: (self.service_of)(object), name: object.name_any() }
    }
}
