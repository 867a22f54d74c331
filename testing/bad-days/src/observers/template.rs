//! The file that the edge renders from a template.

use super::Endpoints;
use crate::cast::{Node, Service};
use crate::stage::Stage;

/// A line for each healthy instance.
pub const TEMPLATE: &str = "{{ range services }}{{ range service .Name }}\
                            {{ .Name }} {{ .Address }}:{{ .Port }}\n{{ end }}{{ end }}";

pub(super) fn read(stage: Stage, service: Service) -> Endpoints {
    let rendered = std::fs::read_to_string(stage.site.machine(Node::Edge).file("rendered"))?;
    let prefix = format!("{service} ");

    let own = rendered.lines().filter_map(|line| line.strip_prefix(&prefix));
    own.map(|endpoint| Ok(endpoint.parse()?)).collect()
}
