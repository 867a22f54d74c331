//! Writes responses and reads request bodies in Route 53's XML.

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesEnd, BytesStart, BytesText, Event};
use quick_xml::{Reader, Writer};
use std::fmt::Display;

/// The namespace of every response.
const NAMESPACE: &str = "https://route53.amazonaws.com/doc/2013-04-01/";

/// The deepest nesting in a request; those that are read have three levels.
const DEEPEST: usize = 8;

/// The most elements in a request; those that are read have fewer than fifty.
const MOST_ELEMENTS: usize = 1024;

/// A response that is being written.
pub struct Document(Writer<Vec<u8>>);

impl Document {
    /// A complete document with this root element.
    pub fn write(root: &str, content: impl FnOnce(&mut Document)) -> Vec<u8> {
        let mut document = Document(Writer::new(b"<?xml version=\"1.0\"?>\n".to_vec()));
        document.put(Event::Start(BytesStart::new(root).with_attributes([("xmlns", NAMESPACE)])));
        content(&mut document);
        document.put(Event::End(BytesEnd::new(root)));
        document.0.into_inner()
    }

    /// Adds an element that contains others.
    pub fn element(&mut self, name: &str, content: impl FnOnce(&mut Document)) {
        self.put(Event::Start(BytesStart::new(name)));
        content(self);
        self.put(Event::End(BytesEnd::new(name)));
    }

    /// Adds an element with a text. Characters that XML cannot contain are replaced by U+FFFD.
    pub fn text(&mut self, name: &str, value: impl Display) {
        let text = value.to_string().replace(|character| !is_allowed(character), "\u{fffd}");
        self.element(name, |document| document.put(Event::Text(BytesText::new(&text))));
    }

    /// The same if there is a value.
    pub fn optional(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.text(name, value);
        }
    }

    /// Adds a list, which is an empty element if it has no items.
    pub fn list<T>(
        &mut self,
        name: &str,
        items: impl IntoIterator<Item = T>,
        mut item: impl FnMut(&mut Document, T),
    ) {
        self.element(name, |document| items.into_iter().for_each(|one| item(document, one)));
    }

    fn put(&mut self, event: Event<'_>) {
        self.0.write_event(event).expect("writing to memory does not fail");
    }
}

/// Whether XML 1.0 allows a character (§2.2).
fn is_allowed(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// An element of a request, without attributes and namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Element {
    /// Its name.
    pub name: String,
    /// The text directly in it.
    pub text: String,
    /// The elements in it.
    pub children: Vec<Element>,
}

impl Element {
    /// Parses a document. The error says what is wrong with it.
    pub fn parse(body: &[u8]) -> Result<Element, String> {
        let text = std::str::from_utf8(body).map_err(|_| "it is not UTF-8")?;
        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        // The first stands for the document.
        let (mut open, mut count) = (vec![Element::default()], 0);
        loop {
            let event = reader.read_event().map_err(|error| error.to_string())?;
            let depth = open.len() - 1;
            let current = &mut open[depth];
            match event {
                Event::Start(_) if depth == DEEPEST || count == MOST_ELEMENTS => {
                    return Err("it has too many elements".to_owned());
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
                    match name.resolve_char_ref().map_err(|error| error.to_string())? {
                        Some(character) => current.text.push(character),
                        None => {
                            current.text += resolve_xml_entity(&name).ok_or("unknown entity")?
                        }
                    }
                }
                Event::DocType(_) => return Err("a document type is not allowed".to_owned()),
                Event::Eof if depth == 0 => return current.root(),
                Event::Eof | Event::End(_) => return Err("an element is not closed".to_owned()),
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
            }
        }
    }

    /// The only element of the document.
    fn root(&mut self) -> Result<Element, String> {
        match self.children.pop() {
            Some(root) if !root.has_only_allowed_characters() => {
                Err("it has a character that XML does not allow".to_owned())
            }
            Some(root) if self.children.is_empty() && self.text.trim().is_empty() => Ok(root),
            _ => Err("it must have exactly one root element".to_owned()),
        }
    }

    fn has_only_allowed_characters(&self) -> bool {
        self.text.chars().all(is_allowed)
            && self.children.iter().all(Element::has_only_allowed_characters)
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_read_as_it_was_written() {
        for text in ["", "plain", " <&>\"' ", "a\r\nb\tc", "]]>", "é😀", "&amp;"] {
            let written = Document::write("Root", |root| root.text("Value", text));
            let read = Element::parse(&written).expect(text);
            assert_eq!((read.name.as_str(), read.text_of("Value")), ("Root", Some(text)));
        }
        let written = Document::write("Root", |root| root.text("Value", "a\0b"));
        assert_eq!(Element::parse(&written).unwrap().text_of("Value"), Some("a\u{fffd}b"));
    }

    #[test]
    fn references_prefixes_and_empty_elements_are_read() {
        let body =
            "<r:A xmlns:r='x'><!-- c --><B>&#x41;&#66;<![CDATA[<]]></B><L><I/><I/></L></r:A>";
        let read = Element::parse(body.as_bytes()).expect("XML");
        assert_eq!((read.name.as_str(), read.text_of("B")), ("A", Some("AB<")));
        assert_eq!((read.items("L").len(), read.items("none").len()), (2, 0));
    }

    #[test]
    fn a_malformed_or_oversized_document_is_rejected() {
        let deep = format!("{}{}", "<a>".repeat(9), "</a>".repeat(9));
        let wide = format!("<a>{}</a>", "<b/>".repeat(MOST_ELEMENTS));
        let entity = "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>";
        let short = ["", "text", "<a>", "</a>", "<a></b>", "<a/><a/>", "<a/>x", "<a>&e;</a>"];
        for body in short.into_iter().chain(["<a>&#1;</a>", "<a>&</a>", &deep, &wide, entity]) {
            assert!(Element::parse(body.as_bytes()).is_err(), "{body}");
        }
        assert!(Element::parse(b"<a>\xff</a>").is_err());
    }
}
