//! Divides the labels of a pod among its containers.
//!
//! As for an app, `HAPROXY_{n}_…` means the pod's n-th port, counted over the endpoints of all containers. Each container
//! is an instance with its own ports, so it gets only the labels of those ports, numbered from 0.

use model::vip::is_service_label;
use model::{HAPROXY_PREFIX, Text, TextMap, is_haproxy_label};
use std::ops::Range;

/// The only label whose value is the index of a port.
const CHECK_PORT_INDEX: &str = "BACKEND_HEALTHCHECK_PORT_INDEX";

/// The labels of a container that has these `ports` among the pod's `total`. Its `own` labels take precedence.
pub fn of_container(pod: &TextMap, own: &TextMap, ports: &Range<usize>, total: usize) -> TextMap {
    let is_main = ports.contains(&0);
    let mut labelled_ports = pod.iter().filter_map(|(name, _)| PortLabel::parse(name));
    let is_balanced = is_main
        || labelled_ports.any(|label| ports.contains(&label.index))
        || own.iter().any(|(name, _)| is_haproxy_label(name));

    let mut labels = Vec::new();
    for (name, value) in pod.iter() {
        let is_kept = match PortLabel::parse(name) {
            Some(label) if ports.contains(&label.index) => {
                labels.extend(label.renumbered(value, ports));
                continue;
            }
            // The load balancer reports a label for a port that does not exist.
            Some(label) => is_main && label.index >= total,
            None if is_haproxy_label(name) => is_balanced,
            None => is_main || !is_service_label(name),
        };
        if is_kept {
            labels.push((name.clone(), value.clone()));
        }
    }

    labels.into_iter().chain(own.pairs().iter().cloned()).collect()
}

/// A label `HAPROXY_{index}_{setting}`.
struct PortLabel<'a> {
    index: usize,
    setting: &'a str,
}

impl PortLabel<'_> {
    fn parse(name: &str) -> Option<PortLabel<'_>> {
        if !is_haproxy_label(name) {
            return None;
        }

        let (index, setting) = name[HAPROXY_PREFIX.len()..].split_once('_')?;
        Some(PortLabel { index: index.parse().ok()?, setting })
    }

    /// The name and value for the container with these ports; `None` if the value is a port of another container.
    fn renumbered(&self, value: &Text, ports: &Range<usize>) -> Option<(Text, Text)> {
        let name = format!("{HAPROXY_PREFIX}{}_{}", self.index - ports.start, self.setting).into();

        match value.trim().parse::<usize>() {
            Ok(index) if self.setting.eq_ignore_ascii_case(CHECK_PORT_INDEX) => {
                ports.contains(&index).then(|| (name, (index - ports.start).to_string().into()))
            }
            _ => Some((name, value.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(text: &str) -> TextMap {
        let text = text.replace('#', HAPROXY_PREFIX).replace("CHECK", CHECK_PORT_INDEX);
        let pairs = text.split_whitespace().filter_map(|label| label.split_once('='));
        pairs.map(|(name, value)| (Text::new(name), Text::new(value))).collect()
    }

    #[test]
    fn a_container_gets_the_labels_of_its_own_ports() {
        let pod = labels("team=a #GROUP=x #0_PORT=80 #0_CHECK=3 #2_PORT=82 #2_CHECK=1 #9_PORT=89");

        for (ports, own, expected) in [
            (0..0, "", "team=a"),
            (0..1, "", "team=a #GROUP=x #0_PORT=80 #9_PORT=89"),
            (1..3, "", "team=a #GROUP=x #1_PORT=82 #1_CHECK=0"),
            (3..4, "team=b", "team=b"),
            (3..4, "#0_PORT=83", "team=a #GROUP=x #0_PORT=83"),
        ] {
            assert_eq!(of_container(&pod, &labels(own), &ports, 4), labels(expected), "{ports:?}");
        }
    }
}
