//! Writes responses and reads request bodies in Route 53's XML.

use gocompat::xml::{Element, Limits};
use quick_xml::Writer;
use quick_xml::events::{BytesEnd, BytesStart, BytesText, Event};
use std::fmt::Display;

/// The namespace of every response.
const NAMESPACE: &str = "https://route53.amazonaws.com/doc/2013-04-01/";

/// The requests that are read have three levels and fewer than fifty elements.
const LIMITS: Limits = Limits { depth: 8, elements: 1024 };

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

/// Parses the body of a request. The error says what is wrong with it.
pub fn parse(body: &[u8]) -> Result<Element, String> {
    let root = Element::parse(body, LIMITS).map_err(|error| error.to_string())?;
    match has_only_allowed_characters(&root) {
        true => Ok(root),
        false => Err("it has a character that XML does not allow".to_owned()),
    }
}

fn has_only_allowed_characters(element: &Element) -> bool {
    element.text.chars().all(is_allowed) && element.children.iter().all(has_only_allowed_characters)
}

/// Whether XML 1.0 allows a character (§2.2).
fn is_allowed(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_read_as_it_was_written() {
        for text in ["", "plain", " <&>\"' ", "a\r\nb\tc", "]]>", "é😀", "&amp;"] {
            let written = Document::write("Root", |root| root.text("Value", text));
            let read = parse(&written).expect(text);
            assert_eq!((read.name.as_str(), read.text_of("Value")), ("Root", Some(text)));
        }
        let written = Document::write("Root", |root| root.text("Value", "a\0b"));
        assert_eq!(parse(&written).unwrap().text_of("Value"), Some("a\u{fffd}b"));
    }

    #[test]
    fn references_prefixes_and_empty_elements_are_read() {
        let body =
            "<r:A xmlns:r='x'><!-- c --><B>&#x41;&#66;<![CDATA[<]]></B><L><I/><I/></L></r:A>";
        let read = parse(body.as_bytes()).expect("XML");
        assert_eq!((read.name.as_str(), read.text_of("B")), ("A", Some("AB<")));
        assert_eq!((read.items("L").len(), read.items("none").len()), (2, 0));
    }

    #[test]
    fn a_malformed_or_oversized_document_is_rejected() {
        let deep = format!("{}{}", "<a>".repeat(9), "</a>".repeat(9));
        let wide = format!("<a>{}</a>", "<b/>".repeat(LIMITS.elements));
        let entity = "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>";
        let short = ["", "text", "<a>", "</a>", "<a></b>", "<a/><a/>", "<a/>x", "<a>&e;</a>"];
        for body in short.into_iter().chain(["<a>&#1;</a>", "<a>&</a>", &deep, &wide, entity]) {
            assert!(parse(body.as_bytes()).is_err(), "{body}");
        }
        assert!(parse(b"<a>\xff</a>").is_err());
    }
}
