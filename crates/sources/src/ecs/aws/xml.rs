//! Reads the XML responses of EC2 and of load balancers as a tree of names and texts.

use xmlparser::{ElementEnd, Token, Tokenizer};

/// The deepest nesting that is accepted; EC2's responses have about 10 levels.
const DEEPEST: usize = 32;

/// An element, without its attributes.
#[derive(Debug, Default)]
pub struct Element<'x> {
    name: &'x str,
    /// With entities as they were sent: ids and addresses have none.
    text: &'x str,
    children: Vec<Element<'x>>,
}

impl<'x> Element<'x> {
    /// The root of a document; `None` if that is malformed or incomplete.
    pub fn parse(document: &'x [u8]) -> Option<Element<'x>> {
        let mut open: Vec<Element<'x>> = Vec::new();
        for token in Tokenizer::from(std::str::from_utf8(document).ok()?) {
            match token.ok()? {
                Token::ElementStart { .. } if open.len() == DEEPEST => return None,
                Token::ElementStart { local, .. } => {
                    open.push(Element { name: local.as_str(), ..Element::default() });
                }
                Token::Text { text } => open.last_mut()?.text = text.as_str().trim(),
                Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => {
                    let closed = open.pop()?;
                    let Some(parent) = open.last_mut() else { return Some(closed) };
                    parent.children.push(closed);
                }
                _ => {}
            }
        }
        None
    }

    /// The elements at a path of names such as `reservationSet/item`.
    pub fn all(&self, path: &str) -> Vec<&Element<'x>> {
        path.split('/').fold(vec![self], |found, name| {
            let children = found.into_iter().flat_map(|element| &element.children);
            children.filter(|child| child.name == name).collect()
        })
    }

    /// The text of the first element at a path; empty if there is none.
    pub fn text(&self, path: &str) -> &'x str {
        self.all(path).first().map_or("", |element| element.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_only_elements_at_its_depth() {
        let document =
            br#"<?xml version="1.0"?><r xmlns="u"><i><n><a>1</a></n><a> 2 </a></i><i/></r>"#;
        let root = Element::parse(document).unwrap();
        assert_eq!((root.all("i").len(), root.text("i/a"), root.text("a")), (2, "2", ""));
    }

    #[test]
    fn a_document_that_is_cut_or_too_deep_is_refused() {
        let deep = "<a>".repeat(DEEPEST + 1) + &"</a>".repeat(DEEPEST + 1);
        for document in ["", "{}", "<r><i>1</i>", "<r><i", &deep] {
            assert!(Element::parse(document.as_bytes()).is_none(), "{document}");
        }
    }
}
