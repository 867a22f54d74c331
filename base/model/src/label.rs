//! Labels of Mesos-DNS, which only have letters, digits and hyphens.
//!
//! | character | becomes |
//! |---|---|
//! | a letter, a digit | itself, in lower case |
//! | `-`, `.`, `_` | `-` |
//! | any other | nothing |

/// The rules for labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelRules {
    /// At most 63 characters.
    Rfc1123,
    /// At most 24 characters, beginning with a letter.
    Rfc952,
}

impl LabelRules {
    fn longest(self) -> usize {
        match self {
            LabelRules::Rfc1123 => 63,
            LabelRules::Rfc952 => 24,
        }
    }

    /// Whether a label must not begin with the character.
    fn is_trimmed(self, character: char) -> bool {
        character == '-' || (self == LabelRules::Rfc952 && character.is_ascii_digit())
    }

    /// Makes a text one label, which is empty if no character is left.
    ///
    /// Of a text that is too long, the hyphens at the cut are removed, and what follows them fills the label up.
    pub fn label(self, text: &str) -> String {
        let mapped: String = text.chars().filter_map(mapped).collect();
        let text = mapped.trim_start_matches(|character| self.is_trimmed(character));
        let size = text.len().min(self.longest());
        let (head, rest) = text.split_at(size);
        let head = head.trim_end_matches('-');
        if head.len() == size {
            return head.to_owned();
        }
        let rest = rest.trim_start_matches('-');
        [head, &rest[..rest.len().min(size - head.len())]].concat()
    }

    /// The same as DC/OS does it: of a text that is too long, nothing after the cut is kept.
    pub fn cut(self, text: &str) -> String {
        let letters = text.chars().filter_map(mapped).skip_while(|one| self.is_trimmed(*one));
        letters.take(self.longest()).collect::<String>().trim_end_matches('-').to_owned()
    }

    /// Makes a text several labels, which dots separate. Empty ones are left out.
    pub fn labels(self, text: &str) -> String {
        let labels = text.split('.').map(|label| self.label(label));
        labels.filter(|label| !label.is_empty()).collect::<Vec<_>>().join(".")
    }
}

fn mapped(character: char) -> Option<char> {
    match character {
        'a'..='z' | '0'..='9' => Some(character),
        'A'..='Z' => Some(character.to_ascii_lowercase()),
        '-' | '.' | '_' => Some('-'),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_text_becomes_a_label_that_dns_can_carry(text in any::<String>(), tail in "[a-zA-Z0-9._-]{0,90}") {
            for rules in [LabelRules::Rfc1123, LabelRules::Rfc952] {
                let text = text.clone() + &tail;
                let label = rules.label(&text);
                let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
                prop_assert!(label.len() <= rules.longest() && label.bytes().all(is_allowed), "{}", label);
                prop_assert!(!label.starts_with(|first| rules.is_trimmed(first)), "{}", label);
                let labels = rules.labels(&text);
                prop_assert!(labels.is_empty() || labels.split('.').all(|label| !label.is_empty()));
            }
        }
    }

    /// Each example has the label and labels of RFC 1123, and the label of RFC 952.
    #[test]
    fn a_text_becomes_a_label() {
        let long = |count: usize, rest: &str| format!("{}{rest}", "a".repeat(count));
        let hyphens = format!("hello{}f", "-".repeat(58));
        let cut = long(62, "-bbbbbb");
        let two = long(22, "--b-c");
        for (text, label, short, labels) in [
            ("/mygroup/myapp", "mygroupmyapp", "mygroupmyapp", "mygroupmyapp"),
            ("My_App.v2", "my-app-v2", "my-app-v2", "my-app.v2"),
            ("Marathon 1.5", "marathon1-5", "marathon1-5", "marathon1.5"),
            (
                "dev/kafka_Prod.eu-1",
                "devkafka-prod-eu-1",
                "devkafka-prod-eu-1",
                "devkafka-prod.eu-1",
            ),
            (
                "99-canary-release-for-checkout",
                "99-canary-release-for-checkout",
                "canary-release-for-check",
                "99-canary-release-for-checkout",
            ),
            ("99bottles.of.beer", "99bottles-of-beer", "bottles-of-beer", "99bottles.of.beer"),
            (
                "chronos with a space AND MIXED CASE-2.0.1",
                "chronoswithaspaceandmixedcase-2-0-1",
                "chronoswithaspaceandmixe",
                "chronoswithaspaceandmixedcase-2.0.1",
            ),
            ("--a--", "a", "a", "a"),
            ("über-app", "ber-app", "ber-app", "ber-app"),
            ("tcp,udp", "tcpudp", "tcpudp", "tcpudp"),
            (&hyphens, "hellof", "hellof", "hellof"),
            (&cut, &long(62, "b"), &long(24, ""), &long(62, "b")),
            (&long(70, ""), &long(63, ""), &long(24, ""), &long(63, "")),
            (&two, &two, &long(22, "b-"), &two),
            ("-._-", "", "", ""),
        ] {
            assert_eq!(LabelRules::Rfc1123.label(text), label, "{text}");
            assert_eq!(LabelRules::Rfc952.label(text), short, "{text}");
            assert_eq!(LabelRules::Rfc1123.labels(text), labels, "{text}");
        }
        assert_eq!(LabelRules::Rfc952.labels("Marathon 1.5"), "marathon1");
    }
}
