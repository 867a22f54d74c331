//! Names in their original case, and the folded (lower-case) form by which they are looked up.
//!
//! Consul compares names of nodes, services, instances and checks without regard to case and
//! validates none of them. So a name keeps its original case, and keys use its folded form.

use crate::Text;
use crate::shared_text::SharedText;
use std::cmp::Ordering;
use std::fmt;

/// A name in lower case, for keys and comparisons.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Folded(Text);

impl Folded {
    /// Folds a name.
    pub fn new(name: &str) -> Folded {
        if is_folded(name) { Folded(Text::new(name)) } else { Folded(name.to_lowercase().into()) }
    }

    /// Folds a text; a text that is already in lower case is shared, not copied.
    fn of(text: &Text) -> Folded {
        if is_folded(text) { Folded(text.clone()) } else { Folded::new(text) }
    }

    /// Compares the folded forms of two names without allocating them.
    ///
    /// Every table lookup calls this, so it compares eight bytes at a time as long as both names
    /// are ASCII. From the first other character on, a slower comparison is used.
    #[inline]
    pub fn order(one: &str, other: &str) -> Ordering {
        let mut left = one.as_bytes();
        let mut right = other.as_bytes();
        loop {
            let x = word(left);
            let y = word(right);
            if (x | y) & NON_ASCII != 0 {
                return order_non_ascii(one, other);
            }
            if x != y {
                let order = lower(x).cmp(&lower(y));
                if order.is_ne() {
                    return order;
                }
            }
            let (Some(after_x), Some(after_y)) = (left.get(8..), right.get(8..)) else {
                return left.len().cmp(&right.len());
            };
            left = after_x;
            right = after_y;
        }
    }

    /// Whether two names have the same folded form.
    #[inline]
    pub fn same(one: &str, other: &str) -> bool {
        one == other || Folded::order(one, other).is_eq()
    }

    /// The folded text.
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The folded text, which clones share.
    pub fn text(&self) -> &Text {
        &self.0
    }

    /// Shares the allocation of `known` if both texts are equal; see [`Text::share`].
    pub fn share(&mut self, known: &Text) {
        self.0.share(known);
    }

    /// Whether the name is empty. An empty instance id means that a check is of the node itself.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The highest bit of each byte of a word, which no ASCII character has.
const NON_ASCII: u64 = repeated(0x80);

/// [`Folded::order`] for names that are not ASCII.
///
/// Compares character by character, unless the folded form of a character depends on its position.
#[cold]
fn order_non_ascii(one: &str, other: &str) -> Ordering {
    if one.contains(CONTEXTUAL) || other.contains(CONTEXTUAL) {
        return Folded::new(one).cmp(&Folded::new(other));
    }
    // The order of characters is that of their UTF-8 bytes.
    folded_chars(one).cmp(folded_chars(other))
}

fn folded_chars(name: &str) -> impl Iterator<Item = char> {
    name.chars().flat_map(char::to_lowercase)
}

/// The only character whose lower-case form depends on its position in a word: the Greek sigma.
const CONTEXTUAL: char = 'Σ';

/// A word whose eight bytes are all `byte`.
const fn repeated(byte: u8) -> u64 {
    u64::from_be_bytes([byte; 8])
}

/// The first eight bytes as a big-endian word, padded with zeroes.
#[inline]
fn word(text: &[u8]) -> u64 {
    if let Some(bytes) = text.first_chunk() {
        return u64::from_be_bytes(*bytes);
    }
    let shift = |at: usize| 56 - 8 * at;
    let at = |at: usize| u64::from(text[at]) << shift(at);
    // The two loads overlap if the text is shorter than both; the shared bytes are the same in both.
    match (text.first_chunk(), text.last_chunk(), text.len()) {
        (Some(first), Some(last), length) => {
            let first = u32::from_be_bytes(*first);
            let last = u32::from_be_bytes(*last);
            u64::from(first) << 32 | u64::from(last) << shift(length - 1)
        }
        (.., 0) => 0,
        (.., length) => at(0) | at(length / 2) | at(length - 1),
    }
}

/// A word of eight ASCII bytes in lower case.
fn lower(word: u64) -> u64 {
    // The highest bit of a byte is set in the first sum from 'A' on, in the second only after 'Z'.
    let from_a = word + repeated(0x80 - b'A');
    let after_z = word + repeated(0x7f - b'Z');
    let capitals = (from_a ^ after_z) & NON_ASCII;
    word | capitals >> 2
}

fn is_folded(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase())
}

impl fmt::Display for Folded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

macro_rules! name {
    ($(#[$doc:meta])* shared $name:ident) => {
        name! { $(#[$doc])* $name(SharedText) }

        impl $name {
            /// Becomes a clone of `known` if both are equal, so that they share one allocation.
            pub fn share_with(&mut self, known: &$name) {
                self.0.share_with(&known.0);
            }
        }
    };
    ($(#[$doc:meta])* $name:ident($text:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name($text);

        impl $name {
            /// A name in its original case.
            pub fn new(name: impl Into<Text>) -> $name {
                $name(<$text>::from(name.into()))
            }

            /// The name in its original case.
            #[inline]
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// The folded form, for lookups.
            pub fn fold(&self) -> Folded {
                Folded::of(&self.0)
            }

            /// The name as a [`Text`], which clones share.
            pub fn text(&self) -> &Text {
                &self.0
            }

            /// Shares the allocation of `known` if both texts are equal; see [`Text::share`].
            pub fn share(&mut self, known: &Text) {
                self.0.share(known);
            }

            /// Whether the name is empty.
            pub fn is_empty(&self) -> bool {
                self.0.is_empty()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<&str> for $name {
            fn from(name: &str) -> $name {
                $name::new(name)
            }
        }
    };
}

name! {
    /// The name of a node, unique in its datacenter without regard to case.
    shared NodeName
}
name! {
    /// The name of a service, common to all its instances.
    shared ServiceName
}
name! {
    /// The id of an instance, unique on its node without regard to case.
    InstanceId(Text)
}
name! {
    /// The id of a check, unique on its node without regard to case.
    shared CheckId
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folding_ignores_case_in_any_script() {
        for (name, folded) in
            [("web", "web"), ("WEB", "web"), ("Österreich", "österreich"), ("", "")]
        {
            assert_eq!(Folded::new(name).as_str(), folded);
            assert_eq!(NodeName::from(name).fold(), Folded::new(folded));
            assert_eq!(NodeName::from(name).as_str(), name);
        }
    }

    #[test]
    fn names_are_ordered_by_their_folded_forms() {
        let ends = [
            "",
            "a",
            "A",
            "Z",
            "z",
            "@",
            "[",
            "`",
            "{",
            "\0",
            "\0a",
            "\u{7f}",
            "az",
            "eightlet",
            "EightLetters",
            "eightletters-and-more",
            "Ö",
            "ö",
            "aÖ",
            "İ",
            "i\u{307}",
            "ẞß",
            "ΣΑΣ",
            "σας",
            "k",
            "\u{212a}",
        ];
        let names: Vec<String> = ["", "Web-", "web-", "webs-of-4", "eightlet"]
            .iter()
            .flat_map(|begin| ends.map(|end| format!("{begin}{end}")))
            .collect();
        for (one, other) in names.iter().flat_map(|one| names.iter().map(move |other| (one, other)))
        {
            let folded = Folded::new(one).cmp(&Folded::new(other));
            assert_eq!(Folded::order(one, other), folded, "{one} {other}");
            assert_eq!(Folded::same(one, other), folded.is_eq(), "{one} {other}");
        }
    }
}
