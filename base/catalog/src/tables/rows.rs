//! The interface of all tables, and the code that is generated from their list.

use crate::replica::{Gets, Needs, Readable, Writing};
use crate::state::{State, Tx};
use crate::{
    CheckKey, ConfigEntryKey, InstanceKey, Interest, KvRowKey, NodeKey, ServiceKey, Watch,
};
use imbl::OrdMap;
use model::Tenant;

/// A replicated table. Only [`Tx`] writes it, so that every change can be rolled back and is in the
/// history.
pub(crate) trait Rows {
    /// The key of a row.
    type Key: Clone + OfTenant;
    /// A row without its key.
    type Row: Clone;

    /// The name of the table in metrics; `None` if its rows are parts of those of another table.
    const COUNTED: Option<&'static str> = None;
    /// The narrowest interest that has the whole table.
    const INTEREST: fn(Tenant) -> Interest;
    /// Whether a client agent needs a row; by default, if it holds the whole table.
    const NEEDED: Needed<Self> = |needs, key, _, _| needs.has(Self::INTEREST(key.tenant()));
    /// The key that each change of the table touches.
    const WATCH: Option<fn(Tenant) -> Watch> = None;
    /// What else a change touches on a client agent, given the old and the new row.
    const TOUCH: Touch<Self> = |_, _, _, _| {};
    /// Whether the tokens of an agent may know of a row; without a row, whether the key alone shows that. It has no
    /// default, so that a new table does not compile without its rule.
    const VISIBLE: Visible<Self>;
    /// The same for a node whose tokens do not limit what it receives.
    const VISIBLE_UNFILTERED: Visible<Self> = |_, _, _| true;
    /// Removes the secrets from a row for an agent.
    const REDACT: fn(Readable, &mut Self::Row) = |_, _| {};
    /// Whether an agent learns that rows of [`Rows::INTEREST`] were left out.
    const REPORTS_HIDDEN: bool = false;
    /// Whether the history has its changes.
    const IN_HISTORY: bool = true;
    /// The name of a row in the audit; `None` for rows that only serve others.
    const NAME: Name<Self> = |_| None;
    /// Copies what a restore of this format keeps from the running state into the backup.
    const KEEP: fn(&State, &mut State, u32) = |_, _, _| {};

    /// Returns a row.
    fn get(state: &State, key: &Self::Key) -> Option<Self::Row>;

    /// Writes a row, or removes it, and updates the indexes that are derived from it.
    fn put(state: &mut State, key: &Self::Key, row: Option<Self::Row>);

    /// All rows, in the order of their keys.
    fn all(state: &State) -> impl Iterator<Item = (Self::Key, Self::Row)>;

    /// The number of rows.
    fn count(state: &State) -> usize;

    /// The estimated size of a row in history, without the constant part.
    fn weight(_key: &Self::Key, _row: Option<&Self::Row>) -> u64 {
        0
    }
}

type MaybeRow<T> = Option<<T as Rows>::Row>;
pub(super) type Needed<T> = fn(Needs, &<T as Rows>::Key, &<T as Rows>::Row, Gets) -> bool;
pub(super) type Touch<T> = fn(&mut Writing, &<T as Rows>::Key, &MaybeRow<T>, &MaybeRow<T>);
pub(super) type Visible<T> = fn(Readable, &<T as Rows>::Key, Option<&<T as Rows>::Row>) -> bool;
pub(super) type Name<T> = fn(&<T as Rows>::Key) -> Option<String>;

/// The types and the access of a table that is a map in the state. With `plain`, nothing is derived from its rows.
macro_rules! stored_in {
    (plain $field:ident: $key:ty => $row:ty) => {
        stored_in!($field: $key => $row);

        #[inline]
        fn put(state: &mut State, key: &$key, row: Option<$row>) {
            super::rows::replace(&mut state.$field, key, row);
        }
    };
    ($($field:ident).+: $key:ty => $row:ty) => {
        type Key = $key;
        type Row = $row;

        #[inline]
        fn get(state: &State, key: &$key) -> Option<$row> {
            state.$($field).+.get(key).cloned()
        }

        fn all(state: &State) -> impl Iterator<Item = ($key, $row)> {
            super::rows::pairs(&state.$($field).+)
        }

        fn count(state: &State) -> usize {
            state.$($field).+.len()
        }
    };
}
pub(super) use stored_in;

/// A key, which begins with its tenant.
pub(crate) trait OfTenant {
    fn tenant(&self) -> Tenant;
}

macro_rules! of_tenant {
    ($($($key:ty),+: $it:pat => $tenant:expr;)*) => {$($(impl OfTenant for $key {
        fn tenant(&self) -> Tenant {
            let $it = self;
            $tenant
        }
    })+)*};
}

of_tenant! {
    (): () => Tenant::DEFAULT;
    Tenant: it => *it;
    CheckKey, ConfigEntryKey, InstanceKey, KvRowKey, NodeKey, ServiceKey: it => it.tenant;
}

impl<First: OfTenant, Second> OfTenant for (First, Second) {
    fn tenant(&self) -> Tenant {
        self.0.tenant()
    }
}

/// What a table declares about itself as a whole.
pub(crate) struct Declared {
    pub interest: fn(Tenant) -> Interest,
    pub watch: Option<fn(Tenant) -> Watch>,
    pub reports_hidden: bool,
    pub keep: fn(&State, &mut State, u32),
    pub rows: fn(&State) -> Box<dyn Iterator<Item = Before> + '_>,
}

/// A table in the list `each_table`, which therefore has a variant of [`Before`].
pub(crate) trait Listed: Rows {
    /// Records a row before a change.
    fn before(key: Self::Key, row: Option<Self::Row>) -> Before;
}

macro_rules! define {
    ($($number:literal $name:ident: $table:ty;)*) => {
        /// A row before a change; `None` if it did not exist.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub(crate) enum Before {
            $($name(<$table as Rows>::Key, Option<<$table as Rows>::Row>),)*
        }

        /// The key of a row in any table.
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum RowKey {
            $($name(<$table as Rows>::Key),)*
        }

        /// All tables, in the order of the list.
        pub(crate) const TABLES: &[Declared] = &[$(Declared {
            interest: <$table>::INTEREST,
            watch: <$table>::WATCH,
            reports_hidden: <$table>::REPORTS_HIDDEN,
            keep: <$table>::KEEP,
            rows: |state| Box::new(<$table>::all(state).map(|(key, row)| Before::$name(key, Some(row)))),
        },)*];

        impl RowKey {
            /// See [`Rows::NAME`].
            pub fn name(&self) -> Option<String> {
                match self {
                    $(RowKey::$name(key) => <$table>::NAME(key),)*
                }
            }
        }

        impl Before {
            /// Whether an agent that gets only some instances needs it; false without a row.
            pub fn is_needed(&self, needs: Needs, gets: Gets) -> bool {
                match self {
                    $(Before::$name(key, Some(row)) => <$table>::NEEDED(needs, key, row, gets),)*
                    _ => false,
                }
            }

            /// See [`Rows::VISIBLE`].
            pub fn is_visible(&self, by: Readable) -> bool {
                match self {
                    $(Before::$name(key, row) if by.to.is_filtered() => <$table>::VISIBLE(by, key, row.as_ref()),)*
                    $(Before::$name(key, row) => <$table>::VISIBLE_UNFILTERED(by, key, row.as_ref()),)*
                }
            }

            /// See [`Rows::REDACT`].
            pub fn redact(&mut self, by: Readable) {
                match self {
                    $(Before::$name(_, row) => row.iter_mut().for_each(|row| <$table>::REDACT(by, row)),)*
                }
            }

            /// The interest that is incomplete without it, if its table reports that.
            pub fn reported_in(&self) -> Option<Interest> {
                match self {
                    $(Before::$name(key, _) => <$table>::REPORTS_HIDDEN.then(|| <$table>::INTEREST(key.tenant())),)*
                }
            }

            /// The narrowest interest that has its whole table.
            pub fn table_interest(&self) -> Interest {
                match self {
                    $(Before::$name(key, _) => <$table>::INTEREST(key.tenant()),)*
                }
            }

            /// See [`Rows::IN_HISTORY`].
            pub fn is_in_history(&self) -> bool {
                match self {
                    $(Before::$name(..) => <$table>::IN_HISTORY,)*
                }
            }

            /// Records what `apply` would have touched when it wrote the new version of this row.
            pub fn touch(&self, new: &Before, writing: &mut Writing) {
                match (self, new) {
                    $((Before::$name(key, old), Before::$name(_, new)) => {
                        <$table>::WATCH.inspect(|watch| writing.touch(watch(key.tenant())));
                        <$table>::TOUCH(writing, key, old, new);
                    })*
                    _ => unreachable!("both are versions of one row"),
                }
            }

            /// The table and the key.
            pub fn key(&self) -> RowKey {
                match self {
                    $(Before::$name(key, _) => RowKey::$name(key.clone()),)*
                }
            }

            /// Whether there is a row.
            pub fn exists(&self) -> bool {
                match self {
                    $(Before::$name(_, row) => row.is_some(),)*
                }
            }

            /// The same key without a row.
            pub fn without_row(&self) -> Before {
                match self {
                    $(Before::$name(key, _) => Before::$name(key.clone(), None),)*
                }
            }

            /// The estimated size of the row in history, without the constant part.
            pub fn weight(&self) -> u64 {
                match self {
                    $(Before::$name(key, row) => <$table>::weight(key, row.as_ref()),)*
                }
            }
        }

        $(impl Listed for $table {
            #[inline]
            fn before(key: Self::Key, row: Option<Self::Row>) -> Before {
                Before::$name(key, row)
            }
        })*

        impl State {
            /// Restores a row.
            pub(crate) fn restore(&mut self, mut before: Before) {
                self.share(&mut before);
                match before {
                    $(Before::$name(key, row) => <$table>::put(self, &key, row),)*
                }
            }

            /// The row that has the same key now.
            pub(crate) fn row_now(&self, like: &Before) -> Before {
                match like {
                    $(Before::$name(key, _) => Before::$name(key.clone(), <$table>::get(self, key)),)*
                }
            }

            /// Every row of every table, in the order of the list.
            pub(crate) fn rows(&self) -> impl Iterator<Item = Before> {
                TABLES.iter().flat_map(|table| (table.rows)(self))
            }

            /// The number of rows of each table, for all tenants.
            pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, usize)> {
                let counts = [$((<$table>::COUNTED, <$table>::count(self)),)*];
                counts.into_iter().filter_map(|(name, count)| Some((name?, count)))
            }
        }
    };
}

each_table!(define);

/// All writes go through these methods, which record the previous row.
impl Tx<'_> {
    /// Writes or removes a row.
    #[inline]
    pub fn write<T: Listed>(&mut self, key: &T::Key, row: Option<T::Row>) {
        let old = T::get(self.state, key);
        self.replace::<T>(key, old, row);
    }

    /// Writes or removes a row, if that changes it.
    #[inline]
    pub fn mark<T: Listed<Row: PartialEq>>(&mut self, key: &T::Key, row: Option<T::Row>) {
        let old = T::get(self.state, key);
        if old != row {
            self.replace::<T>(key, old, row);
        }
    }

    /// Writes or removes a row whose previous version the caller has already.
    #[inline]
    pub fn replace<T: Listed>(&mut self, key: &T::Key, old: Option<T::Row>, row: Option<T::Row>) {
        self.before.push(T::before(key.clone(), old));
        T::put(self.state, key, row);
    }
}

/// Inserts or removes an entry of a map; returns the previous value.
pub(super) fn replace<K: Ord + Clone, V: Clone>(
    map: &mut OrdMap<K, V>,
    key: &K,
    value: Option<V>,
) -> Option<V> {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    }
}

/// Clones the entries of a map.
pub(super) fn pairs<K: Ord + Clone, V: Clone>(map: &OrdMap<K, V>) -> impl Iterator<Item = (K, V)> {
    map.iter().map(|(key, value)| (key.clone(), value.clone()))
}
