//! Pure crates use no sockets, files, clocks, `async`, or maps with random order. All servers must compute the same
//! bytes from the same log, so `catalog::apply` must not reach anything that can differ between two machines.
//!
//! Clippy forbids single types and functions (`.config/clippy-pure.toml`). This rule finds what clippy has no lint for:
//! `async`, and the use of whole modules.

use proc_macro2::{TokenStream, TokenTree};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use super::checkout::{Checkout, RustFile};
use super::lengths::has_cfg_test;
use super::{Diagnostic, PURE_CRATES};

/// Forbidden paths, with the reason. A longer path that contains one of them is forbidden too.
const BANNED: &[(&[&str], &str)] = &[
    (&["collections", "hash_map"], "has another order on each machine; use BTreeMap or imbl"),
    (&["std", "fs"], "touches files; a shell does that"),
    (&["std", "env"], "reads the environment; a shell does that"),
    (&["std", "process"], "touches processes; a shell does that"),
    (&["std", "thread"], "starts threads; a shell does that"),
    (&["tokio"], "is a runtime; a shell uses it"),
];

/// Names that are forbidden inside macros, where there are no paths to parse.
const BANNED_IN_MACROS: &[&str] = &["async", "await", "tokio"];

/// Reports these modules and about `async` in pure crates, except in their tests.
pub(super) fn no_side_effects(checkout: &Checkout) -> Vec<Diagnostic> {
    let pure = checkout.crates.iter().filter(|krate| PURE_CRATES.contains(&krate.name.as_str()));
    let mut diagnostics = Vec::new();
    for krate in pure {
        let inside = format!("{}/", krate.directory);
        let files = checkout.rust.iter().filter(|file| file.path.starts_with(&inside));
        for file in files.filter(|file| !file.is_test) {
            diagnostics.extend(of_file(file));
        }
    }
    diagnostics
}

fn of_file(file: &RustFile) -> Vec<Diagnostic> {
    let mut purity = Purity { path: &file.path, diagnostics: Vec::new() };
    purity.visit_file(&file.syntax);
    purity.diagnostics
}

struct Purity<'a> {
    path: &'a str,
    diagnostics: Vec<Diagnostic>,
}

impl Purity<'_> {
    fn refuse(&mut self, span: proc_macro2::Span, message: String) {
        self.diagnostics.push(Diagnostic {
            path: self.path.into(),
            line: span.start().line,
            rule: "purity",
            message,
        });
    }

    fn check_path(&mut self, span: proc_macro2::Span, path: &[String]) {
        for (banned, why) in BANNED {
            let held = path.windows(banned.len()).any(|part| part == *banned);
            if held {
                self.refuse(span, format!("{} {why}", banned.join("::")));
            }
        }
    }

    fn check_use(&mut self, tree: &syn::UseTree, before: &[String]) {
        let with = |name: String| [before, &[name]].concat();
        match tree {
            syn::UseTree::Path(path) => {
                self.check_use(&path.tree, &with(path.ident.to_string()));
            }
            syn::UseTree::Group(group) => {
                group.items.iter().for_each(|tree| self.check_use(tree, before));
            }
            syn::UseTree::Name(name) => self.check_path(name.span(), &with(name.ident.to_string())),
            syn::UseTree::Rename(name) => {
                self.check_path(name.span(), &with(name.ident.to_string()));
            }
            syn::UseTree::Glob(star) => self.check_path(star.span(), &with("*".into())),
        }
    }

    fn check_tokens(&mut self, tokens: TokenStream) {
        for token in tokens {
            match token {
                TokenTree::Group(group) => self.check_tokens(group.stream()),
                TokenTree::Ident(ident) => {
                    let name = ident.to_string();
                    if BANNED_IN_MACROS.contains(&name.as_str()) {
                        self.refuse(ident.span(), format!("{name} inside a macro"));
                    }
                }
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }

    fn check_signature(&mut self, signature: &syn::Signature) {
        if let Some(word) = &signature.asyncness {
            self.refuse(word.span, format!("{} is async", signature.ident));
        }
    }
}

impl<'ast> Visit<'ast> for Purity<'_> {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        let attributes: &[syn::Attribute] = match item {
            syn::Item::Mod(item) => &item.attrs,
            syn::Item::Fn(item) => &item.attrs,
            syn::Item::Impl(item) => &item.attrs,
            syn::Item::Use(item) => &item.attrs,
            _ => &[],
        };
        if !has_cfg_test(attributes) {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        self.check_use(&item.tree, &[]);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let names: Vec<String> =
            path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        self.check_path(path.span(), &names);
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.check_tokens(call.tokens.clone());
        visit::visit_macro(self, call);
    }

    fn visit_signature(&mut self, signature: &'ast syn::Signature) {
        self.check_signature(signature);
        visit::visit_signature(self, signature);
    }

    fn visit_expr_async(&mut self, block: &'ast syn::ExprAsync) {
        self.refuse(block.async_token.span, "an async block".into());
        visit::visit_expr_async(self, block);
    }

    fn visit_expr_await(&mut self, expression: &'ast syn::ExprAwait) {
        self.refuse(expression.await_token.span, "an await".into());
        visit::visit_expr_await(self, expression);
    }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::checkout_of;
    use super::*;

    #[track_caller]
    fn check(code: &str, expected: &[&str]) {
        let text = format!("//! Doc.\n{code}\n");
        let checkout = checkout_of("catalog", &[("crates/catalog/src/lib.rs", &text)]);
        let diagnostics = no_side_effects(&checkout);
        let firsts: Vec<&str> =
            diagnostics.iter().map(|one| one.message.split(';').next().unwrap_or("")).collect();
        assert_eq!(firsts, expected, "{code}");
    }

    #[test]
    fn modules_with_side_effects_are_forbidden_by_any_path() {
        check("use std::fs::File;", &["std::fs touches files"]);
        check("fn f() { std::fs::read(\"x\"); }", &["std::fs touches files"]);
        check("use std::{fmt, env as e};", &["std::env reads the environment"]);
        check("use std::net::{IpAddr, Ipv4Addr, SocketAddr};", &[]);
        check("fn f() { std::thread::spawn(g); }", &["std::thread starts threads"]);
        check("use tokio::sync::watch;", &["tokio is a runtime"]);
    }

    #[test]
    fn async_is_forbidden() {
        check("async fn f() {}", &["f is async"]);
        check("impl A { async fn f() {} }", &["f is async"]);
        check("fn f() -> impl Future { async { 1 } }", &["an async block"]);
        check("fn f() { g(async move { h().await }) }", &["an async block", "an await"]);
    }

    #[test]
    fn tests_are_exempt() {
        check("#[cfg(test)]\nmod tests { use std::fs; }", &[]);
        check("#[cfg(test)]\nuse std::thread;", &[]);
    }

    #[test]
    fn other_crates_are_exempt() {
        let text = "//! Doc.\nuse std::fs;\nasync fn f() {}\n";
        let checkout = checkout_of("agent", &[("crates/agent/src/lib.rs", text)]);
        assert_eq!(no_side_effects(&checkout), []);
    }
}
