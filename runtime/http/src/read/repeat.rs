//! Decides whether the response to a read is also right for a later request that is the same.
//!
//! It checks what can change between the two: the leader, the permissions, the rows and their index. In any doubt, the request
//! takes the ordinary path.

use super::{IndexInput, IndexOf, ReadFormat, ReadOptions};
use crate::access::remembered::{RememberedToken, TokenSource};
use crate::cache::ReadInfo;
use crate::call::Call;
use crate::context::Context;
use crate::target::Query;
use catalog::{Authorizer, View};
use http::HeaderMap;
use model::Index;
use rutter_core::LeaderContact;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A read that was answered from the cache, with the view in which that happened.
pub(crate) struct CacheHit {
    pub call: Box<Call>,
    pub(super) format: &'static dyn ReadFormat,
    pub(super) index_of: IndexOf,
    pub(super) options: ReadOptions,
    pub(super) view: Arc<View>,
    pub(super) info: Arc<ReadInfo>,
    pub(super) index: Index,
}

/// All that a response depends on besides its request. It keeps no view alive.
pub(crate) struct Preconditions {
    format: &'static dyn ReadFormat,
    options: ReadOptions,
    token: RememberedToken,
    info: Arc<ReadInfo>,
    omissions: Omissions,
    /// The index in the response, which can move although the rows stay the same.
    index: Index,
    index_of: IndexOf,
    query: Query,
    rest: Vec<u8>,
    /// The index of the last view in which `index` was confirmed.
    confirmed_at: AtomicU64,
}

/// What the server of a client agent withholds from it.
#[derive(PartialEq, Eq)]
struct Omissions {
    is_view_filtered: bool,
    is_result_incomplete: bool,
}

impl Omissions {
    fn of(view: &View, auth: &Authorizer, info: &ReadInfo) -> Omissions {
        Omissions {
            is_view_filtered: view.is_filtered(),
            is_result_incomplete: view.omits(auth, &info.watches),
        }
    }
}

/// The circumstances of a request that may get the same response.
pub(crate) struct Confirmation {
    pub auth: Authorizer,
    contact: LeaderContact,
}

impl CacheHit {
    /// The approximate memory that its preconditions need for the catalog's keys and the parameters.
    pub fn size(&self) -> usize {
        size_of_val(&*self.info.watches)
            + self.call.query.pairs().count() * size_of::<[String; 2]>()
    }

    /// The preconditions of the response, whose headers must be complete by now. `None` if it must not be repeated.
    pub fn into_preconditions(self, source: TokenSource) -> Option<Preconditions> {
        let CacheHit { call, format, index_of, options, view, info, index } = self;

        // Some headers come from the latest view, so they may not belong to the view of the body.
        if call.is_for_server() || !Arc::ptr_eq(&view, &call.here().reader.view()) {
            return None;
        }

        let auth = view.authorizer(&call.token);
        Some(Preconditions {
            format,
            options,
            token: RememberedToken::of(&call, source, &auth)?,
            omissions: Omissions::of(&view, &auth, &info),
            info,
            index,
            index_of,
            query: call.query,
            rest: call.rest,
            confirmed_at: AtomicU64::new(view.index().0),
        })
    }
}

impl Preconditions {
    /// Checks that all of them still hold.
    pub fn confirm(&self, context: &Context) -> Option<Confirmation> {
        let reader = &*context.datacenters.here().reader;
        let view = self.options.view_at_once(reader)?;
        let contact = self.options.contact(reader);
        if !contact.has_leader || !self.info.is_valid_at(view.index(), reader.marks()?) {
            return None;
        }

        let auth = self.token.confirm(context, &view)?;
        let is_same = Omissions::of(&view, &auth, &self.info) == self.omissions
            && self.has_same_index(&view, &auth);
        is_same.then_some(Confirmation { auth, contact })
    }

    /// Updates the headers that say how current the response is.
    pub fn renew(&self, headers: &mut HeaderMap, confirmation: &Confirmation) {
        self.format.renew(headers, &self.options, confirmation.contact.age);
    }

    fn has_same_index(&self, view: &View, auth: &Authorizer) -> bool {
        if self.confirmed_at.load(Ordering::Relaxed) == view.index().0 {
            return true;
        }

        let input =
            IndexInput { view, tenant: auth.tenant(), query: &self.query, rest: &self.rest };
        let is_same = (self.index_of)(&input).is_ok_and(|index| index == self.index);
        if is_same {
            self.confirmed_at.store(view.index().0, Ordering::Relaxed);
        }
        is_same
    }
}
