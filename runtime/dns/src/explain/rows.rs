//! Obtains the encoded rows from which a response is explained.

use crate::encoded::{EncodedView, Encoder, Part, QueryRequest};
use crate::table::Table;
use catalog::{IfCached, NotCached, View};
use model::Folded;
use std::cell::Cell;
use std::sync::Arc;

/// Where the rows for one explanation come from.
pub(super) struct RowSource<'r> {
    pub view: Arc<View>,
    pub encoder: &'r Encoder,
    /// The table, if it shows this view with this encoder's settings.
    pub table: Option<&'r Table>,
    /// The last rows that were needed and not held.
    pub not_cached: Cell<Option<NotCached>>,
}

impl RowSource<'_> {
    /// An encoded view with a part; `None` if its rows are not held.
    pub fn with_part(&self, part: &Part) -> Option<Arc<EncodedView>> {
        let encoded = match self.table {
            Some(table) => table.with_part_of(&self.view, part),
            None => self.encoder.build(&self.view, part).map(Arc::new),
        };

        encoded.map_err(|missing| self.not_cached.set(Some(missing))).ok()
    }

    /// Only the rows under one key. If they are not held, the response says that they cannot be reached.
    pub fn of_key(&self, scheme: usize, key: &[u8]) -> EncodedView {
        let key = Folded::new(&String::from_utf8_lossy(key));
        let encoded = self.encoder.build_key(&self.view, scheme, &key);
        encoded.unwrap_or_else(|_| self.encoder.empty(&self.view))
    }

    /// The result of a prepared query, from an execution in this view.
    pub fn of_query(&self, request: &QueryRequest) -> IfCached<EncodedView> {
        let view = &self.view;
        let result = match request.resolve(view)? {
            Ok(query) => Ok(self.encoder.encode_execution(view, &query, request)?),
            Err(absence) => Err(absence),
        };
        request.answerable_from(&self.encoder.empty(view), view, result)
    }
}
