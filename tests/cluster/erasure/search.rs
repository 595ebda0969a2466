//! Searches all that a node says and stores for a marker. It knows no list of places: the routes
//! come from the OpenAPI document, the channels and proxies from the node, and the files from its
//! directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use base64::prelude::*;
use serde_json::Value;

use crate::http::client::Http;
use crate::support::{Cluster, SOON, both};

const MARKER: &str = "zq7marker";
/// The key of the person who is erased.
pub const KEY: &str = "zq7marker-key";

/// A text with the marker. Its other words tell a failure's reader which copy was left.
pub fn mark(name: &str) -> String {
    format!("{MARKER}-{name}")
}

/// Each marked text that was found, and where.
#[derive(Debug, Default)]
struct Found(BTreeMap<String, BTreeSet<String>>);

impl Found {
    fn search(&mut self, place: &str, text: &str) {
        let mut note = |what: &str| self.0.entry(what.into()).or_default().insert(place.into());
        for (at, _) in text.match_indices(MARKER) {
            let rest = &text[at + MARKER.len()..];
            let name = rest.split(|c: char| c != '-' && !c.is_ascii_lowercase()).next();
            note(name.unwrap_or_default().trim_start_matches('-'));
        }
        let hex = String::from_iter(MARKER.bytes().map(|byte| format!("{byte:02x}")));
        // In base64, a text has three forms, depending on its offset.
        let base64 = [0, 1, 2].map(|at| BASE64_STANDARD.encode(&MARKER[at..at + 6]));
        if !base64.iter().chain([&hex]).any(|form| text.contains(form.as_str())) {
            return;
        }
        note("(in hex or base64)");
        let is_marked = |string: &&str| base64.iter().any(|form| string.contains(form.as_str()));
        let strings = text.split('"').filter(is_marked);
        for bytes in strings.filter_map(|string| BASE64_STANDARD.decode(string).ok()) {
            self.search(place, &String::from_utf8_lossy(&bytes));
        }
    }

    /// Searches a file, or all files below a directory. They may vanish meanwhile.
    fn search_files(&mut self, path: &Path) {
        if let Ok(entries) = fs::read_dir(path) {
            entries.flatten().for_each(|entry| self.search_files(&entry.path()));
        } else if let Ok(bytes) = fs::read(path) {
            self.search(&path.display().to_string(), &String::from_utf8_lossy(&bytes));
        }
    }
}

pub struct Search<'a> {
    pub cluster: &'a Cluster,
    pub http: &'a Http,
    /// The events whose marked ids and subjects are asked for, such as `delayed` for `delayed-id`.
    pub events: &'a [&'a str],
}

impl Search<'_> {
    /// Requires that answers have all fields of the events and these further texts, and that a backup
    /// and the files have the marker. Returns the routes that gave only errors.
    pub async fn finds(&self, texts: &[&str]) -> BTreeSet<String> {
        let (found, failed) = self.answers().await;
        let fields = ["id", "source", "subject", "attribute", "body"];
        let of_events = self.events.iter().flat_map(|of| fields.map(|name| format!("{of}-{name}")));
        let wanted = of_events.chain(texts.iter().map(|text| text.to_string()));
        let missing = Vec::from_iter(wanted.filter(|text| !found.0.contains_key(text)));
        assert!(missing.is_empty(), "no answer has {missing:?} before the erasure");
        assert!(!self.backup().await.0.is_empty(), "no backup has the marker before the erasure");
        assert!(!self.files().0.is_empty(), "no file has the marker before the erasure");
        failed
    }

    /// Requires that no answer and no new backup has the marker, and that it leaves all files.
    pub async fn finds_nothing(&self) {
        let (answers, backup) = (self.answers().await.0, self.backup().await);
        let deadline = Instant::now() + SOON;
        let mut files = self.files();
        while !files.0.is_empty() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(500)).await;
            files = self.files();
        }
        let left = [answers.0, backup.0, files.0];
        assert!(left.iter().all(BTreeMap::is_empty), "in answers, a backup and files: {left:#?}");
    }

    /// The directory also has the node's log.
    fn files(&self) -> Found {
        let mut found = Found::default();
        found.search_files(&self.cluster.path(""));
        found
    }

    async fn backup(&self) -> Found {
        let dir = tempfile::tempdir().unwrap();
        self.cluster.lines(&["backup", dir.path().join("backup").to_str().unwrap()]).await;
        let mut found = Found::default();
        found.search_files(dir.path());
        found
    }

    /// What the routes and commands say, and the routes that gave only errors.
    async fn answers(&self) -> (Found, BTreeSet<String>) {
        let document = self.http.get("/v1/openapi.json").await.json(200);
        let listed = self.http.get("/v1/channels").await.json(200);
        let mut channels = names(&listed["channels"]);
        channels.push("@system".into());
        let mut requests = BTreeMap::from([("/metrics".to_string(), "/metrics")]);
        let mut commands = vec![vec!["status"], vec!["export"]];
        for channel in &channels {
            let report = self.http.get(&format!("/v1/channels/{channel}")).await.json(200);
            for (route, methods) in document["paths"].as_object().unwrap() {
                if let Some(get) = methods.get("get") {
                    let targets = self.targets(route, get, channel, &report);
                    requests.extend(targets.into_iter().map(|target| (target, route.as_str())));
                }
            }
            commands.push(vec!["explain", channel.as_str()]);
            commands.push(vec!["explain", channel.as_str(), "--output", "json"]);
        }

        let mut found = Found::default();
        let mut failed = BTreeSet::from_iter(requests.values().map(|route| route.to_string()));
        for (target, route) in requests {
            let answer = self.http.get(&target).await;
            assert!(answer.status < 500, "{target}: {answer:?}");
            if answer.status == 200 {
                failed.remove(route);
            }
            // An answer may repeat what its request has named.
            let named = target.split(['/', '?', '=', '&']).filter(|part| part.contains(MARKER));
            let text = format!("{:?} {}", answer.headers, String::from_utf8_lossy(&answer.body));
            let channel = target.split(['/', '?']).nth(3).filter(|_| route.contains("{channel}"));
            let place = route.replace("{channel}", channel.unwrap_or_default());
            found.search(&place, &named.fold(text, |text, part| text.replace(part, "")));
        }
        for words in commands {
            let output = self.cluster.run(&words).await;
            assert!(output.status.success(), "{words:?}: {}", both(&output));
            found.search(&words.join(" "), &both(&output));
        }
        (found, failed)
    }

    /// The requests for a route: all values of its required parameters, alone and with each
    /// optional one.
    fn targets(&self, route: &str, get: &Value, channel: &str, report: &Value) -> Vec<String> {
        let mut targets = vec![format!("{route}?")];
        let mut options = vec![String::new()];
        for parameter in get["parameters"].as_array().into_iter().flatten() {
            let name = parameter["name"].as_str().unwrap();
            let values = self.values(parameter, channel, report);
            if parameter["required"] == true {
                let values = values.unwrap_or_else(|| panic!("give values to {name} of {route}"));
                let fill = |target: &String, value: &String| match parameter["in"] == "path" {
                    true => target.replace(&format!("{{{name}}}"), value),
                    false => format!("{target}{name}={value}&"),
                };
                targets = product(&targets, &values, fill);
            } else if parameter["in"] == "query" {
                // Beside a job's id, these two only say where to look for it.
                let is_hint = route.ends_with("/jobs/status") && ["seq", "subject"].contains(&name);
                let values = values.filter(|_| !is_hint).unwrap_or_default();
                options.extend(values.iter().map(|value| format!("{name}={value}")));
            }
        }
        product(&targets, &options, |target, option| {
            format!("{target}{option}").trim_end_matches(['?', '&']).into()
        })
    }

    /// The values of a parameter that may lead to the marker. The marked events of a long channel
    /// are among its first and its last.
    fn values(&self, parameter: &Value, channel: &str, report: &Value) -> Option<Vec<String>> {
        let last = report["last_seq"].as_u64().unwrap_or_default();
        let tail = last.saturating_sub(40).max(1);
        let marked = |field: &str| {
            Vec::from_iter(self.events.iter().map(|event| mark(&format!("{event}-{field}"))))
        };
        let one = |value: &str| vec![value.to_string()];
        Some(match parameter["name"].as_str()? {
            "channel" => one(channel),
            "proxy" => names(&report["proxies"]),
            "seq" => (1..=3).chain(tail..=last).map(|seq: u64| seq.to_string()).collect(),
            "from" => one(&tail.to_string()),
            "key" => one(KEY),
            "id" => marked("id"),
            // The subject of a result is its job's id.
            "subject" => [marked("subject"), marked("id")].concat(),
            "results" => one(&format!("{channel}.results")),
            "side" => one("consumer"),
            "admin" => one("default"),
            "lane" => one("shop"),
            "schedule" => one("digest"),
            "user" | "bridge" | "pool" => one("stranger"),
            _ => {
                let choices = parameter["schema"]["enum"].as_array()?.iter();
                choices.filter_map(Value::as_str).map(String::from).collect()
            }
        })
    }
}

fn names(objects: &Value) -> Vec<String> {
    objects.as_array().unwrap().iter().map(|of| of["name"].as_str().unwrap().into()).collect()
}

fn product(
    left: &[String],
    right: &[String],
    join: impl Fn(&String, &String) -> String,
) -> Vec<String> {
    let pairs = left.iter().flat_map(|left| right.iter().map(move |right| (left, right)));
    pairs.map(|(left, right)| join(left, right)).collect()
}
