//! Users' own certificates: who may store one, what is refused, and which load balancers get its key.

use super::serial;
use crate::routes::api::play;
use crate::routes::cluster::{Cluster, TOOLS, WAIT};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::setup::Machine;
use blackbox::tools::run;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

/// `issue NAME DAYS KEY HOSTS` writes NAME.key, NAME.crt and NAME.chain, as OpenSSL makes them.
const AUTHORITY: &str = r#"
ec='ec -pkeyopt ec_paramgen_curve:P-256'
sign() { openssl req -new -newkey $3 -nodes -keyout $1.key -subj /CN=$1 -addext "$4" |
    openssl x509 -req -copy_extensions copy -CA $5.crt -CAkey $5.key -days $2 -out $1.crt; }
issue() { sign $1 $2 "$3" "subjectAltName=$4" middle; cat $1.crt middle.crt > $1.chain; }

openssl req -x509 -newkey $ec -nodes -keyout root.key -subj /CN=root -out root.crt
sign middle 400 "$ec" basicConstraints=critical,CA:TRUE root
issue shop 90 rsa:2048 DNS:shop.example
issue next 90 "$ec" DNS:shop.example
issue old -1 "$ec" DNS:shop.example
issue both 90 "$ec" DNS:shop.example,DNS:office.example
issue office 90 "$ec" DNS:office.example
issue wild 90 "$ec" 'DNS:*.shop.example'
cat next.key middle.crt next.crt | sed 's/$/\r/' | iconv -t utf-16 > next.all

# Unlike `x509`, `openssl ca` can backdate a certificate.
touch index; echo 01 > serial
printf '[ca]\ndefault_ca=d\n[d]\ndatabase=index\nserial=serial\npolicy=p\ncopy_extensions=copy\n[p]\ncommonName=supplied\n' > ca.cnf
openssl req -new -key shop.key -subj /CN=ending -addext subjectAltName=DNS:shop.example -out ending.csr
openssl ca -batch -config ca.cnf -md sha256 -cert middle.crt -keyfile middle.key -outdir . -in ending.csr \
    -startdate 20200101000000Z -days 5 | cat - middle.crt > ending.chain
"#;

struct Files(TempDir);

impl Files {
    fn make() -> Result<Files> {
        let directory = TempDir::new()?;

        run(&["env", "--chdir", &directory.path().to_string_lossy(), "sh", "-ec", AUTHORITY])?;
        Ok(Files(directory))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn upload(&self, certificate: &str, key: &str) -> String {
        let [certificate, key] = [certificate, key].map(|name| self.path(name));

        format!("route certificate -cert={} -key={}", certificate.display(), key.display())
    }

    /// Whether any file of a machine has this certificate. A load balancer stores it in one file with its key.
    fn is_on(&self, machine: &Machine, name: &str) -> Result<bool> {
        let pem = fs::read_to_string(self.path(name))?;
        let last_full_line = pem.lines().rev().nth(2).context("no certificate")?;
        let home = machine.home().to_string_lossy();

        Ok(run(&["grep", "-rqFD", "skip", "-e", last_full_line, &home]).is_ok())
    }
}

#[test]
#[ignore = "full tier: root and other programs"]
fn an_upload_replaces_a_certificate_only_if_it_works_and_its_author_owns_all_names() -> Result<()> {
    on_own_machine(TOOLS, || {
        let files = Files::make()?;
        let root = &files.path("root.crt");
        let mut cluster = Cluster::start()?;
        let _blue = cluster.deploy("blue")?;
        cluster.add_balancer(5)?;
        cluster.succeeds("route set shop.example web -https")?;
        cluster.succeeds(&files.upload("shop.chain", "shop.key"))?;
        let first = eventually("the certificate", || serial(5, root, "shop.example"))?;
        cluster.operate("snapshot save before.snap")?;

        for (certificate, key, expected) in [
            ("next.chain", "shop.key", "does not match"),
            ("next.crt", "next.key", "intermediate certificate is missing: \"middle\""),
            ("old.chain", "old.key", "has expired"),
            ("next.chain", "root.crt", "no private key"),
            ("both.chain", "both.key", "office.example has no route"),
            ("wild.chain", "wild.key", "is a wildcard"),
        ] {
            contains(&cluster.outcome(&files.upload(certificate, key))?, &["status: 1", expected])?;
        }
        cluster.operate("route set office.example office")?;
        contains(
            &cluster.outcome(&files.upload("both.chain", "both.key"))?,
            &["status: 1", "office.example belongs"],
        )?;
        ensure!(serial(5, root, "shop.example")? == first);

        contains(&cluster.outcome("route set shop.example/cart web")?, &["(-https)"])?;
        let plain = cluster.outcome("route set shop.example web -https=false")?;
        contains(&plain, &["shop.example/cart is served in plain text"])?;
        cluster.succeeds("route set shop.example web -https")?;

        let joined = format!("route certificate -cert={} {WAIT}", files.path("next.all").display());
        cluster.succeeds(&joined)?;
        let second = serial(5, root, "shop.example")?;
        ensure!(second != first);
        contains(&cluster.outcome(&joined)?, &["status: 0", "Nothing changed"])?;

        cluster.operate("snapshot restore before.snap")?;
        cluster.operate(&files.upload("wild.chain", "wild.key"))?;
        cluster
            .comes_to(&format!("route set www.shop.example web -https {WAIT}"), &["status: 0"])?;
        serial(5, root, "www.shop.example")?;
        ensure!(serial(5, root, "shop.example")? == second, "the restore has undone a renewal");

        // A new load balancer has them as soon as it calls itself ready.
        cluster.add_balancer(6)?;
        let log = || cluster.balancers[1].log();
        ensure!(serial(6, root, "shop.example").with_context(log)? == second);

        // The owner of a service must learn that its upload ends, without an operator's token.
        cluster.succeeds(&files.upload("ending.chain", "shop.key"))?;
        cluster.comes_to("status", &["uploaded certificate of shop.example expires"])?;
        cluster.succeeds(&joined)?;

        contains(&cluster.outcome("route certificate -remove=*.shop.example")?, &["status: 1"])?;
        let removal = "route certificate -remove=shop.example";
        contains(
            &cluster.outcome(removal)?,
            &["status: 1", "remove the certificate of shop.example"],
        )?;
        cluster.succeeds(&format!("{removal} -force {WAIT}"))?;
        ensure!(serial(6, root, "shop.example").is_err(), "the certificate is still presented");
        eventually("the end of the key", || {
            ensure!(!files.is_on(&cluster.balancers[0], "next.crt")?);
            Ok(())
        })
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn a_key_reaches_only_load_balancers_that_trust_no_service_and_were_granted_its_group() -> Result<()>
{
    on_own_machine(TOOLS, || {
        let files = Files::make()?;
        let root = &files.path("root.crt");
        let mut cluster = Cluster::start()?;
        let _blue = cluster.deploy("blue")?;
        cluster.add_balancer(5)?;
        cluster.add_balancer_with(
            6,
            &[r#"-hcl=sink "haproxy" "edge" { trusted_services = ["web"] }"#],
        )?;

        // The machine's own settings cannot give it a group's keys.
        let settings = cluster.balancers[0].dir().join("config/load-balancer.hcl");
        fs::write(
            &settings,
            fs::read_to_string(&settings)?.replace(r#"["external"]"#, r#"["*"]"#),
        )?;
        contains(&cluster.balancers[0].outcome("reload")?, &["status: 0"])?;

        cluster.succeeds("route set shop.example web -https")?;
        cluster.succeeds("route set office.example web -https -group=internal")?;
        cluster.succeeds(&files.upload("shop.chain", "shop.key"))?;
        cluster.succeeds(&files.upload("office.chain", "office.key"))?;

        cluster.comes_to(
            "why https://shop.example",
            &["with a certificate until", "trusts services"],
        )?;
        cluster.comes_to(
            "why https://office.example",
            &["status: 2", "nodes grant lb5 -group=internal"],
        )?;
        ensure!(files.is_on(&cluster.balancers[0], "shop.crt")?);
        ensure!(!files.is_on(&cluster.balancers[0], "office.crt")?);
        ensure!(
            !files.is_on(&cluster.balancers[1], "shop.crt")?
                && !files.is_on(&cluster.job, "shop.crt")?
        );

        contains(&cluster.operate("nodes grant lb5 -group=internal")?, &["group=internal"])?;
        eventually("the granted key", || serial(5, root, "office.example"))?;

        cluster.operate("nodes revoke lb5 -group=internal")?;
        eventually("the end of the key", || {
            ensure!(!files.is_on(&cluster.balancers[0], "office.crt")?);
            Ok(())
        })?;
        serial(5, root, "shop.example").map(drop)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_upload_is_reported_before_it_expires() -> Result<()> {
    let files = Files::make()?;
    let (_server, cli) = blackbox::commands::dev_agent()?;
    let rutter = |line: &str| play(&cli, &format!("{line} | 0 | shop.example"));

    rutter("route set shop.example web -https")?;
    rutter(&files.upload("ending.chain", "shop.key"))?;

    let finding = Finding::wait_for(&cli, "site-certificate-expires", &["shop.example"])?;
    finding.ends_by("rutter route certificate", || rutter(&files.upload("next.chain", "next.key")))
}
