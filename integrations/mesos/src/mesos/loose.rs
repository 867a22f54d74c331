//! Reads JSON values whatever their exact type: Mesos has changed it often.
//!
//! | where | forms |
//! |---|---|
//! | an id | `"x"`, `{"value": "x"}` |
//! | a list | `[…]`, `{"labels": […]}`, `{"ports": […]}` |
//! | a number | `80`, `80.0`, `"80"` |
//!
//! A value of another type counts as missing, so that it costs no more than itself.

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

/// A type that any JSON value can be read into; the value is the default where no method is defined for its type.
pub trait Loose<'de>: Default {
    /// From a string.
    fn of_text(_: Cow<'de, str>) -> Self {
        Self::default()
    }

    /// From a number.
    fn of_number(_: f64) -> Self {
        Self::default()
    }

    /// From `true` or `false`.
    fn of_truth(_: bool) -> Self {
        Self::default()
    }

    /// From an object, which must be read to its end.
    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Self, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(Self::default())
    }

    /// From an array, which must be read to its end.
    fn of_seq<A: SeqAccess<'de>>(mut seq: A) -> Result<Self, A::Error> {
        while seq.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Self::default())
    }
}

/// Reads a value from text; the error is about its syntax.
pub fn parse<'de, T: Loose<'de>>(text: &'de str) -> serde_json::Result<T> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let value = Any::new().deserialize(&mut reader)?;
    reader.end()?;
    Ok(value)
}

/// Reads the value of the key that the map returned last.
pub fn value<'de, T: Loose<'de>, A: MapAccess<'de>>(map: &mut A) -> Result<T, A::Error> {
    map.next_value_seed(Any::new())
}

struct Any<T>(PhantomData<T>);

impl<T> Any<T> {
    fn new() -> Any<T> {
        Any(PhantomData)
    }
}

impl<'de, T: Loose<'de>> DeserializeSeed<'de> for Any<T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<T, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de, T: Loose<'de>> Visitor<'de> for Any<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<T, E> {
        Ok(T::of_text(Cow::Borrowed(text)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        Ok(T::of_text(Cow::Owned(text.to_owned())))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        Ok(T::of_number(number as f64))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
        Ok(T::of_number(number as f64))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<T, E> {
        Ok(T::of_number(number))
    }

    fn visit_bool<E: Error>(self, is: bool) -> Result<T, E> {
        Ok(T::of_truth(is))
    }

    fn visit_unit<E: Error>(self) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        T::of_map(map)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<T, A::Error> {
        T::of_seq(seq)
    }
}

/// A string or an id; empty if missing.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Word<'de>(pub Cow<'de, str>);

impl<'de> Loose<'de> for Word<'de> {
    fn of_text(text: Cow<'de, str>) -> Word<'de> {
        Word(text)
    }

    fn of_number(number: f64) -> Word<'de> {
        Word(Cow::Owned(number.to_string()))
    }

    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Word<'de>, A::Error> {
        let mut word = Word::default();
        while let Some(Word(key)) = key(&mut map)? {
            match &*key {
                "value" => word = value(&mut map)?,
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(word)
    }
}

/// Reads the next key of an object.
pub fn key<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Option<Word<'de>>, A::Error> {
    map.next_key_seed(Any::new())
}

/// Reads the next element of an array.
pub fn element<'de, T: Loose<'de>, A: SeqAccess<'de>>(seq: &mut A) -> Result<Option<T>, A::Error> {
    seq.next_element_seed(Any::new())
}

/// A number; `None` if missing.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Number(pub Option<f64>);

impl Loose<'_> for Number {
    fn of_text(text: Cow<'_, str>) -> Number {
        Number(text.trim().parse().ok().filter(|number: &f64| number.is_finite()))
    }

    fn of_number(number: f64) -> Number {
        Number(Some(number))
    }
}

impl Number {
    /// The number as a port; `None` if it is no whole number from 1 to 65535.
    pub fn port(self) -> Option<u16> {
        let number = self.0.filter(|number| number.fract() == 0.0)?;
        let fits = (1.0..=f64::from(u16::MAX)).contains(&number);
        fits.then_some(number as u16)
    }
}

/// `true` or `false`; `None` if missing.
impl Loose<'_> for Option<bool> {
    fn of_truth(is: bool) -> Option<bool> {
        Some(is)
    }

    fn of_text(text: Cow<'_, str>) -> Option<bool> {
        text.parse().ok()
    }
}

/// Whether there is an object.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Present(pub bool);

impl<'de> Loose<'de> for Present {
    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Present, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(Present(true))
    }
}

impl<'de, T: Loose<'de>> Loose<'de> for Vec<T> {
    fn of_seq<A: SeqAccess<'de>>(mut seq: A) -> Result<Vec<T>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = element(&mut seq)? {
            items.push(item);
        }
        Ok(items)
    }

    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Vec<T>, A::Error> {
        let mut items = Vec::new();
        while key(&mut map)?.is_some() {
            items.extend(value::<Vec<T>, A>(&mut map)?);
        }
        Ok(items)
    }
}

/// A list that may be missing; anything else in its place is none.
impl<'de, T: Loose<'de>> Loose<'de> for Option<Vec<T>> {
    fn of_seq<A: SeqAccess<'de>>(seq: A) -> Result<Option<Vec<T>>, A::Error> {
        Vec::of_seq(seq).map(Some)
    }
}

impl<'de, T: Loose<'de>> Loose<'de> for Option<Box<T>> {
    fn of_map<A: MapAccess<'de>>(map: A) -> Result<Option<Box<T>>, A::Error> {
        T::of_map(map).map(|value| Some(Box::new(value)))
    }
}

/// Defines a type that is read from an object, with the names that each field may have. The module that uses it
/// imports [`Loose`], [`key`] and [`value`].
macro_rules! object {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $field:ident: $type:ty = $($key:literal)|+,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Default)]
        pub struct $name<'de> {
            $($(#[$about])* pub $field: $type,)*
        }

        impl<'de> Loose<'de> for $name<'de> {
            fn of_map<A: serde::de::MapAccess<'de>>(mut map: A) -> Result<$name<'de>, A::Error> {
                let mut read = $name::default();
                while let Some(name) = key(&mut map)? {
                    match &*name.0 {
                        $($($key)|+ => read.$field = value(&mut map)?,)*
                        _ => drop(map.next_value::<serde::de::IgnoredAny>()?),
                    }
                }
                Ok(read)
            }
        }
    };
}

pub(crate) use object;
