//! The code that all HTTP APIs share depends on none of them: starting from `face` in `httpapi`, no module that is
//! used, directly or indirectly, implements a `Dialect` (decision 0012).

use std::collections::{BTreeMap, BTreeSet};

use syn::visit::{self, Visit};

use super::Complaint;
use super::checkout::{Checkout, RustFile};
use super::lengths::has_cfg_test;

const SOURCES: &str = "runtime/http/src/";

/// The module that receives requests.
const ROOT: &str = "face";

/// Complains about shared modules that name a dialect.
pub(super) fn shared_modules_name_no_dialect(checkout: &Checkout) -> Vec<Complaint> {
    let mut modules: BTreeMap<&str, Vec<(&RustFile, Seen)>> = BTreeMap::new();
    for file in checkout.rust.iter().filter(|file| !file.is_test) {
        let Some(module) = module_of(&file.path) else { continue };
        let mut seen = Seen::default();
        seen.visit_file(&file.syntax);
        modules.entry(module).or_default().push((file, seen));
    }
    let is_dialect = |module: &str| {
        let files = modules.get(module).into_iter().flatten();
        files.into_iter().any(|(_, seen)| seen.implements_dialect)
    };
    let (mut reached, mut queue) = (BTreeSet::from([ROOT]), vec![ROOT]);
    let mut complaints = Vec::new();
    while let Some(module) = queue.pop() {
        for (file, seen) in modules.get(module).into_iter().flatten() {
            for (named, line) in &seen.modules {
                if is_dialect(named) {
                    complaints.push(complain(&file.path, *line, named));
                } else if reached.insert(named) {
                    queue.push(named);
                }
            }
        }
    }
    complaints
}

/// The crate's top-level module to which a file belongs.
fn module_of(path: &str) -> Option<&str> {
    let inside = path.strip_prefix(SOURCES)?;
    let first = inside.split('/').next()?;
    Some(first.strip_suffix(".rs").unwrap_or(first)).filter(|module| *module != "lib")
}

/// What a file contains outside its tests.
#[derive(Default)]
struct Seen {
    /// The top-level modules that it names, with the line.
    modules: Vec<(String, usize)>,
    implements_dialect: bool,
}

impl Seen {
    fn used(&mut self, tree: &syn::UseTree) {
        match tree {
            syn::UseTree::Path(path) => self.named(&path.ident),
            syn::UseTree::Name(name) => self.named(&name.ident),
            syn::UseTree::Rename(name) => self.named(&name.ident),
            syn::UseTree::Group(group) => group.items.iter().for_each(|tree| self.used(tree)),
            syn::UseTree::Glob(_) => {}
        }
    }

    fn named(&mut self, module: &syn::Ident) {
        self.modules.push((module.to_string(), module.span().start().line));
    }
}

impl<'ast> Visit<'ast> for Seen {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        let is_test = match item {
            syn::Item::Mod(item) => has_cfg_test(&item.attrs),
            syn::Item::Use(item) => has_cfg_test(&item.attrs),
            _ => false,
        };
        if !is_test {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        if let syn::UseTree::Path(path) = &item.tree
            && path.ident == "crate"
        {
            self.used(&path.tree);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        let name = item.trait_.as_ref().and_then(|(path, _)| path.segments.last());
        self.implements_dialect |= name.is_some_and(|name| name.ident == "Dialect");
        visit::visit_item_impl(self, item);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        if path.segments.first().is_some_and(|first| first.ident == "crate")
            && let Some(module) = path.segments.get(1)
        {
            self.named(&module.ident);
        }
        visit::visit_path(self, path);
    }
}

fn complain(path: &str, line: usize, dialect: &str) -> Complaint {
    let message = format!("`{dialect}` is a dialect, but this module is shared by all");
    Complaint { path: path.into(), line, rule: "dialects", item: None, message }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    #[track_caller]
    fn check(path: &str, code: &str, expected: Option<usize>) {
        let path = format!("{SOURCES}{path}");
        let lib = format!("{SOURCES}lib.rs");
        let (face, consul) = (format!("{SOURCES}face.rs"), format!("{SOURCES}consul/mod.rs"));
        let code = format!("//! Doc.\n{code}\n");
        let files = [
            (lib.as_str(), "//! Doc.\nmod aside;\nmod consul;\nmod dialects;\nmod face;\n"),
            (face.as_str(), "//! Doc.\nuse crate::aside::Aside;\n"),
            (consul.as_str(), "//! Doc.\nuse crate::face::Face;\nimpl Dialect for Consul {}\n"),
            (path.as_str(), code.as_str()),
        ];
        let message = expected.map(|line| {
            format!(
                "{path}:{line}: `consul` is a dialect, but this module is shared by all [dialects]"
            )
        });
        let messages = messages(&shared_modules_name_no_dialect(&checkout_of("httpapi", &files)));
        assert_eq!(messages, message.into_iter().collect::<Vec<_>>(), "{code}");
    }

    #[test]
    fn a_shared_module_may_not_name_a_dialect() {
        check("face.rs", "use crate::consul::error;", Some(2));
        check("face.rs", "fn f() {\n    crate::consul::f()\n}", Some(3));
        check("aside.rs", "use crate::{answer, consul::error};", Some(2));
        check("aside/turn.rs", "use crate::consul;", Some(2));
    }

    #[test]
    fn dialects_and_their_list_and_tests_may_name_one() {
        check("consul/error.rs", "use crate::consul::params;", None);
        check("dialects.rs", "use crate::consul::Consul;", None);
        check("aside.rs", "#[cfg(test)]\nmod tests { use crate::consul::error; }", None);
    }
}
