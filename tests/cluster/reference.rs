//! Generates the tables of the manual's reference, and fails if a page differs from them.
//!
//! `UPDATE_GOLDENFILES=1 cargo test --test cluster reference` writes them anew.

mod commands;
mod limits;
pub mod page;

use std::collections::BTreeMap;

use aqueduct::types::Code;
use aqueduct::unstable::reports::PropertyList;

use self::page::{check, doc_comment, escape, read, table};
use crate::http::client::Http;
use crate::support::cluster;

#[test]
fn the_page_of_properties_is_current() {
    let rows = PropertyList::all().properties.into_iter().map(|property| {
        let levels: Vec<_> = property.levels.iter().map(ToString::to_string).collect();
        let name = format!("`{}`", property.property);
        [
            name,
            property.omg.into(),
            levels.join(", "),
            property.allowed,
            property.default.to_string(),
            property.meaning.into(),
        ]
    });
    let head = ["property", "other name", "levels", "values", "default", "meaning"];
    check("docs/reference/properties.md", &table(head, rows));
}

#[test]
fn the_page_of_error_codes_is_current() {
    let source = read("types/src/rejection.rs");
    let mut codes: Vec<Code> =
        (0..=u8::MAX).map_while(|number| postcard::from_bytes(&[number]).ok()).collect();
    codes.sort_by_key(|code| code.as_str());
    let rows = codes.into_iter().map(|code| {
        let retried = if code.retryable() { "yes" } else { "no" };
        [format!("`{code}`"), retried.into(), doc_comment(&source, &format!("{code:?},"))]
    });
    check("docs/reference/errors.md", &table(["code", "temporary", "meaning"], rows));
}

/// A test of the server holds the example file to the keys and defaults of `Settings`.
#[test]
fn the_page_of_settings_is_current() {
    let source = read("examples/node.toml");
    let (head, sections) = source.split_once("\n# --- ").unwrap();
    let prose = |comment: &str| escape(comment.replace("\n# ", "\n").trim()) + "\n\n";
    // The first two paragraphs are about the file itself.
    let paragraphs = head.split("\n#\n# ").skip(2);
    let mut text: String = paragraphs.map(prose).collect();
    for section in sections.split("\n# --- ") {
        let (head, settings) = section.split_once("\n\n").unwrap();
        let (title, note) = head.split_once(" ---").unwrap();
        text += &format!("## {title}\n\n");
        if note.contains('\n') {
            text += &prose(note.trim_start_matches('-'));
        }
        text += &settings_table(settings);
    }
    check("docs/reference/settings.md", &text);
}

fn settings_table(toml: &str) -> String {
    let mut rows: Vec<[String; 3]> = Vec::new();
    let mut comment = Vec::new();
    for line in toml.lines().filter(|line| !line.is_empty()) {
        if let Some(words) = line.strip_prefix("# ") {
            comment.push(words);
            continue;
        }
        // A setting that a copy of the file must not have is commented out, without a space.
        let (key, default) = line.trim_start_matches('#').split_once(" = ").unwrap();
        let default = format!("`{default}`");
        if comment.is_empty() {
            let shared = rows.last_mut().unwrap();
            assert_eq!(shared[1], default, "{key} needs a comment of its own");
            shared[0] += &format!(", `{key}`");
        } else {
            rows.push([format!("`{key}`"), default, comment.join(" ")]);
            comment.clear();
        }
    }
    table(["setting", "default", "meaning"], rows)
}

#[tokio::test]
async fn the_page_of_routes_is_current() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let document = http.get("/v1/openapi.json").await.json(200);
    let mut groups: BTreeMap<&str, BTreeMap<_, [String; 3]>> = BTreeMap::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let query: Vec<_> = parameters
                .filter(|parameter| parameter["in"] == "query")
                .map(|parameter| format!("`{}`", parameter["name"].as_str().unwrap()))
                .collect();
            let route = format!("`{} {path}`", method.to_uppercase());
            let summary = operation["summary"].as_str().unwrap().to_string();
            let group = groups.entry(operation["tags"][0].as_str().unwrap()).or_default();
            group.insert((path, method), [route, summary, query.join(", ")]);
        }
    }
    let mut text = String::new();
    for tag in document["tags"].as_array().unwrap() {
        let name = tag["name"].as_str().unwrap();
        let about = escape(tag["description"].as_str().unwrap());
        let rows = groups.remove(name).unwrap().into_values();
        text += &format!("## {name}\n\n{about}\n\n");
        text += &table(["route", "what it does", "query"], rows);
    }
    assert!(groups.is_empty(), "these routes have an undeclared tag: {groups:?}");
    check("docs/reference/routes.md", &text);
}

/// The table of the metrics in a scrape. Its test is in `monitoring`, where a node has them all.
pub fn metrics_table(scrape: &str) -> String {
    let row = |family: &str| {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
        let pairs =
            lines.next().unwrap().split(['{', ',']).filter_map(|pair| pair.split_once("=\""));
        let labels: Vec<_> = pairs.map(|(label, _)| format!("`{label}`")).collect();
        let suffix = if kind == "counter" { "_total" } else { "" };
        [format!("`{name}{suffix}`"), kind.to_string(), labels.join(", "), help.to_string()]
    };
    let mut rows: Vec<_> = scrape.split("# HELP ").skip(1).map(row).collect();
    rows.sort();
    table(["metric", "type", "labels", "meaning"], rows)
}
