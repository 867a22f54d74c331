//! How many open files HAProxy needs. It does not start if the limit is lower, although it calls the file valid.

use crate::configuration::Section;
use crate::settings::Options;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::Shortage;
use rutter_core::Finding;
use std::sync::Arc;

/// Open files besides those of connections, ports and checks. HAProxy 2.6 needs 21, and 3 for each of at most 64 threads.
const RESERVE: usize = 250;
/// With fewer connections than this there is no point in starting.
const LEAST: usize = 10;

/// The most connections for which the open files suffice, and a diagnostic if it is fewer than configured.
pub fn maxconn(
    options: &Options,
    ports: usize,
    sections: &[Arc<Section>],
) -> (usize, Option<EdgeDiagnostic>) {
    let backends = sections.iter().filter_map(|section| section.backend.as_ref());
    let checked = backends.filter(|it| {
        it.is_static
            || it
                .server_words
                .split(' ')
                .chain(it.default_words.split(' '))
                .any(|word| word == "check")
    });
    let checks = checked.map(|backend| backend.servers.len() + backend.slots).sum();

    let Some(limit) = options.open_files else { return (options.maxconn, None) };
    let needed = open_files(options.maxconn, ports, checks);
    if needed <= limit {
        return (options.maxconn, None);
    }

    let fits = limit.saturating_sub(open_files(0, ports, checks)) / 2;
    // The text has no number that changes with each app, because each new text is logged.
    let detail = format!(
        "maxconn = {} needs more open files than the limit, {limit}, so HAProxy accepts fewer connections; raise the limit \
         (`LimitNOFILE` of the service) or lower maxconn",
        options.maxconn
    );
    let cause = "the limit of open files is too low";
    let diagnostic = EdgeDiagnostic::from(Finding::failure(cause, detail).into_note());
    (fits.max(LEAST), Some(diagnostic.with_shortage(Some(Shortage::OpenFiles))))
}

/// The open files that HAProxy reserves when it starts.
fn open_files(maxconn: usize, ports: usize, checks: usize) -> usize {
    2 * maxconn + ports + checks + RESERVE
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::Backend;

    #[track_caller]
    fn check(maxconn: usize, open_files: usize, expected: usize, is_reported: bool) {
        let open_files = (open_files != 0).then_some(open_files);
        let options = Options { maxconn, open_files, ..Options::default() };
        let server_words = "check inter 2s".to_owned();
        let backend = Backend { server_words, slots: 50, ..Backend::default() };
        let section = Section { text: String::new(), backend: Some(backend) };
        let (fits, diagnostic) = super::maxconn(&options, 10, &[section.into()]);
        assert_eq!((fits, diagnostic.is_some()), (expected, is_reported));
    }

    #[test]
    fn fewer_connections_are_accepted_if_the_limit_of_open_files_is_low() {
        check(1000, 0, 1000, false);
        check(1000, 2310, 1000, false);
        check(1000, 2309, 999, true);
        check(1000, 100, 10, true);
        check(50_000, 20_000, 9845, true);
    }

    #[test]
    fn tasks_that_are_not_checked_need_no_open_file() {
        let options = Options { maxconn: 10, open_files: Some(270), ..Options::default() };
        let backend = Backend { slots: 50, ..Backend::default() };
        let section = Section { text: String::new(), backend: Some(backend) };
        assert_eq!(maxconn(&options, 0, &[section.into()]), (10, None));
    }
}
