//! The tables of labels and templates, for `--longhelp` and `docs/manual/sink-haproxy.md`.

use crate::labels::{LABELS, Label};
use crate::templates::{Scope, TEMPLATES, Template};

/// The tables of all labels and templates, in Markdown.
pub fn reference() -> String {
    format!(
        "## Labels\n\n| label | value | effect | default |\n|---|---|---|---|\n{}\n\n\
         ## Templates\n\n| template | by a label | placeholders |\n|---|---|---|\n{}",
        labels().join("\n"),
        templates().join("\n")
    )
}

/// The rows of the table of labels, in Markdown.
fn labels() -> Vec<String> {
    let row = |Label { name, form, default, about, .. }: &Label| {
        format!("| `{name}` | {form} | {about} | {default} |")
    };
    LABELS.iter().map(row).collect()
}

/// The rows of the table of templates, in Markdown.
fn templates() -> Vec<String> {
    TEMPLATES.iter().map(template).collect()
}

fn template(template: &Template) -> String {
    let by = if template.scope == Scope::App { "yes" } else { "no" };
    let names = template.placeholders.iter().map(|placeholder| placeholder.name());
    let of_check = |name: &str| name.starts_with("healthCheck") && name != "healthCheckOptions";
    let mut names: Vec<String> = names
        .map(|name| format!("`{}`", if of_check(name) { "healthCheck…" } else { name }))
        .collect();
    names.dedup();
    let names = if names.is_empty() { "–".to_owned() } else { names.join(" ") };
    format!("| `{}` | {by} | {names} |", template.name)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_all_labels_and_templates() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/manual/sink-haproxy.md");
        let page = std::fs::read_to_string(page).expect("the page");
        for rows in [super::labels(), super::templates()] {
            let table = format!("---|\n{}\n\n", rows.join("\n"));
            assert!(page.contains(&table), "the manual needs exactly\n{}", rows.join("\n"));
        }
    }
}
