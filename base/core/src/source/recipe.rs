//! Instances that are made each time they are needed, so that a large source keeps no copy of the catalog's rows.

use super::Listed;
use algorithms::sync::lock;
use model::ServiceName;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

/// Makes the instances of an item from what the source keeps anyway. It is equal only to its clones.
#[derive(Clone)]
pub struct Recipe(Arc<Inner<Make>>);

type Make = dyn Fn() -> Vec<Listed> + Send + Sync;

struct Inner<F: ?Sized> {
    service: ServiceName,
    count: usize,
    cached: Mutex<Weak<CachedInstances>>,
    make: F,
}

/// The result of a recipe; see [`Recipe::cache`].
#[derive(Debug)]
pub struct CachedInstances(Vec<Listed>);

impl Recipe {
    /// `make` must return the same `count` instances each time. All must be of this service, and none may be a proxy,
    /// which would need the permission for another service too.
    pub fn new(
        service: ServiceName,
        count: usize,
        make: impl Fn() -> Vec<Listed> + Send + Sync + 'static,
    ) -> Recipe {
        Recipe(Arc::new(Inner { service, count, cached: Mutex::default(), make }))
    }

    /// The service of all its instances.
    pub fn service(&self) -> &ServiceName {
        &self.0.service
    }

    /// Takes the instances that the recipe makes. It clones them instead of making them again, for as long as the
    /// caller keeps the returned value.
    #[must_use]
    pub fn cache(&self, instances: Vec<Listed>) -> Arc<CachedInstances> {
        let cached = Arc::new(CachedInstances(instances));
        *lock(&self.0.cached) = Arc::downgrade(&cached);
        cached
    }

    pub(super) fn count(&self) -> usize {
        self.0.count
    }

    pub(super) fn make(&self) -> Vec<Listed> {
        let cached = lock(&self.0.cached).upgrade();
        match cached {
            Some(cached) => cached.0.clone(),
            None => (self.0.make)(),
        }
    }
}

impl PartialEq for Recipe {
    fn eq(&self, other: &Recipe) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for Recipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.make().fmt(f)
    }
}
