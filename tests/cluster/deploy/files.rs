//! Reads the Dockerfile and the manifests as the containers that they describe.

use std::time::Duration;

use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value, json};

use super::site::{Container, Mount};

/// The namespace that the manifests are applied to.
const NAMESPACE: &str = "events";

fn read(name: &str) -> String {
    std::fs::read_to_string(format!("{}/deploy/{name}", env!("CARGO_MANIFEST_DIR"))).expect(name)
}

/// The next YAML node; `None` at the end of a collection.
fn node<'a>(yaml: &mut dyn Iterator<Item = Event<'a>>) -> Option<Value> {
    Some(match yaml.next()? {
        Event::StreamStart | Event::DocumentStart(..) | Event::DocumentEnd => return node(yaml),
        Event::Scalar(text, ScalarStyle::Plain, ..) => {
            serde_json::from_str(&text).unwrap_or(json!(text))
        }
        Event::Scalar(text, ..) => json!(text),
        Event::SequenceStart(..) => std::iter::from_fn(|| node(yaml)).collect(),
        Event::MappingStart(..) => {
            let mut members = Map::new();
            while let Some(Value::String(key)) = node(yaml) {
                members.insert(key, node(yaml)?);
            }
            members.into()
        }
        _ => return None,
    })
}

fn documents(text: &str) -> Vec<Value> {
    let mut yaml = Parser::new_from_str(text).map(|event| event.unwrap().0);
    std::iter::from_fn(|| node(&mut yaml)).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is not text")).to_string()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn words(list: &Value) -> Vec<String> {
    items(list).map(text).collect()
}

fn number<T: std::str::FromStr>(value: &Value, unit: &str) -> T {
    let number = text(value).strip_suffix(unit).and_then(|number| number.parse().ok());
    number.unwrap_or_else(|| panic!("{value} is not a number of {unit}"))
}

/// The arguments of an instruction in the Dockerfile's last stage, for each time that it occurs.
fn instructions(name: &str) -> Vec<String> {
    let dockerfile = read("docker/Dockerfile");
    let lines = dockerfile.rsplit_once("\nFROM ").unwrap().1.lines();
    lines.filter_map(|line| Some(line.strip_prefix(name)?.strip_prefix(' ')?.into())).collect()
}

/// The container that the image is by itself, or with other arguments.
fn image(name: &Value, arguments: &Value) -> Container {
    assert_eq!(name, concat!("aqueduct:", env!("CARGO_PKG_VERSION")));
    let exec_form = |text: &str| words(&serde_json::from_str(text).expect(text));
    let pair =
        |text: &str| text.split_once('=').map(|(a, b)| (a.to_string(), b.to_string())).expect(text);
    let arguments =
        if arguments.is_null() { exec_form(&instructions("CMD")[0]) } else { words(arguments) };
    Container {
        command: [exec_form(&instructions("ENTRYPOINT")[0]), arguments].concat(),
        environment: instructions("ENV").iter().map(String::as_str).map(pair).collect(),
        ..Container::default()
    }
}

/// The objects of `aqueduct.yaml`.
pub struct Manifest {
    set: Value,
    /// The name and port of the service for clients.
    pub service: (String, u64),
}

impl Manifest {
    /// Reads it, and checks what only Kubernetes acts on.
    pub fn read(with_tls: bool) -> Manifest {
        let file = read("kubernetes/aqueduct.yaml");
        let chosen = |line: &str| match line.contains("TLS_MODE") || line.contains("tcp://") {
            is_plain if is_plain == with_tls => format!("{line}\n"),
            _ => line.replace("#- ", "- ") + "\n",
        };
        let objects = documents(&file.lines().map(chosen).collect::<String>());
        let [clients, headless, budget, set] = &objects[..] else { panic!("{objects:?}") };
        let template = &set["spec"]["template"];
        let anti_affinity = &template["spec"]["affinity"]["podAntiAffinity"];
        let apart = &anti_affinity["requiredDuringSchedulingIgnoredDuringExecution"][0];
        let selector = &set["spec"]["selector"]["matchLabels"];
        for (label, value) in selector.as_object().unwrap() {
            assert_eq!(&template["metadata"]["labels"][label], value);
        }
        for (found, wanted) in [
            // Kubernetes refuses to change it, and the services must also select the pods of earlier releases.
            (selector, &json!({ "app.kubernetes.io/name": "aqueduct" })),
            (&apart["topologyKey"], &json!("kubernetes.io/hostname")),
            (&apart["labelSelector"]["matchLabels"], selector),
            (&clients["spec"]["selector"], selector),
            (&headless["spec"]["selector"], selector),
            (&budget["spec"]["selector"]["matchLabels"], selector),
            (&budget["spec"]["maxUnavailable"], &json!(1)),
            (&headless["spec"]["clusterIP"], &json!("None")),
            (&headless["spec"]["publishNotReadyAddresses"], &json!(true)),
            (&set["spec"]["serviceName"], &headless["metadata"]["name"]),
            (&set["spec"]["podManagementPolicy"], &json!("Parallel")),
            (&set["spec"]["replicas"], &json!(3)),
            (&template["spec"]["enableServiceLinks"], &json!(false)),
        ] {
            assert_eq!(found, wanted);
        }
        let name = format!("{}.{NAMESPACE}.svc", text(&clients["metadata"]["name"]));
        let port = clients["spec"]["ports"][0]["port"].as_u64().unwrap();
        Manifest { set: set.clone(), service: (name, port) }
    }

    /// The domain of the pods' names.
    pub fn domain(&self) -> String {
        format!("{}.{NAMESPACE}.svc", text(&self.set["spec"]["serviceName"]))
    }

    /// The command that runs in a pod before it gets SIGTERM.
    pub fn pre_stop(&self) -> Vec<String> {
        let container = &self.set["spec"]["template"]["spec"]["containers"][0];
        words(&container["lifecycle"]["preStop"]["exec"]["command"])
    }

    /// The pod of this ordinal.
    pub fn pod(&self, ordinal: usize) -> Container {
        let name = format!("{}-{ordinal}", text(&self.set["metadata"]["name"]));
        let mut spec = self.set["spec"]["template"]["spec"].clone();
        let volume = text(&self.set["spec"]["volumeClaimTemplates"][0]["metadata"]["name"]);
        let claim = json!({ "claimName": format!("{volume}-{name}") });
        let volume = json!({ "name": volume, "persistentVolumeClaim": claim });
        spec["volumes"].as_array_mut().unwrap().push(volume);
        Container { name: format!("{name}.{}", self.domain()), ..pod(&name, &spec) }
    }
}

/// The pod of `maintenance.yaml`.
pub fn maintenance() -> Container {
    let object = documents(&read("kubernetes/maintenance.yaml")).remove(0);
    pod(&text(&object["metadata"]["name"]), &object["spec"])
}

fn pod(name: &str, spec: &Value) -> Container {
    let container = &spec["containers"][0];
    let Container { command, mut environment, .. } = image(&container["image"], &container["args"]);
    let mut earlier: Vec<(String, String)> = Vec::new();
    for variable in items(&container["env"]) {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => name.into(),
            Some("metadata.namespace") => NAMESPACE.into(),
            _ => earlier.iter().fold(text(&variable["value"]), |text, (name, value)| {
                text.replace(&format!("$({name})"), value)
            }),
        };
        earlier.push((text(&variable["name"]), value));
    }
    environment.extend(earlier);

    let id = |key: &str| spec["securityContext"][key].as_u64().expect(key) as u32;
    assert_eq!(id("fsGroup"), id("runAsGroup"), "a container has only one group here");
    // The kubelet leaves everything to root, and gives the group access.
    let mount = |mount: &Value| {
        let volume = items(&spec["volumes"]).find(|v| v["name"] == mount["name"]).unwrap();
        let (target, group) = (text(&mount["mountPath"]), id("fsGroup"));
        let Some(secret) = volume.get("secret") else {
            let claim = volume.pointer("/persistentVolumeClaim/claimName");
            let source = text(claim.unwrap_or(&volume["name"]));
            return Mount::volume(&source, &target, (0, group), 0o2775);
        };
        let mode = u32::from_str_radix(&text(&secret["defaultMode"]), 8).unwrap();
        Mount::secret(&text(&secret["secretName"]), &target, group, mode)
    };
    let probe = |kind: &str| words(&container[kind]["exec"]["command"]);
    Container {
        name: name.into(),
        command: container.get("command").map_or(command, words),
        environment,
        user: (id("runAsUser"), id("runAsGroup")),
        mounts: items(&container["volumeMounts"]).map(mount).collect(),
        memory: number::<u64>(&container["resources"]["limits"]["memory"], "Gi") << 30,
        grace: Duration::from_secs(spec["terminationGracePeriodSeconds"].as_u64().unwrap()),
        live_probes: vec![probe("startupProbe"), probe("livenessProbe")],
        ready_probe: probe("readinessProbe"),
    }
}
