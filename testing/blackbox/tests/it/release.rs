//! `make release BINARY=FILE`, and the commit in `rutter version`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::tools::{printed, require};

fn sh(directory: &Path, line: &str) -> Result<String> {
    let mut shell = Command::new("sh");
    shell.args(["-ec", line]).arg(workspace()).arg(rutter()).current_dir(directory);
    // A hook of git sets these for the checkout.
    shell.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE").env_remove("GIT_WORK_TREE");
    printed(shell)
}

#[test]
#[ignore = "full tier: other programs"]
fn an_archive_has_the_program_its_unit_and_the_licences_of_its_components() -> Result<()> {
    require(&["make", "tar", "gzip", "sha256sum"]);
    let directory = tempfile::tempdir()?;
    let sh = |line: &str| sh(directory.path(), line);
    let refused = sh(r#"make -C "$0" release BINARY="$0/Makefile" OUTPUT="$PWD/none" 2>&1 || ls"#)?;
    ensure!(refused.contains("is no Linux program") && !directory.path().join("none").exists());

    sh(r#"make -C "$0" release BINARY="$1" OUTPUT="$PWD""#)?;
    let version = env!("CARGO_PKG_VERSION");
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let name = format!("rutter-{version}-linux-{architecture}");
    let list = format!("rutter-{version}-components.tsv");
    ensure!(sh("sha256sum --check SHA256SUMS")? == format!("{list}: OK\n{name}.tar.gz: OK\n"));
    let members = sh("tar -xvzf *.tar.gz | grep -v -e /examples/. -e /docs/. -e /packaging/.")?
        .replace(&format!("{name}/"), "");
    let expected = "\nARCHITECTURE.md\nCONTRIBUTING.md\nLICENSE-APACHE\nLICENSE-MIT\nREADME.md\nSECURITY.md\nTHIRD-PARTY-LICENSES.txt\n\
        bench/\nbench/RESULTS.md\ndocs/\nexamples/\npackaging/\nrutter\nrutter-run@.service\nrutter.hcl\nrutter.service\n";
    ensure!(members == expected, "{members}");
    sh(&format!("cd {name}; cmp rutter \"$1\"; ./rutter validate rutter.hcl"))?;
    sh(&format!("grep -q '^ExecStart=/usr/local/bin/rutter agent' {name}/rutter.service"))?;

    for directory in ["docs", "packaging/helm", "packaging/kubernetes"] {
        sh(&format!(r#"diff -r "$0/{directory}" {name}/{directory}"#))?;
    }

    // On a bare machine, an example finds the program of its archive and asks for the rest.
    sh(&format!(r#"diff -r -x __pycache__ "$0/examples" {name}/examples"#))?;
    sh("mkdir bare; ln -s $(command -v dirname) $(command -v realpath) bare")?;
    let advice = sh(&format!("! env -i PATH=$PWD/bare {name}/examples/edge/play 2>&1"))?;
    ensure!(advice.contains("apt-get install") && !advice.contains("not found"), "{advice}");

    // A Python outside /usr/bin does not see Debian's packages. This one can import nothing.
    sh("ln -s /bin/false bare/python3")?;
    let advice = sh(&format!("! env -i PATH=$PWD/bare {name}/examples/mesos/play 2>&1"))?;
    ensure!(advice.contains("python3 -m pip install redis"), "{advice}");

    let list = std::fs::read_to_string(directory.path().join(list))?;
    let licence = |name| list.lines().find_map(|it| it.strip_prefix(name)?.split('\t').nth(1));
    ensure!(licence("foca\t") == Some("MPL-2.0") && licence("aws-config\t").is_some(), "{list}");
    // Those of tests, of macros and of build scripts are not in the program.
    let outside = ["proptest\t", "aws-sdk-ecs\t", "envoy-types\t", "serde_derive\t", "cc\t"];
    ensure!(outside.map(licence) == [None; 5], "{list}");
    let texts = sh(&format!("cat {name}/THIRD-PARTY-LICENSES.txt"))?;
    // The last is that of a C library within a crate.
    for words in ["Mozilla Public License Version 2.0", "Tokio Contributors", "Daan Leijen"] {
        ensure!(texts.contains(words), "{words}");
    }
    Ok(())
}

/// With our build script in a package of its own, which builds in a moment.
#[test]
#[ignore = "full tier: other programs"]
fn the_commit_follows_the_checkout_and_is_empty_without_one() -> Result<()> {
    require(&["git"]);
    let directory = tempfile::tempdir()?;
    let sh = |line: &str| sh(directory.path(), line);
    sh(r#"mkdir -p a/src; cp "$0/build.rs" a
        printf '[package]\nname = "a"\nedition = "2024"\n' > a/Cargo.toml
        echo 'fn main() { println!("{}", env!("COMMIT")) }' > a/src/main.rs"#)?;
    let run = "cargo run --quiet --target-dir ../target";
    let commit =
        "git -c user.name=a -c user.email=a@a -c commit.gpgsign=false commit -q --allow-empty -m a";
    ensure!(sh(&format!("git init -q; {commit}; cd a; {run}"))? == "\n", "that of another project");
    ensure!(sh(&format!("cd a; RUTTER_COMMIT=given {run}"))? == "given\n");
    for change in ["git init -q", "git pack-refs --all", "git checkout -q --detach"] {
        // The first build sees the new state, and the second one only a new commit.
        let before = if change.contains("init") { commit } else { ":" };
        let line = format!("cd a; {change}; {before}; {run}; {commit}; {run}; git rev-parse HEAD");
        let output = sh(&line)?;
        let [old, new, head] =
            output.lines().collect::<Vec<_>>().try_into().ok().context("lines")?;
        ensure!(new == head && old != new && old.len() == new.len(), "{change}: {output}");
        let again = sh("cd a; cargo build --target-dir ../target 2>&1")?;
        ensure!(!again.contains("Compiling"), "{change}: {again}");
    }
    Ok(())
}
