//! Reads an XML document as a tree of names and texts, which is all that the APIs of AWS use.

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

/// The largest document that a caller accepts.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The deepest nesting of elements.
    pub depth: usize,
    /// The number of elements.
    pub elements: usize,
}

/// An element, without attributes and namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Element {
    /// Its name.
    pub name: String,
    /// The text directly in it.
    pub text: String,
    /// The elements in it.
    pub children: Vec<Element>,
}

/// Why a document was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum XmlError {
    /// It has another encoding.
    #[error("it is not UTF-8")]
    NotUtf8,
    /// It is malformed; the text is the parser's.
    #[error("{0}")]
    Syntax(String),
    /// It exceeds one of the [`Limits`].
    #[error("it has too many elements")]
    TooManyElements,
    /// It uses an entity that XML does not predefine.
    #[error("unknown entity")]
    UnknownEntity,
    /// It declares a document type, which could define entities.
    #[error("a document type is not allowed")]
    DocumentType,
    /// Its start and end tags do not match up.
    #[error("an element is not closed")]
    Unclosed,
    /// It has no root element, several, or text beside the root.
    #[error("it must have exactly one root element")]
    NoSingleRoot,
}

impl Element {
    /// Parses a document. The error says what is wrong with it.
    pub fn parse(body: &[u8], limits: Limits) -> Result<Element, XmlError> {
        let text = std::str::from_utf8(body).map_err(|_| XmlError::NotUtf8)?;
        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        // The first stands for the document.
        let mut open = vec![Element::default()];
        let mut count = 0;
        loop {
            let event = reader.read_event().map_err(|error| XmlError::Syntax(error.to_string()))?;
            let depth = open.len() - 1;
            let current = &mut open[depth];
            match event {
                Event::Start(_) if depth == limits.depth || count == limits.elements => {
                    return Err(XmlError::TooManyElements);
                }
                Event::Start(start) => {
                    count += 1;
                    let name = start.local_name().into_inner().to_owned();
                    open.push(Element { name, ..Element::default() });
                }
                Event::End(_) if depth > 0 => {
                    let closed = open.remove(depth);
                    open[depth - 1].children.push(closed);
                }
                Event::Text(text) => current.text.push_str(&text.xml10_content()),
                Event::CData(text) => current.text.push_str(&text.xml10_content()),
                Event::GeneralRef(name) => {
                    match name
                        .resolve_char_ref()
                        .map_err(|error| XmlError::Syntax(error.to_string()))?
                    {
                        Some(character) => current.text.push(character),
                        None => {
                            current.text +=
                                resolve_xml_entity(&name).ok_or(XmlError::UnknownEntity)?
                        }
                    }
                }
                Event::DocType(_) => return Err(XmlError::DocumentType),
                Event::Eof if depth == 0 => return current.root(),
                Event::Eof | Event::End(_) => return Err(XmlError::Unclosed),
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
            }
        }
    }

    /// The only element of the document.
    fn root(&mut self) -> Result<Element, XmlError> {
        match self.children.pop() {
            Some(root) if self.children.is_empty() && self.text.trim().is_empty() => Ok(root),
            _ => Err(XmlError::NoSingleRoot),
        }
    }

    /// The first element of this name in it.
    pub fn child(&self, name: &str) -> Option<&Element> {
        self.children.iter().find(|child| child.name == name)
    }

    /// The text of that element.
    pub fn text_of(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.as_str())
    }

    /// The items of the list of this name; none if it is missing.
    pub fn items(&self, name: &str) -> &[Element] {
        self.child(name).map_or(&[], |list| &list.children)
    }

    /// The elements at a path of names such as `reservationSet/item`.
    pub fn all(&self, path: &str) -> Vec<&Element> {
        path.split('/').fold(vec![self], |found, name| {
            let children = found.into_iter().flat_map(|element| &element.children);
            children.filter(|child| child.name == name).collect()
        })
    }

    /// The text of the first element at a path, without the space around it; empty if there is none.
    pub fn text(&self, path: &str) -> &str {
        self.all(path).first().map_or("", |element| element.text.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { depth: 32, elements: 100 };

    #[test]
    fn a_path_finds_only_elements_at_its_depth() {
        let document =
            br#"<?xml version="1.0"?><r xmlns="u"><i><n><a>1</a></n><a> 2 </a></i><i/></r>"#;
        let root = Element::parse(document, LIMITS).unwrap();
        assert_eq!((root.all("i").len(), root.text("i/a"), root.text("a")), (2, "2", ""));
    }

    #[test]
    fn a_document_that_is_cut_or_too_deep_is_refused() {
        let deep = "<a>".repeat(LIMITS.depth + 1) + &"</a>".repeat(LIMITS.depth + 1);
        for document in ["", "{}", "<r><i>1</i>", "<r><i", &deep] {
            assert!(Element::parse(document.as_bytes(), LIMITS).is_err(), "{document}");
        }
    }
}
