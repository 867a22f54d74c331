//! The interface of all tables, and the code that is generated from their list.

use crate::state::{State, Tx};
use imbl::OrdMap;

/// A replicated table. Only [`Tx`] writes it, so that every change can be rolled back and is in the
/// history.
pub(crate) trait Rows {
    /// The key of a row.
    type Key: Clone;
    /// A row without its key.
    type Row: Clone;

    /// The name of the table in metrics; `None` if its rows are parts of those of another table.
    const COUNTED: Option<&'static str>;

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

        impl Before {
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
            pub(crate) fn restore(&mut self, before: Before) {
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
                // Boxed, because the type of a chain of all tables takes long to compile.
                let tables: Vec<Box<dyn Iterator<Item = Before>>> = vec![$(Box::new(
                    <$table>::all(self).map(|(key, row)| Before::$name(key, Some(row)))
                ),)*];
                tables.into_iter().flatten()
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
