//! The block `snapshot`: which files it writes and removes, and its metrics.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::server::{Launch, Server};

const LAST_SUCCESS: &str = "rutter_snapshot_scheduled_last_success_timestamp_seconds";
const FAILURES: &str = "rutter_snapshot_scheduled_failures_total";

fn rises(at: &Server, name: &str, above: u64) -> Result<u64> {
    eventually(name, || {
        Some(at.metric(name)?).filter(|now| *now > above).context("it is unchanged")
    })
}

fn files(directory: &Path) -> Result<Vec<String>> {
    let names =
        fs::read_dir(directory)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<String>>>()?;
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    Ok(names)
}

#[test]
fn the_newest_files_are_kept_and_failures_are_counted() -> Result<()> {
    let launch = Launch::durable();
    let directory = launch.dir().join("backups");
    let every = |interval| {
        let block = format!(r#"snapshot {{ path = "backups" interval = "{interval}" keep = 2 }}"#);
        launch.clone().hcl(&block).start()
    };
    fs::write(&directory, "not a directory")?;
    let server = every("1s")?;
    rises(&server, FAILURES, 0)?;
    ensure!(server.metric(LAST_SUCCESS)? == 0);

    // Those of an earlier cluster, of another node, and of the operator.
    let foreign =
        ["n1-20200101T000000Z-00000000.snap", "n1-b-20200101T000000Z-00000000.snap", "notes"];
    fs::remove_file(&directory)?;
    fs::create_dir_all(&directory)?;
    foreign.iter().try_for_each(|name| fs::write(directory.join(name), ""))?;
    (0..3).try_fold(0, |last, _| rises(&server, LAST_SUCCESS, last))?;
    let own = || {
        Ok::<_, anyhow::Error>(
            files(&directory)?
                .into_iter()
                .filter(|it| !foreign.contains(&&**it))
                .collect::<Vec<_>>(),
        )
    };
    eventually("two files of its own", || {
        ensure!(own()?.len() == 2 && files(&directory)?.len() == 5, "{:?}", files(&directory));
        Ok(())
    })?;
    server.stop()?;
    let saved = own()?;
    let newest = directory.join(saved.last().context("no file")?);
    ensure!(fs::metadata(&newest)?.permissions().mode() & 0o777 == 0o600);
    Cli::new().output(&["snapshot", "inspect", &newest.display().to_string()])?;

    let server = every("1h")?;
    rises(&server, LAST_SUCCESS, 0)?;
    ensure!(own()? == saved, "a restart has saved another one");
    Ok(())
}

#[test]
fn a_server_without_the_block_saves_backups_in_its_data_directory() -> Result<()> {
    let launch = Launch::durable().hcl(r#"acl { enabled = true default_policy = "deny" }"#);
    let directory = launch.dir().join("data/backups");
    let _server = launch.start_until_leader()?;

    let name = eventually("a backup", || files(&directory)?.pop().context("there is none"))?;
    let file = directory.join(name);
    for (path, mode) in [(&directory, 0o700), (&file, 0o600)] {
        ensure!(fs::metadata(path)?.permissions().mode() & 0o777 == mode, "{}", path.display());
    }
    Cli::new().output(&["snapshot", "inspect", &file.display().to_string()]).map(drop)
}
