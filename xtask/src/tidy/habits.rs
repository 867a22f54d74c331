//! Allows no `unwrap` outside tests, and `unsafe` only in a few listed files.
//!
//! Use `expect("why it cannot fail")` instead of `unwrap`: its message helps to find the error.

use syn::visit::{self, Visit};

use super::Complaint;
use super::checkout::Checkout;
use super::lengths::has_cfg_test;

/// Where `unsafe` is allowed: for system calls that no library provides as we need them.
const UNSAFE_PLACES: &[&str] = &[
    "base/net/src/",
    "base/os/src/",
    "bench/src/load.rs",
    "bench/src/packets.rs",
    "fuzz/src/memory.rs",
];

/// No `unwrap` in shipped code.
pub(super) fn no_unwrap_outside_tests(checkout: &Checkout) -> Vec<Complaint> {
    of_all(checkout).into_iter().filter(|complaint| complaint.rule == "unwrap").collect()
}

/// `unsafe` only in the listed files.
pub(super) fn unsafe_in_listed_files(checkout: &Checkout) -> Vec<Complaint> {
    let known = |path: &str| UNSAFE_PLACES.iter().any(|place| path.starts_with(place));
    let unsafes = of_all(checkout).into_iter().filter(|complaint| complaint.rule == "unsafe");
    unsafes.filter(|complaint| !known(&complaint.path)).collect()
}

fn of_all(checkout: &Checkout) -> Vec<Complaint> {
    let mut habits = Habits::default();
    for file in checkout.rust.iter().filter(|file| !file.is_test) {
        habits.path.clone_from(&file.path);
        habits.visit_file(&file.syntax);
    }
    habits.complaints
}

#[derive(Default)]
struct Habits {
    path: String,
    complaints: Vec<Complaint>,
}

impl Habits {
    fn complain(&mut self, rule: &'static str, span: proc_macro2::Span, message: &str) {
        let line = span.start().line;
        let path = self.path.clone();
        self.complaints.push(Complaint { path, line, rule, item: None, message: message.into() });
    }
}

impl<'ast> Visit<'ast> for Habits {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if !has_cfg_test(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_fn(&mut self, function: &'ast syn::ItemFn) {
        if !has_cfg_test(&function.attrs) {
            visit::visit_item_fn(self, function);
        }
    }

    fn visit_item_impl(&mut self, block: &'ast syn::ItemImpl) {
        if let Some(word) = &block.unsafety {
            self.complain(
                "unsafe",
                word.span,
                "an unsafe impl in a file that is not listed for it",
            );
        }
        if !has_cfg_test(&block.attrs) {
            visit::visit_item_impl(self, block);
        }
    }

    fn visit_expr_method_call(&mut self, call: &'ast syn::ExprMethodCall) {
        if call.method == "unwrap" {
            self.complain(
                "unwrap",
                call.method.span(),
                "use `expect` with the reason why it cannot fail",
            );
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_expr_unsafe(&mut self, block: &'ast syn::ExprUnsafe) {
        self.complain(
            "unsafe",
            block.unsafe_token.span,
            "unsafe code in a file that is not listed for it",
        );
        visit::visit_expr_unsafe(self, block);
    }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::checkout_of;
    use super::*;

    #[track_caller]
    fn check(path: &str, text: &str, expected: &[(&str, usize)]) {
        let checkout = checkout_of("net", &[(path, text)]);
        let mut complaints = no_unwrap_outside_tests(&checkout);
        complaints.extend(unsafe_in_listed_files(&checkout));
        let messages: Vec<_> = complaints.iter().map(|one| (one.rule, one.line)).collect();
        assert_eq!(messages, expected);
    }

    #[test]
    fn unwrap_is_allowed_in_tests_only() {
        let path = "base/net/src/lib.rs";
        check(path, "fn f() {\n    g().unwrap();\n}\n", &[("unwrap", 2)]);
        check(path, "fn f() {\n    g().unwrap_or(1);\n}\n", &[]);
        check(path, "#[cfg(test)]\nmod tests {\n    fn f() { g().unwrap(); }\n}\n", &[]);
        check("base/net/tests/it/main.rs", "fn f() { g().unwrap(); }\n", &[]);
    }

    #[test]
    fn unsafe_is_allowed_in_listed_files_only() {
        let text = "fn f() {\n    unsafe { g() }\n}\nunsafe impl Send for A {}\n";
        check("base/net/src/lib.rs", text, &[]);
        check("runtime/agent/src/lib.rs", text, &[("unsafe", 2), ("unsafe", 4)]);
    }
}
