//! The key of a cached response: all that the response depends on besides the catalog.

use crate::target::Query;
use catalog::Authorizer;
use catalog::acl::Fingerprint;
use model::Tenant;
use std::hash::{Hash, Hasher};

/// The callers that get the same response to the same request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Audience {
    /// All callers whose permissions hide nothing that this read could return, whatever else they allow.
    Unrestricted(Tenant),
    /// The callers with exactly these permissions.
    Restricted(Fingerprint),
}

impl Audience {
    /// The audience of a caller.
    pub fn of(auth: &Authorizer, sees_all: bool) -> Audience {
        match sees_all {
            true => Audience::Unrestricted(auth.tenant()),
            false => Audience::Restricted(auth.fingerprint()),
        }
    }
}

/// The cache key of a read.
pub struct ReadKey<'c> {
    /// The path, as sent.
    pub path: &'c str,
    /// The query string.
    pub query: &'c Query,
    /// Parameters that do not change the response.
    pub ignored: &'static [&'static str],
    /// Who may get the response.
    pub audience: Audience,
}

/// A [`ReadKey`] in an entry of the cache.
pub(super) struct OwnedKey {
    path: Box<str>,
    pairs: Vec<(Box<str>, Box<str>)>,
    audience: Audience,
}

impl<'c> ReadKey<'c> {
    fn pairs(&self) -> impl Iterator<Item = (&'c str, &'c str)> + use<'c> {
        let ignored = self.ignored;
        self.query.pairs().filter(move |(name, _)| !ignored.contains(name))
    }

    /// The approximate memory of its owned form.
    pub(super) fn size(&self) -> usize {
        self.path.len()
            + self.pairs().map(|(name, value)| name.len() + value.len() + 32).sum::<usize>()
    }

    pub(super) fn to_owned(&self) -> OwnedKey {
        let pairs = self.pairs().map(|(name, value)| (name.into(), value.into()));
        OwnedKey { path: self.path.into(), pairs: pairs.collect(), audience: self.audience }
    }
}

impl Hash for ReadKey<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.path.hash(hasher);
        self.pairs().for_each(|pair| pair.hash(hasher));
        self.audience.hash(hasher);
    }
}

impl OwnedKey {
    pub fn equals(&self, key: &ReadKey) -> bool {
        let pairs = self.pairs.iter().map(|(name, value)| (&**name, &**value));
        self.audience == key.audience && *self.path == *key.path && pairs.eq(key.pairs())
    }
}
