//! Runs a container of a Pod as a process, with the variables and volumes that its specification names.
//!
//! Like the image, its root directory has only the program and its libraries, and is read-only. The process keeps the
//! test's user, because a user namespace has no second one.

use super::{items, text};
use anyhow::{Context, Result, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use blackbox::binary::{rutter, workspace};
use blackbox::netns::Host;
use blackbox::server::Launch;
use fakes::kubernetes::{ControlPlane, path_of};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The namespace of all Pods.
pub const NAMESPACE: &str = "rutter";

const ACCOUNT: &str = "var/run/secrets/kubernetes.io/serviceaccount";

/// Fills the directory $1 like the image, with the program $2, by the script $3.
const MAKE_ROOT: &str = r#"
cd "$1"
mkdir -p bin dev etc proc
touch bin/rutter dev/null
"$3" "$1" "$2"
cp /etc/resolv.conf /etc/hosts /etc/nsswitch.conf etc

mount --bind -o ro "$1" "$1"
mount --bind "$2" "$1/bin/rutter"
mount --bind /dev/null "$1/dev/null"
mount --rbind /proc "$1/proc"
"#;

/// Texts by their names: the keys of a Secret, or variables.
pub type Texts = BTreeMap<String, String>;

/// The decoded keys of a Secret.
pub fn secret(cluster: &ControlPlane, name: &str) -> Result<Texts> {
    let secret = cluster.get(&path_of(&format!("secrets/{name}"), NAMESPACE))?;
    let mut keys: Texts = serde_json::from_value(secret["data"].clone())?;

    for value in keys.values_mut() {
        *value = String::from_utf8(BASE64_STANDARD.decode(&value)?)?;
    }
    Ok(keys)
}

/// The value that a `name` and a `key` select among the Secrets.
pub fn selected_key(cluster: &ControlPlane, selector: &Value) -> Result<String> {
    let mut keys = secret(cluster, text(&selector["name"]))?;
    keys.remove(text(&selector["key"])).with_context(|| format!("no key for {selector}"))
}

/// The directory that stands for the volume of a claim.
pub fn volume_of_claim(cluster: &ControlPlane, claim: &str) -> PathBuf {
    cluster.file("claims").join(claim)
}

/// The namespaces that the containers of one Pod share.
pub struct Sandbox {
    pub pod: Value,
    pub address: Ipv4Addr,
    pub host: Host,
    /// Holds the root directories of the containers, and the volumes that end with the Pod.
    pub directory: PathBuf,
}

impl Sandbox {
    /// Creates the root directory of a container, and mounts its volumes.
    pub fn mount(&self, cluster: &ControlPlane, container: &Value) -> Result<()> {
        let root = self.directory.join(text(&container["name"]));
        let target = |mount: &Value| format!("{}{}", root.display(), text(&mount["mountPath"]));

        self.write_account(cluster, &root.join(ACCOUNT))?;
        for mount in items(&container["volumeMounts"]) {
            fs::create_dir_all(target(mount))?;
        }

        let mut make_root = self.host.command(&["sh", "-ec", MAKE_ROOT, "sh"]);
        make_root.arg(&root).arg(rutter()).arg(workspace().join("packaging/image/with-libraries"));
        blackbox::tools::printed(make_root)?;

        for mount in items(&container["volumeMounts"]) {
            let volume = self.volume(cluster, text(&mount["name"]))?.display().to_string();
            let mode = if mount["readOnly"] == true { "ro" } else { "rw" };
            self.host.run(&["mount", "--bind", "-o", mode, &volume, &target(mount)])?;
        }
        Ok(())
    }

    fn write_account(&self, cluster: &ControlPlane, directory: &Path) -> Result<()> {
        if self.pod["spec"]["automountServiceAccountToken"] == false {
            return Ok(());
        }

        let account = text(&self.pod["spec"]["serviceAccountName"]);
        let path = path_of(&format!("serviceaccounts/{account}/token"), NAMESPACE);
        let issued = cluster.post(&path, &json!({ "spec": {} }))?;

        fs::create_dir_all(directory)?;
        fs::write(directory.join("token"), text(&issued["status"]["token"]))?;
        fs::write(directory.join("namespace"), NAMESPACE)?;
        fs::copy(cluster.file("ca.crt"), directory.join("ca.crt"))?;
        Ok(())
    }

    /// The directory with the content of a volume.
    fn volume(&self, cluster: &ControlPlane, name: &str) -> Result<PathBuf> {
        let volume = items(&self.pod["spec"]["volumes"]).find(|it| it["name"] == name);
        let volume = volume.with_context(|| format!("the Pod has no volume {name}"))?;

        let directory = match volume["persistentVolumeClaim"]["claimName"].as_str() {
            Some(claim) => volume_of_claim(cluster, claim),
            None => self.directory.join("volumes").join(name),
        };
        fs::create_dir_all(&directory)?;

        let mode = u32::try_from(volume["secret"]["defaultMode"].as_u64().unwrap_or(0o644))?;

        // A kubelet makes each file a link into a hidden directory, which the program must cope with.
        for (file, content) in files_of(cluster, volume)? {
            fs::create_dir_all(directory.join("..data"))?;
            let hidden = directory.join("..data").join(&file);
            fs::write(&hidden, content)?;
            fs::set_permissions(&hidden, Permissions::from_mode(mode))?;
            std::os::unix::fs::symlink(format!("..data/{file}"), directory.join(file))?;
        }
        Ok(directory)
    }

    /// The container's own command line.
    pub fn launch(&self, cluster: &ControlPlane, container: &Value) -> Result<Launch> {
        let words = items(&container["command"]).chain(items(&container["args"]));
        self.exec(cluster, container, &Vec::from_iter(words.map(text)))
    }

    /// Any command line in a mounted container.
    pub fn exec(
        &self,
        cluster: &ControlPlane,
        container: &Value,
        words: &[&str],
    ) -> Result<Launch> {
        let variables = self.variables(cluster, container)?;
        let root = self.directory.join(text(&container["name"]));

        let mut enter = self.host.enter();
        enter.extend(["env".to_owned(), "--ignore-environment".to_owned()]);
        enter.extend(variables.iter().map(|(name, value)| format!("{name}={value}")));
        enter.extend(["unshare".to_owned(), format!("--root={}", root.display())]);

        let arguments = Vec::from_iter(words[1..].iter().map(|word| expand(word, &variables)));
        Ok(Launch::bare(&[]).under(&enter).program(Path::new(words[0])).args(&arguments))
    }

    fn variables(&self, cluster: &ControlPlane, container: &Value) -> Result<Texts> {
        let mut variables = Texts::from([
            ("HOME".into(), "/".into()),
            ("PATH".into(), "/usr/bin:/bin".into()),
            ("KUBERNETES_SERVICE_HOST".into(), cluster.address.ip().to_string()),
            ("KUBERNETES_SERVICE_PORT".into(), cluster.address.port().to_string()),
        ]);

        for variable in items(&container["env"]) {
            let source = &variable["valueFrom"];
            let value = match source["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => text(&self.pod["metadata"]["name"]).to_owned(),
                Some("metadata.namespace") => NAMESPACE.to_owned(),
                Some("status.podIP") => self.address.to_string(),
                Some(other) => bail!("the test does not know the field {other}"),
                // As in a kubelet, a value can refer only to the variables before it.
                None if source.is_null() => expand(text(&variable["value"]), &variables),
                None => selected_key(cluster, &source["secretKeyRef"])?,
            };
            variables.insert(text(&variable["name"]).to_owned(), value);
        }
        Ok(variables)
    }
}

fn expand(given: &str, variables: &Texts) -> String {
    let mut expanded = given.to_owned();
    for (name, value) in variables {
        expanded = expanded.replace(&format!("$({name})"), value);
    }
    expanded
}

/// The files that a volume takes from a Secret, or from projected ConfigMaps.
fn files_of(cluster: &ControlPlane, volume: &Value) -> Result<Texts> {
    let mut files = Texts::new();

    if let Some(name) = volume["secret"]["secretName"].as_str() {
        let keys = secret(cluster, name)?;
        let Some(selected) = volume["secret"]["items"].as_array() else { return Ok(keys) };

        for item in selected {
            let content = keys.get(text(&item["key"])).with_context(|| format!("no {item}"))?;
            files.insert(text(&item["path"]).to_owned(), content.clone());
        }
    }

    let sources = items(&volume["projected"]["sources"]);
    for name in sources.filter_map(|source| source["configMap"]["name"].as_str()) {
        let map = cluster.get(&path_of(&format!("configmaps/{name}"), NAMESPACE))?;
        files.extend(serde_json::from_value::<Texts>(map["data"].clone())?);
    }
    Ok(files)
}
