//! No integration derives a meaning from the id of a check. Users choose these ids, and only `CheckRole` in `catalog`
//! knows what else must be true.

use syn::visit::{self, Visit};

use super::Diagnostic;
use super::checkout::Checkout;
use super::lengths::has_cfg_test;

/// The parts of ids by which `CheckRole` recognises a check.
const MARKERS: &[&str] = &[
    "_drain:",
    "_flapping:",
    "_node_maintenance",
    "_service_maintenance",
    "serfHealth",
    ":stale",
    ":agent-returned",
    ":machine-gone",
    ":phase",
    ":readiness",
];

/// The starts of the names of the methods that take a string apart.
const PARSERS: &[&str] = &[
    "starts_with",
    "ends_with",
    "strip_",
    "split",
    "rsplit",
    "contains",
    "find",
    "rfind",
    "trim_",
];

/// Reports the markers in integrations, and each `check.id` that is taken apart there. Tests are exempt.
pub(super) fn integrations_parse_no_check_id(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();

    for file in &checkout.rust {
        if file.is_test || !file.path.starts_with("integrations/") {
            continue;
        }

        diagnostics.extend(offending_lines(&file.syntax).into_iter().map(|line| Diagnostic {
            path: file.path.clone(),
            line,
            rule: "check-ids",
            message: "this parses the id of a check; use CheckRole::of or View::assess".to_owned(),
        }));
    }

    diagnostics
}

fn offending_lines(file: &syn::File) -> Vec<usize> {
    let mut finder = Finder { lines: Vec::new() };
    finder.visit_file(file);

    finder.lines.dedup();
    finder.lines
}

struct Finder {
    lines: Vec<usize>,
}

impl<'ast> Visit<'ast> for Finder {
    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        if !has_cfg_test(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_lit_str(&mut self, literal: &'ast syn::LitStr) {
        let text = literal.value();
        if MARKERS.iter().any(|marker| text.starts_with(marker)) {
            self.lines.push(literal.span().start().line);
        }
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        for token in call.tokens.clone() {
            if let Ok(literal) = syn::parse2::<syn::LitStr>(token.into()) {
                self.visit_lit_str(&literal);
            }
        }
    }

    fn visit_expr_method_call(&mut self, call: &'ast syn::ExprMethodCall) {
        let method = call.method.to_string();
        if PARSERS.iter().any(|parser| method.starts_with(parser)) && is_check_id(&call.receiver) {
            self.lines.push(call.method.span().start().line);
        }

        visit::visit_expr_method_call(self, call);
    }
}

/// Whether an expression is `check.id`, perhaps followed by calls such as `.as_str()`.
fn is_check_id(expression: &syn::Expr) -> bool {
    match expression {
        syn::Expr::MethodCall(call) => is_check_id(&call.receiver),
        syn::Expr::Field(field) => {
            matches!(&field.member, syn::Member::Named(name) if name == "id")
                && matches!(&*field.base, syn::Expr::Path(base) if base.path.is_ident("check"))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_may_be_built_and_compared_but_not_parsed() {
        for (code, is_reported) in [
            (r#"check.id.as_str().ends_with(":active")"#, true),
            (r#"row.id == "_node_maintenance""#, true),
            (r#"matches!(kind, ":readiness" | ":phase")"#, true),
            (r#"CheckId::new(format!("{id}:phase"))"#, false),
            ("check.id == other.id", false),
            ("app.id.starts_with('/')", false),
            (r#"#[cfg(test)] mod tests { const ID: &str = "_drain:web"; }"#, false),
        ] {
            let file = syn::parse_file(&format!("fn f() {{ {code} }}")).unwrap();
            assert_eq!(!offending_lines(&file).is_empty(), is_reported, "{code}");
        }
    }
}
