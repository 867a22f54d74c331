//! Fields that most rows leave empty, behind one pointer.
//!
//! A registry holds hundreds of thousands of rows, and most set few fields. A rarely set field would
//! take its size in every row. Here only the rows that set one pay for it, with one allocation.
//! [`Deref`] makes the fields readable as if the row contained them.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Rarely set fields: a null pointer if none is set. Clones share the allocation.
pub struct Rare<T>(Option<Arc<T>>);

/// A group of fields with a value that means "none is set".
pub trait Fields: Clone + PartialEq + 'static {
    /// That value.
    const NONE: &'static Self;
}

impl<T: Fields> Rare<T> {
    /// No field is set.
    pub const NONE: Rare<T> = Rare(None);

    /// Frees the allocation if no field is set any more.
    pub fn shrink(&mut self) {
        if self.0.as_deref() == Some(T::NONE) {
            self.0 = None;
        }
    }

    /// The fields, if one is set and no clone shares them.
    pub fn unshared(&mut self) -> Option<&mut T> {
        Arc::get_mut(self.0.as_mut()?)
    }

    /// Becomes a clone of `known` if both are equal, so that they share one allocation.
    pub fn share(&mut self, known: &Rare<T>) {
        if self.0.is_some() && self == known {
            *self = known.clone();
        }
    }
}

impl<T: Fields> Deref for Rare<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::NONE)
    }
}

impl<T: Fields> DerefMut for Rare<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(self.0.get_or_insert_with(|| Arc::new(T::NONE.clone())))
    }
}

impl<T: Fields> From<T> for Rare<T> {
    fn from(fields: T) -> Rare<T> {
        Rare((fields != *T::NONE).then(|| Arc::new(fields)))
    }
}

impl<T> Clone for Rare<T> {
    fn clone(&self) -> Rare<T> {
        Rare(self.0.clone())
    }
}

impl<T> Default for Rare<T> {
    fn default() -> Rare<T> {
        Rare(None)
    }
}

impl<T: Fields> PartialEq for Rare<T> {
    fn eq(&self, other: &Rare<T>) -> bool {
        let same = match (&self.0, &other.0) {
            (None, None) => true,
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            _ => false,
        };
        same || **self == **other
    }
}

impl<T: Fields + Eq> Eq for Rare<T> {}

impl<T: Fields + fmt::Debug> fmt::Debug for Rare<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Check, CheckDetails, Instance, InstanceDetails, Row, Text};
    use std::mem::size_of;

    #[test]
    fn rows_without_rare_fields_are_small() {
        let reference_counts = 2 * size_of::<usize>();
        // The allocator has blocks of 128, 160 and 192 bytes, and none between.
        assert!(size_of::<Row<Instance>>() + reference_counts <= 128);
        assert!(size_of::<Row<Check>>() + reference_counts <= 160);
    }

    #[test]
    fn fields_are_read_in_place_and_unset_ones_have_their_default() {
        let mut instance = Instance::default();
        assert_eq!((instance.kind.as_str(), instance.weights.passing), ("", 1));
        instance.kind = Text::new("connect-proxy");
        let same = Instance {
            details: InstanceDetails { kind: "connect-proxy".into(), ..Default::default() }.into(),
            ..Instance::default()
        };
        assert_eq!(instance, same);
        let mut copy = instance.clone();
        copy.kind = Text::default();
        assert_eq!((instance.kind.as_str(), &copy), ("connect-proxy", &Instance::default()));
        assert!(copy.details.0.is_some());
        copy.details.shrink();
        assert!(copy.details.0.is_none());
        let plain = Check { details: CheckDetails::default().into(), ..Check::default() };
        assert!(plain.details.0.is_none(), "no field is set");
    }
}
