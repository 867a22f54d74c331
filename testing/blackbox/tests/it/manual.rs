//! Runs the README, the manual and the READMEs of `examples/` as they are printed, and requires that whatever is not run
//! here is run by another test or has a reason.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::thread;

use algorithms::sync::lock;
use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::manual::{Example, Machine, Page, Setup};
use blackbox::server::Launch;
use blackbox::tools::{installed, require, run};

use Run::{By, Never};

/// What runs a block that this file cannot run.
enum Run {
    /// The test whose name begins with this. It may use its own paths and addresses.
    By(&'static str),
    /// Nothing, for this reason.
    Never(&'static str),
}

/// Stands for all blocks of a page.
const ALL: &str = "";

/// A page, how its block begins, and what runs that.
const ELSEWHERE: &[(&str, &str, Run)] = &[
    ("README.md", "make dev", By("the_readme_and_the_tutorial_work")),
    ("README.md", "make test", Never("it runs this test")),
    ("README.md", "cargo install", Never("it is an optimised build of the whole program")),
    ("README.md", "s1# rutter", By("the_readme_leads_from_five_machines")),
    ("applications.md", "import random", By("the_client_of_the_guide_calls_a_service")),
    ("applications.md", "CONSUL_HTTP_TOKEN=", By("the_client_of_the_guide_calls_a_service")),
    ("applications.md", "// Stock", By("the_programs_of_the_guide_in_go_and_spring")),
    ("applications.md", "rutter run", By("the_programs_of_the_guide_in_go_and_spring")),
    ("applications.md", "scrape_configs", By("a_route_and_prometheus_each_select_a_port")),
    (
        "backups.md",
        "s1# rutter snapshot save -stale",
        By("root_leaves_no_file_that_the_owner_cannot_read"),
    ),
    (
        "backups.md",
        "s1# rutter init -restore",
        By("the_production_guide_leads_to_a_protected_cluster"),
    ),
    ("cluster.md", "s1# rutter nodes remove", By("a_removed_server_stays_out_also_when_its_name")),
    ("cluster.md", "s3# rutter join", By("the_other_servers_admit_the_replacement_of_the_first")),
    ("cluster.md", "s1# rutter agent", By("only_the_first_server")),
    ("dns.md", "# rutter dns", By("dns_install_forwards_through_systemd_resolved")),
    ("dns.md", "# /etc/resolv.conf", By("dnsmasq_forwards_as_printed")),
    ("dns.md", "# /etc/dnsmasq.d", By("dnsmasq_forwards_as_printed")),
    ("dns.md", "# /etc/systemd", By("systemd_resolved_forwards_as_printed")),
    ("dns.md", "# /etc/unbound", By("a_validating_unbound_forwards_as_printed")),
    ("dns.md", "# /etc/bind", By("a_validating_bind_forwards_as_printed")),
    ("dns.md", "# /etc/rutter", By("port_53_needs_no_root")),
    ("dns.md", "consul.example.net.", By("resolvers_with_qname_minimisation")),
    ("ecs.md", "\"dockerLabels\"", By("haproxy_balances_over_the_tasks_that_have")),
    ("ecs.md", "{ \"source\"", Never("it is a rule for EventBridge, which needs AWS")),
    ("failing-requests.md", ALL, By("a_failing_instance_is_ejected_and_reported")),
    ("install.md", "# tar", By("the_production_guide_leads_to_a_protected_cluster")),
    ("install.md", "# apt install", By("the_package_is_installed_run_upgraded")),
    ("install.md", "cargo install", Never("it is an optimised build of the whole program")),
    ("install.md", "# docker build", By("the_image_is_built_from_nothing_but_a_clone")),
    ("install.md", "# docker run -d --name", By("the_image_runs_as_printed")),
    ("install.md", "# docker run --dns", By("the_example_runs_on_three_docker_hosts")),
    ("install.md", "# systemctl", Never("the machines of the tests have no service manager")),
    ("install.md", "# rutter reset", By("a_reset_machine_joins_another_cluster")),
    ("kubernetes.md", "resources:", Never("it needs a registry of images")),
    ("kubernetes.md", "# values.yaml with servers", By("a_release_keeps_cluster_ips")),
    ("kubernetes.md", "kubectl exec", By("a_release_keeps_cluster_ips")),
    ("kubernetes.md", "token()", By("a_release_of_agents_connects")),
    ("kubernetes.md", "# values.yaml with external", By("a_release_of_agents_connects")),
    ("kubernetes.md", "rutter tls ca create", By("the_manifests_of_the_manual_refuse")),
    ("kubernetes.md", "kubectl create secret", By("the_manifests_give_servers")),
    ("kubernetes.md", "components:", By("the_manifests_give_servers")),
    ("kubernetes.md", "kubectl create clusterrolebinding", By("a_pod_logs_in_with_the_token")),
    ("kubernetes.md", "{\n  \"JWKSURL", By("a_pod_logs_in_with_the_token_of_its_account")),
    ("kubernetes.md", "rutter ", By("a_pod_logs_in_with_the_token_of_its_account")),
    ("other-programs.md", ALL, By("a_job_keeps_the_tokens_of_its_logins")),
    ("other-programs.md", ALL, By("a_spring_boot_application_needs_only")),
    ("other-programs.md", ALL, By("patroni_keeps_one_leader")),
    ("other-programs.md", ALL, By("a_port_follows_a_switchover_of_patroni")),
    ("other-programs.md", ALL, By("opentofu_applies_the_example")),
    ("other-programs.md", ALL, By("traefik_routes_by_the_example")),
    ("other-programs.md", ALL, By("a_rollout_behind_traefik_fails_no_request")),
    ("other-programs.md", ALL, By("a_job_and_a_vault_move")),
    ("production.md", ALL, By("the_production_guide_leads_to_a_protected_cluster")),
    ("routes.md", "s1# rutter route acme", By("two_load_balancers_share_a_certificate")),
    ("routes.md", "# rutter route set", By("two_load_balancers_share_a_certificate")),
    ("routes.md", "# htpasswd", By("one_file_gives_a_shop")),
    ("routes.md", "route \"shop.example\"", By("one_file_gives_a_shop")),
    ("routes.md", "# rutter route certificate", By("an_upload_replaces_a_certificate")),
    ("sink-haproxy.md", "haproxy -W", By("a_reload_by_hand_keeps_connections")),
    ("sink-vip.md", "[Service]", Never("the machines of the tests have no service manager")),
    ("source-docker.md", "s1# rutter invite", By("one_flag_registers_containers")),
    ("source-docker.md", "# docker run", By("one_flag_registers_containers")),
    ("source-kubernetes.md", ALL, By("services_follow_the_catalog_without_a_loop")),
    ("source-kubernetes.md", ALL, By("pods_become_instances_under_the_names")),
    ("tls.md", "all$ ", By("the_guide_for_an_own_ca_leads_to_a_secured_cluster")),
    ("tls.md", "servers$ ", By("the_guide_for_an_own_ca_leads_to_a_secured_cluster")),
    ("tls.md", "srv1$ ", By("the_guide_for_an_own_ca_leads_to_a_secured_cluster")),
    ("tls.md", "a1$ ", By("the_guide_for_an_own_ca_leads_to_a_secured_cluster")),
    ("xds.md", "{\n  \"node", Never("it needs Envoy, which the tests do not install")),
    ("examples/cluster", ALL, By("the_example_runs_on_three_docker_hosts")),
    ("examples/compose", ALL, By("the_image_runs_as_printed")),
    ("examples/distributed_app", ALL, By("the_client_of_the_example_follows")),
    ("examples/ecs", ALL, By("the_example_of_ecs_works_as_it_is_printed")),
    ("examples/edge", ALL, By("two_nginx_move_between_ports")),
    ("examples/grafana", ALL, By("prometheus_has_data_for_every_panel")),
    ("examples/kubernetes", ALL, By("a_service_moves_from_machines_to_pods")),
    ("examples/mesos", ALL, By("the_lines_of_dcos_work_as_printed")),
    ("examples/patroni", ALL, By("patroni_keeps_one_leader")),
    ("examples/service-ports", ALL, By("every_host_offers_the_service_port")),
];

/// The pages that a new user follows one after the other.
const FIRST_STEPS: [&str; 2] = ["README.md", "tutorial.md"];

/// How many pages run at the same time. A page mostly waits.
const READERS: usize = 3;

/// Pages that have no example.
const PROSE: &[&str] = &["comparison.md", "concepts.md"];

/// Further examples in the format of the manual, for behaviour that its guides do not show.
const FURTHER_EXAMPLES: &str = "testing/blackbox/examples";

/// The sorted names in a directory of the workspace that `selects` accepts.
fn names(directory: &str, selects: fn(&Path) -> bool) -> Result<Vec<String>> {
    let entries = fs::read_dir(workspace().join(directory))?.flatten();
    let selected = entries.filter(|entry| selects(&entry.path()));
    let mut names: Vec<_> = selected.map(|it| it.file_name().display().to_string()).collect();
    names.sort();
    Ok(names)
}

/// The pages of the manual, without its introduction and its table of contents.
fn manual() -> Result<Vec<String>> {
    let is_page = |path: &Path| {
        let is_index = path.ends_with("README.md") || path.ends_with("SUMMARY.md");
        path.extension() == Some("md".as_ref()) && !is_index
    };
    names("docs/manual", is_page)
}

/// The texts of all pages, by the names that they have in [`ELSEWHERE`].
fn texts() -> Result<BTreeMap<String, String>> {
    let read = |path: &str| fs::read_to_string(workspace().join(path)).context(path.to_owned());

    let mut texts = BTreeMap::from([("README.md".to_owned(), read("README.md")?)]);
    for name in manual()? {
        let text = read(&format!("docs/manual/{name}"))?;
        texts.insert(name, text);
    }
    for name in names(FURTHER_EXAMPLES, Path::is_file)? {
        texts.insert(format!("further/{name}"), read(&format!("{FURTHER_EXAMPLES}/{name}"))?);
    }
    for name in names("examples", Path::is_dir)? {
        texts.insert(format!("examples/{name}"), read(&format!("examples/{name}/README.md"))?);
    }

    Ok(texts)
}

/// The blocks of all pages, by the same names.
fn pages() -> Result<BTreeMap<String, Page>> {
    Ok(texts()?.into_iter().map(|(name, text)| (name, Page::read(&text))).collect())
}

/// How the blocks of a page begin that are not run here.
fn listed(name: &str) -> Vec<&'static str> {
    ELSEWHERE.iter().filter(|(page, ..)| *page == name).map(|(_, start, _)| *start).collect()
}

#[test]
#[ignore = "full tier: other programs"]
fn every_example_works_as_printed() -> Result<()> {
    require(&["curl", "dig", "haproxy", "ip", "openssl", "python3", "sh", "timeout", "unshare"]);
    installed("aws");

    let selection = std::env::var("PAGES").ok();
    let mut parts = Vec::new();
    for (name, text) in texts()? {
        let is_selected = selection.as_ref().is_none_or(|it| it.split(',').any(|it| it == name));
        if is_selected && !listed(&name).contains(&ALL) && !FIRST_STEPS.contains(&name.as_str()) {
            parts.extend(parts_of(&text).into_iter().map(|part| (name.clone(), part)));
        }
    }
    ensure!(!parts.is_empty(), "PAGES names no page with examples, such as dns.md");

    let queue = Mutex::new(parts);
    let wrong = thread::scope(|scope| {
        let readers = [(); READERS].map(|()| scope.spawn(|| follow_all(&queue)));
        readers.map(|reader| reader.join().expect("a reader does not panic")).concat()
    });

    ensure!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    Ok(())
}

/// The parts of a page that have examples.
fn parts_of(text: &str) -> Vec<Page> {
    let mut parts = Page::read_parts(text);
    parts.retain(|part| !part.examples.is_empty());
    parts
}

/// Runs parts of pages until none is left, and describes those that fail.
fn follow_all(queue: &Mutex<Vec<(String, Page)>>) -> Vec<String> {
    let mut wrong = Vec::new();
    loop {
        let Some((name, part)) = lock(queue).pop() else { return wrong };

        let files = name.starts_with("examples/").then(|| workspace().join(&name));
        if let Err(error) = part.check(files.as_deref()) {
            wrong.push(format!("=== {name}\n{error:#}"));
        }
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn the_readme_and_the_tutorial_work_in_one_shell_in_their_printed_order() -> Result<()> {
    require(&["curl", "dig", "ip", "make", "python3", "sh", "timeout", "unshare"]);

    let texts = texts()?;
    let text = FIRST_STEPS.map(|name| texts[name].as_str()).join("\n");

    // A reader gives `make dev` a terminal of its own, and waits for its greeting. The program is already built.
    let in_its_terminal = "
    $ make --assume-old=program TARGET=target dev > dev.log 2>&1 &
    $ until grep -qs 'is up' dev.log; do kill -0 $! || exit; sleep 0.05; done\n";
    let mut page = Page::read(&text.replacen("\n    make dev\n", in_its_terminal, 1));
    page.setup = Setup::Nothing;

    // Nothing is installed: the program is only where the build leaves it in a clone.
    let clone = format!(
        r#"mkdir -p target/debug && mv "$HOME/bin/rutter" target/debug && cp '{}' ."#,
        workspace().join("Makefile").display()
    );
    page.examples.insert(0, Example::silent(Machine::Own, &clone));

    page.check(None)
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn every_configuration_is_valid() -> Result<()> {
    let validate = Launch::bare(&["validate", "-insecure", "."]);
    fs::write(validate.dir().join("agent.hcl"), "data_dir = \"data\"")?;
    let mut wrong = Vec::new();
    for (name, page) in pages()? {
        for configuration in page.configurations {
            fs::write(validate.dir().join("page.hcl"), configuration)?;
            let (status, output) = validate.run()?;
            wrong.extend((!status.success()).then(|| format!("{name}: {output}")));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn every_page_and_block_is_run_or_listed() -> Result<()> {
    let mut wrong = Vec::new();
    for (name, page) in pages()? {
        let listed = listed(&name);
        let is_run = !page.examples.is_empty() || !page.configurations.is_empty();
        if !is_run && listed.is_empty() && !PROSE.contains(&name.as_str()) {
            wrong.push(format!("{name}: nothing runs this page"));
        }
        let is_listed = |block: &&String| listed.iter().any(|start| block.starts_with(start));
        let unlisted = page.others.iter().filter(|block| !is_listed(block));
        wrong.extend(unlisted.map(|block| format!("{name}: nothing runs\n{block}")));
    }
    ensure!(wrong.is_empty(), "{}\n\nSee docs/testing.md.", wrong.join("\n\n"));
    Ok(())
}

#[test]
fn what_is_listed_exists() -> Result<()> {
    let pages = pages()?;
    let executable = std::env::current_exe()?;
    let tests = run(&[&executable.to_string_lossy(), "--list"])?;
    for (name, start, how) in ELSEWHERE {
        let page = pages.get(*name).context(*name)?;
        let has_block = *start == ALL || page.others.iter().any(|block| block.starts_with(start));
        ensure!(has_block, "{name} has no block that begins with {start}");
        match how {
            By(test) => ensure!(tests.contains(&format!("::{test}")), "{name}: no test {test}"),
            Never(reason) => println!("{name}: `{start}` is not run: {reason}"),
        }
    }
    Ok(())
}

#[test]
fn the_book_has_every_page() -> Result<()> {
    let index = fs::read_to_string(workspace().join("docs/manual/SUMMARY.md"))?;
    for name in manual()? {
        ensure!(index.contains(&format!("]({name})")), "docs/manual/SUMMARY.md lacks {name}");
    }
    Ok(())
}
