//! What the servers of a backend get from its directives, and from the section `defaults`.
//!
//! Source: HAProxy management guide, "add server".

use marathon_lb::templates::{lines, section};

/// The options of a server for looking up its name, each with a value. A task has an address, and HAProxy rejects them at
/// run time.
const LOOKUP: [&str; 5] =
    ["init-addr", "resolvers", "resolve-prefer", "resolve-net", "resolve-opts"];

/// The settings of a backend that matter for servers which are added at run time.
#[derive(Default)]
pub struct Inherited {
    /// The name of the backend.
    pub name: String,
    /// The words of `default-server`.
    pub words: Vec<String>,
    /// The names of the servers that the text has.
    pub servers: Vec<String>,
    /// Whether other lines depend on the servers, or only HAProxy knows which lines apply.
    pub is_static: bool,
    has_cookies: bool,
    is_consistent: bool,
    algorithm: String,
}

impl Inherited {
    /// Of the last section of a text, after the operator's head.
    pub fn read(head: &str, text: &str) -> Inherited {
        let mut found = Inherited::default();
        let mut applies = false;
        for (name, rest) in lines::directives(head) {
            match section(name) {
                Some(kind) => applies = kind == "defaults",
                None if applies => found.add(name, rest),
                None => {}
            }
            if name == "defaults" && !rest.contains("from ") {
                found = Inherited::default();
            }
        }
        let last = lines::directives(text)
            .enumerate()
            .filter(|(_, it)| matches!(it.0, "backend" | "listen"))
            .last();
        lines::directives(text)
            .skip(last.map_or(0, |it| it.0))
            .for_each(|(name, rest)| found.add(name, rest));
        found.is_static |=
            !found.words.is_empty() && [head, text].iter().any(|it| lines::has(it, &[".if"]));
        found
    }

    fn add(&mut self, name: &str, rest: &str) {
        let (first, others) = lines::first_word(rest);
        match name {
            "backend" | "listen" => {
                self.name = lines::unquoted(first);
                self.is_static = !others.is_empty();
            }
            "server" => self.servers.push(lines::unquoted(first)),
            "server-template" => self.is_static = true,
            // HAProxy refuses a name that no server has, unless an expression yields it.
            "use-server" => self.is_static |= !first.starts_with("%["),
            "cookie" => self.has_cookies = true,
            "balance" => self.algorithm = lines::unquoted(first),
            "hash-type" => self.is_consistent = first == "consistent",
            "default-server" => {
                let mut words = rest.split_whitespace();
                while let Some(word) = words.next() {
                    if LOOKUP.contains(&word) {
                        words.next();
                    } else {
                        self.words.push(word.to_owned())
                    }
                }
            }
            _ => {}
        }
    }

    /// Whether HAProxy can add servers while it runs.
    pub fn accepts_servers(&self) -> bool {
        let is_dynamic = matches!(&*self.algorithm, "" | "roundrobin" | "leastconn" | "first")
            || self.algorithm.starts_with("random");
        !self.has_cookies && (is_dynamic || self.is_consistent)
    }

    /// Whether the ids of the servers decide which one a client gets, so that they must not depend on the order of arrival.
    pub fn needs_ids(&self) -> bool {
        self.is_consistent || self.algorithm == "first"
    }
}
