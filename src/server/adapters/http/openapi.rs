//! The OpenAPI document: what the routes say about themselves, and what all of them share.

use std::collections::BTreeSet;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use bytes::Bytes;
use serde_json::{Map, Value, json};
use utoipa::OpenApi;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa_axum::router::OpenApiRouter;

use super::Api;
use super::error::ErrorBody;
use crate::types::{Name, Side};

const PATH: &str = "/v1/openapi.json";

const DESCRIPTION: &str = "Publish, consume and administer over HTTP, at any node of a cluster. An \
    empty body counts as `{}`, and an unknown field is refused, as is a query where a route changes or consumes \
    something. An event in an answer is a CloudEvent.";

const TAGS: &[(&str, &str)] = &[
    ("events", "Publish, pull, settle, browse and stream events."),
    ("channels", "Channels, and what became of their events."),
    ("proxies", "Durable consumers, and their webhooks."),
    ("admins", "Groups of proxies or of lanes, which inherit their settings."),
    ("qos", "QoS properties; suspending and resuming."),
    ("filters", "The types and the contents that proxies and admins subscribe to."),
    ("dead letters", "Events that a consumer could not process."),
    ("schedules", "Events that the cluster publishes at set times."),
    ("users", "Users, their tokens and their connections."),
    ("bridges", "Events between clusters."),
    ("quotas", "Limits on what the channels of a team use together."),
    ("hosts", "Hosts with an agent, and their traffic weights."),
    ("cluster", "Status, members and leadership."),
];

/// The answers with an [`ErrorBody`] that any route may give: status, name and meaning.
const ERRORS: &[(&str, &str, &str)] = &[
    ("400", "Malformed", "The request is malformed, or has an invalid value."),
    ("401", "Unauthorized", "The token is missing or wrong."),
    ("403", "Forbidden", "The caller lacks a right, or the operation is not allowed."),
    ("404", "NotFound", "What the request names does not exist."),
    ("408", "BodyTooSlow", "The body did not arrive in time."),
    ("409", "Conflict", "It exists otherwise, or the cluster's state does not allow it."),
    ("413", "TooLarge", "The body or an event is too large."),
    ("429", "Overloaded", "The request was not taken. Repeat it after `Retry-After`."),
    ("503", "Unavailable", "The request was not taken. Repeat it, also at another node."),
    ("504", "Unknown", "The request may or may not have taken effect."),
];

/// The path parameters of all routes: name, schema, meaning and example.
const PARAMETERS: &[(&str, &str, &str, &str)] = &[
    ("channel", "Name", "The channel.", "orders"),
    ("proxy", "Name", "The durable proxy.", "billing"),
    ("side", "Side", "Whether the admin groups proxies or lanes.", "consumer"),
    ("admin", "Name", "The admin.", "default"),
    ("lane", "Name", "The named lane.", "checkout"),
    ("schedule", "Name", "The schedule.", "nightly"),
    ("seq", "u64", "The sequence.", "1"),
    ("subject", "String", "The subject of events, percent-encoded.", "cart-7"),
    ("node", "u64", "The node's id.", "3"),
    ("user", "Name", "The user.", "shop"),
    ("key", "String", "The access key's id.", "AQ7EXAMPLE234567ABCD"),
    ("connection", "String", "The connection's id.", "1-1-1"),
    ("bridge", "Name", "The bridge.", "hub"),
    ("cluster", "Name", "The member cluster.", "paris"),
    ("host", "Name", "The host.", "web1"),
    ("quota", "Name", "The quota.", "shop"),
    ("pool", "Name", "The pool of hosts.", "web"),
];

/// The schemas that only the shared parts refer to.
#[derive(OpenApi)]
#[openapi(components(schemas(ErrorBody, Name, Side)))]
struct SharedSchemas;

/// The routes, and one more for their document, which needs no token.
pub(super) fn with_document(routes: OpenApiRouter<Api>) -> Router<Api> {
    let (router, described) = routes.split_for_parts();
    let text = Bytes::from(document(described).to_string());
    let answer = move || std::future::ready(([(CONTENT_TYPE, "application/json")], text.clone()));
    router.route(PATH, get(answer))
}

/// The operations of one path.
pub(super) fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    let PathItem { get, put, post, patch, delete, .. } = item;
    [get, put, post, patch, delete].into_iter().flatten()
}

pub(super) fn document(mut described: utoipa::openapi::OpenApi) -> Value {
    described.merge(SharedSchemas::openapi());
    let mut document = json!(described);
    let version = env!("CARGO_PKG_VERSION");
    document["info"] = json!({"title": "Aqueduct", "version": version, "description": DESCRIPTION});
    document["tags"] =
        TAGS.iter().map(|(name, about)| json!({"name": name, "description": about})).collect();
    document["security"] = json!([{"bearer": []}]);
    let components = &mut document["components"];
    components["securitySchemes"]["bearer"] = json!({
        "type": "http",
        "scheme": "bearer",
        "description": "A user's token, or the nodes' client token. A node without one needs none.",
    });
    for (status, name, meaning) in ERRORS {
        components["responses"][name] = error_answer(status, meaning);
    }
    let optional = optional_bodies(&components["schemas"]);
    for (path, item) in entries(&mut document["paths"]) {
        entries(item).for_each(|(_, operation)| complete(path, operation, &optional));
    }
    document["paths"][PATH]["get"] = json!({
        "operationId": "get_openapi",
        "summary": "Return this document",
        "tags": ["cluster"],
        "security": [],
        "responses": {"200": {"description": "The document.", "content": as_json(json!({"type": "object"}))}},
    });
    tidy(&mut document);
    if let Some(schemas) = document["components"]["schemas"].as_object_mut() {
        schemas.remove("u64");
    }
    document
}

fn entries(object: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    object.as_object_mut().into_iter().flatten()
}

fn as_json(schema: Value) -> Value {
    json!({"application/json": {"schema": schema}})
}

fn schema(name: &str) -> Value {
    match name {
        "u64" => json!({"type": "integer", "format": "int64", "minimum": 0}),
        "String" => json!({"type": "string"}),
        _ => json!({"$ref": format!("#/components/schemas/{name}")}),
    }
}

fn error_answer(status: &str, meaning: &str) -> Value {
    let mut answer = json!({"description": meaning, "content": as_json(schema("ErrorBody"))});
    if matches!(status, "429" | "503") {
        let header = json!({"description": "Seconds to wait.", "schema": schema("u64")});
        answer["headers"]["Retry-After"] = header;
    }
    answer
}

/// The references to the schemas that `{}` satisfies.
fn optional_bodies(schemas: &Value) -> BTreeSet<String> {
    let schemas = schemas.as_object().into_iter().flatten();
    let optional = schemas.filter(|(_, it)| it["type"] == "object" && it["required"].is_null());
    optional.map(|(name, _)| as_json(schema(name)).to_string()).collect()
}

/// Adds the path parameters and error answers that an operation does not describe itself.
fn complete(path: &str, operation: &mut Value, optional: &BTreeSet<String>) {
    let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
    let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    for name in names {
        if !parameters.iter().any(|known| known["name"] == name && known["in"] == "path") {
            parameters.extend(path_parameter(name));
        }
    }
    operation["parameters"] = parameters.into();
    let has_body = operation.get("requestBody").is_some();
    if let Some(body) = operation.get_mut("requestBody") {
        let content = as_json(body["content"]["application/json"]["schema"].clone());
        // An event may have no data.
        if optional.contains(&content.to_string()) || path.ends_with("/events") {
            body["required"] = false.into();
        }
    }
    for (status, name, _) in ERRORS {
        let applies = has_body || !matches!(*status, "408" | "413");
        if applies && operation["responses"].get(status).is_none() {
            operation["responses"][status] =
                json!({"$ref": format!("#/components/responses/{name}")});
        }
    }
}

fn path_parameter(name: &str) -> Option<Value> {
    let (_, kind, meaning, example) = PARAMETERS.iter().find(|known| known.0 == name)?;
    let example = example.parse::<u64>().map_or_else(|_| json!(example), Value::from);
    Some(json!({
        "name": name,
        "in": "path",
        "required": true,
        "description": meaning,
        "schema": schema(kind),
        "example": example,
    }))
}

/// Mends what utoipa makes of Rust: a schema for aliases of `u64`, signed formats for unsigned
/// integers, and links in descriptions. Also says that an object or a list without a stated content
/// takes any, because generators of clients assume none.
fn tidy(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(tidy),
        Value::Object(fields) => {
            if fields.get("$ref").is_some_and(|name| name == "#/components/schemas/u64") {
                fields.remove("$ref");
                fields.extend(schema("u64").as_object().cloned().unwrap_or_else(Map::new));
            }
            let is_bare =
                ["properties", "additionalProperties"].map(|key| fields.get(key)) == [None; 2];
            match fields.get("type") {
                Some(Value::String(kind)) if kind == "object" && is_bare => {
                    fields.insert("additionalProperties".into(), true.into());
                }
                Some(Value::Array(kinds)) if kinds.contains(&"array".into()) => {
                    fields.entry("items").or_insert(json!({}));
                }
                _ => {}
            }
            let is_unsigned = fields.get("minimum").is_some_and(Value::is_u64);
            if let Some(Value::String(format)) = fields.get_mut("format")
                && is_unsigned
                && format.starts_with("int")
            {
                format.insert(0, 'u');
            }
            if let Some(Value::String(text)) = fields.get_mut("description") {
                *text = text.replace("[`", "`").replace("`]", "`").replace("`None`", "`null`");
            }
            fields.values_mut().for_each(tidy);
        }
        _ => {}
    }
}
