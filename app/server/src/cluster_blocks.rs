//! Passes a server's blocks for the whole cluster to the other servers, and reports the files that they lack here.
//! Decision 0107.

use cluster::{Cluster, ClusterSettings};
use config::cluster_blocks::{ClusterBlocks, NeededFile};
use rutter_core::{FindingKind, Reporter};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::sleep;

/// How often the files are looked for.
const FILES_INTERVAL: Duration = Duration::from_secs(5);

/// Shares the present blocks at once, so that the first backup has them, and then follows each reload.
pub fn start(server: &Cluster, blocks: watch::Receiver<ClusterBlocks>) {
    server.share_settings(settings_of(&blocks.borrow()));

    Task::reported("cluster-blocks").may_finish().spawn(follow(server.clone(), blocks));
}

async fn follow(server: Cluster, mut blocks: watch::Receiver<ClusterBlocks>) {
    let missing_files = Reporter::new();

    loop {
        let files = blocks.borrow().files.clone();
        let problems =
            block_in_place(|| Vec::from_iter(files.iter().filter_map(NeededFile::problem)));
        missing_files.set(problems.into_iter().map(|it| FindingKind::FileMissing.finding(it)));

        tokio::select! {
            () = sleep(FILES_INTERVAL), if !files.is_empty() => {}
            changed = blocks.changed() => match changed {
                Ok(()) => server.share_settings(settings_of(&blocks.borrow())),
                Err(_process_has_ended) => return,
            },
        }
    }
}

fn settings_of(blocks: &ClusterBlocks) -> ClusterSettings {
    let shared = blocks.shared.iter().map(|(header, lines)| (header.clone(), lines.join("\n")));

    ClusterSettings { blocks: shared.collect(), left_behind: blocks.left_behind.clone() }
}
