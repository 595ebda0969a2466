//! Nothing in a request that changes something is ignored, and likely mistakes get a warning.

use super::script::run;
use crate::http::client::Http;
use crate::support::cluster;

#[tokio::test]
async fn every_changing_route_refuses_an_unknown_option_by_name() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let document = http.get("/v1/openapi.json").await.json(200);
    let mut count = 0;
    for (template, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let id = operation["operationId"].as_str().unwrap();
            let takes_any = ["publish", "validate", "check", "audit"];
            if method == "get" || takes_any.iter().any(|word| id.starts_with(word)) {
                continue;
            }
            let fill = |part| match part {
                "{side}" => "consumer",
                "{node}" => "9",
                _ if str::starts_with(part, '{') => "default",
                _ => part,
            };
            let path = template.split('/').map(fill).collect::<Vec<_>>().join("/");
            let query = format!("{path}?pretend=true");
            for (path, body) in [(&query, ""), (&path, r#"{"pretend":true}"#)] {
                let error = http.send(&method.to_uppercase(), path, body).await.json(400);
                assert!(error.to_string().contains("pretend"), "{id}: {error}");
            }
            count += 1;
        }
    }
    assert!(count >= 50, "{count}");
}

#[tokio::test]
async fn a_mistaken_parameter_is_refused_and_a_senders_own_is_ignored() {
    let cluster = cluster(1, &[]).await;
    let script = r#"
        POST EVENTS?dealy=5m x -> 400 {"error":{"message":"~'dealy'","hint":"~aqstartms"}}
        POST EVENTS?delay_ms=5000 x -> 400 {"error":{"hint":"~ignore=NAME"}}
        POST EVENTS?start_time=1h x -> 400 {"error":{"hint":"~aqstartms"}}
        POST EVENTS?stop_time=1h x -> 400 {"error":{"hint":"~timeout_ms"}}
        POST EVENTS?key=k&expcet=3 x -> 400 {"error":{"hint":"~expect"}}
        POST EVENTS?id=7 x -> 400 {"error":{"hint":"~Idempotency-Key"}}
        POST EVENTS/batch?dry_run=true [] -> 400 {"error":{"message":"~'dry_run'"}}
        POST EVENTS?timestamp=1&sign=a&data.id=7 x -> 200 {"accepted":[{"seq":1}]}
        POST EVENTS?id_header=x-id&id=7 x -> 200 {"accepted":[{"seq":2}]}
        POST EVENTS?ignore=ttl,Type&Type=a&ttl=5 x -> 200 {"accepted":[{"seq":3}]}
        GET EVENTS?fliter=a -> 400 {"error":{"hint":"~filter"}}
        GET EVENTS?limit=1 -> 400 {"error":{"hint":"~max"}}
        GET /channels/default/subjects?until=2 -> 400 {"error":{"message":"~'until'"}}
        GET /channels/default/dead-letters?type=a -> 400 {"error":{"hint":"~reason"}}
    "#;
    let script = script.replace("EVENTS", "/channels/default/events");
    run(&Http::new(&cluster.local.http_addrs()[0]), &script).await;
}

#[tokio::test]
async fn reading_takes_a_foreign_parameter_and_mistakes_get_warnings() {
    let cluster = cluster(1, &[]).await;
    let script = r#"
        POST /channels/default/events x -> 200
        GET /status?_=1 -> 200
        GET /overview?_=1 -> 200
        POST /filters/check?_=1 {"filter":"a"} -> 200
        GET /channels/default/events?nonce=1 -> 200 {"warnings":[{"message":"~'nonce' is ignored"}]}
        GET /channels/default/events?filter=a+OR+b+AND+c -> 400 MIXED
        PUT /channels/default/proxies/p {"filter":"a OR b AND c"} -> 400 MIXED
        PUT /channels/default/proxies/p -> 201
        PUT /channels/default/proxies/p/filter {"filter":"a OR b AND c"} -> 400 MIXED
        POST /channels/default/proxies/p/purge {"filter":"a OR b AND c"} -> 400 MIXED
        PUT /channels/default/admins/consumer/a {"filter":"a OR b AND c"} -> 400 MIXED
        POST /channels/default/proxies/p/purge -> 200
        POST /channels/default/proxies/p/seek {"from":"time:1800000000"} -> 400 {"error":{"message":"~1970"}}
        POST /channels/default/proxies/p/seek {"from":"all"} -> 200 {"warnings":[{"message":"~run again"}]}
        POST /channels/default/events/batch [{"specversion":"1.0","id":"1","source":"/","type":"t","aqstartms":1800000000}] -> 400 {"error":{"message":"~1970"}}
        POST /channels/default/proxies/p/settle {"ack":["x"],"delay_ms":1} -> 200 {"warnings":[{"hint":"~nack"}]}
        POST /users {"name":"ann"} -> 201 {"warnings":[{"hint":"~client_token_file"}]}
        POST /channels/default/proxies/p/suspend null -> 200
        DELETE /channels/default/proxies/p {} -> 200
    "#;
    let script = script.replace("MIXED", r#"{"error":{"message":"~left to right"}}"#);
    run(&Http::new(&cluster.local.http_addrs()[0]), &script).await;
}

#[tokio::test]
async fn last_values_need_no_consumer_and_are_not_forgotten_without_a_warning() {
    let cluster = cluster(1, &[]).await;
    let http = Http::new(&cluster.local.http_addrs()[0]);
    let script = r#"
        PUT /channels/c {"qos":{"keep_last":true}} -> 201
        POST /channels/c/events?subject=a x -> 200
    "#;
    assert_eq!(run(&http, script).await.get("warnings"), None);
    let script = r#"
        POST /channels/c/qos/validate {"keep_last":false} -> 200 WARNED
        PATCH /channels/c/qos {"keep_last_age":"1h"} -> 409 {"error":{"message":"~1 last value"}}
        PATCH /channels/c/qos?accept_losses=true {"keep_last_age":"1h"} -> 200 WARNED
        DELETE /channels/c -> 200 WARNED
    "#;
    run(&http, &script.replace("WARNED", r#"{"warnings":[{"message":"~1 last value"}]}"#)).await;
}
