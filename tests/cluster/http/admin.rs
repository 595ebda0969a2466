//! Administration over HTTP.

mod cron;
mod generated;
mod jobs;
mod overview;
mod parameters;
mod proxies;
mod quotas;
mod script;
mod subjects;
mod waits;

use std::time::Instant;

use serde_json::{Value, json};
use tokio::net::TcpListener;

use self::script::run;
use super::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, cluster, clusters, secured_cluster};

fn node(cluster: &Cluster, id: u64) -> Http {
    Http::new(&cluster.local.http_addrs()[id as usize - 1])
}

async fn follower(cluster: &Cluster) -> Http {
    node(cluster, cluster.leader().await % 3 + 1)
}

fn token_of(answer: &Value) -> &str {
    answer["token"].as_str().expect("a token")
}

#[tokio::test]
async fn definitions_are_made_repeated_changed_and_removed_through_a_follower() {
    let cluster = cluster(3, &[]).await;
    let script = r#"
        PUT /channels/c {"qos":{"history_age":"1h"}} -> 201 {"name":"c","history_age_ms":3600000}
        PUT /channels/c {"qos":{"HistoryAge":3600000}} -> 200 {"name":"c","linearizable":true}
        PUT /channels/c -> 200
        PUT /channels/c {"qos":{"history_age":"2h"}} -> 409 {"error":{"code":"channel_exists","message":"~history_age"}}
        PUT /channels/d {"quos":{}} -> 400 {"error":{"message":"~`quos`"}}
        PUT /channels/d {"qos":{"colour":1,"ack_wait":"soon"}} -> 400 {"error":{"code":"invalid_qos","message":"~colour"}}
        PUT /channels/a%20b -> 400 {"error":{"message":"~letters, digits"}}
        GET /channels/c/dedup -> 200 {"ids":0,"forgotten_early":0}
        GET /channels/d -> 404 {"error":{"code":"unknown_channel"}}
        GET /channels -> 200 {"channels":[{"name":"c"},{"name":"default"}]}

        PUT /channels/c/admins/consumer/eu {"qos":{"ack_wait":"1m"},"filter":"region = 'eu'"} -> 201 {"filter":"region = 'eu'"}
        PUT /channels/c/admins/consumer/eu {"qos":{"ack_wait":60000},"filter":"region='eu'"} -> 200
        PUT /channels/c/admins/consumer/eu {"filter":"region = 'us'"} -> 409 {"error":{"code":"admin_exists"}}
        PUT /channels/c/admins/consumer/eu {"types":["a"]} -> 409
        PUT /channels/c/admins/consumer/eu {"qos":{"ack_wait":1000}} -> 409
        GET /channels/c/admins/supplier/eu -> 404 {"error":{"code":"unknown_admin"}}
        PUT /channels/c/admins/supplier/eu -> 201 {"side":"supplier","filter":null}
        PUT /channels/c/admins/sideways/eu -> 400 {"error":{"message":"~consumer"}}

        PUT /channels/c/proxies/p {"admin":"eu","types":["shop::*"],"filter":"total > 1","from":"all"} -> 201 {"created":true,"filter":"total > 1"}
        PUT /channels/c/proxies/p {"filter":"total>1","qos":null} -> 200 {"created":false,"admin_filter":"region = 'eu'"}
        PUT /channels/c/proxies/p {"types":["other"]} -> 409 {"error":{"code":"proxy_exists"}}
        PUT /channels/c/proxies/q {"filter":"total >"} -> 400 {"error":{"message":"~column"}}
        PUT /channels/c/proxies/q {"from":99} -> 400 {"error":{"message":"~beyond the end"}}
        PUT /channels/d/proxies/q -> 404
        GET /channels/c/proxies/q -> 404 {"error":{"code":"unknown_proxy"}}

        PATCH /channels/c/proxies/p/qos {"ack_wait":"5s","order_by_key":true,"on_filter_error":"deliver"} -> 200 {"qos":{"ack_wait":5000,"order_by_key":true}}
        PATCH /channels/c/proxies/p/qos {"ack_wait":null} -> 200
        PATCH /channels/c/proxies/p/qos {"ack_wait":"2s","history_age":1} -> 400
        GET /channels/c/proxies/p -> 200 {"ack_wait_ms":60000,"on_filter_error":"deliver","state":"active","webhook":null}
        POST /channels/c/qos/validate {"ack_wait":"soon"} -> 200 {"ok":false,"errors":[{"code":"bad_value"}]}
        GET /channels/c/admins/consumer/eu/qos -> 200 {"level":"admin","qos":{"ack_wait":60000}}
        GET /channels/c/lanes/none/qos -> 404 {"error":{"code":"unknown_lane"}}

        POST /channels/c/admins/consumer/eu/suspend -> 200 {"suspended":true}
        GET /channels/c/proxies -> 200 {"proxies":[{"name":"p","state":"suspended by admin"}]}
        POST /channels/c/admins/consumer/eu/resume -> 200 {"suspended":false}
        PATCH /channels/c/proxies/p/types {"add":["a::b"],"remove":["shop::*"]} -> 200 {"types":["a::b"]}
        PUT /channels/c/proxies/p/filter {"filter":"total > 2"} -> 200 {"old_filter":"total > 1"}
        DELETE /channels/c/admins/consumer/eu/filter -> 200 {"filter":null}
        GET /channels/c/filters -> 200 {"proxies":[{"filter":"total > 2","admin_filter":null}]}
        POST /filters/check {"filter":"a = 1"} -> 200 {"valid":true,"error":null,"warnings":[]}
        POST /filters/check {"filter":"a == "} -> 200 {"valid":false,"error":{"pointer":"~^"}}

        DELETE /channels/c/proxies/p -> 200 {"proxies":[]}
        DELETE /channels/c/admins/consumer/eu -> 200 {"name":"eu"}
        DELETE /channels/c -> 200 {"name":"c"}
        DELETE /channels/c -> 404
        POST /audit -> 200 {"equal":true}
    "#;
    run(&follower(&cluster).await, script).await;
}

#[tokio::test]
async fn answers_have_the_json_of_the_commands() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    run(&http, r#"PUT /channels/default/proxies/p {"filter":"a = 1"} -> 201"#).await;
    for (words, path) in [
        ("channel show default", "channels/default"),
        ("channel ls", "channels"),
        ("channel types default", "channels/default/types"),
        ("proxy show default p", "channels/default/proxies/p"),
        ("admin ls default", "channels/default/admins"),
        ("filter ls default", "channels/default/filters"),
        ("dead ls default", "channels/default/dead-letters"),
        ("explain default", "channels/default/explain"),
        ("qos get default", "channels/default/qos"),
        ("qos properties", "qos/properties"),
        ("user whoami", "whoami"),
    ] {
        // The leader may give the new proxy a turn between the two reads.
        let deadline = Instant::now() + SOON;
        loop {
            let printed = cluster.lines(&words.split(' ').collect::<Vec<_>>()).await.remove(0);
            let answer = http.get(&format!("/v1/{path}")).await.json(200);
            let mut fields = printed.as_object().unwrap().iter();
            let differing = fields
                .find(|(field, value)| *field != "applied" && answer.get(field) != Some(value));
            let Some((field, _)) = differing else { break };
            assert!(Instant::now() < deadline, "{words}: {field}");
        }
    }
}

#[tokio::test]
async fn pending_events_are_explained_purged_and_offered_again() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    run(&http, "PUT /channels/default/proxies/p -> 201").await;
    cluster.lines(&["pub", "default", "--count", "3", "--lane", "l"]).await;
    let script = r#"
        POST /channels/default/events?type=old {"n":4} -> 200
        GET /channels/default/types -> 200 {"types":[{"type":"old","events":1}]}
        GET /channels/default/explain?seq=4&proxy=p -> 200 {"proxies":[{"state":"waiting"}]}
        GET /channels/default/explain?sq=4 -> 400 {"error":{"message":"~'sq'","hint":"~seq"}}
        POST /channels/default/proxies/p/purge {"filter":"type = 'old'"} -> 200 {"purged":1}
        GET /channels/default/explain?seq=4 -> 200 {"proxies":[{"state":"skipped"}]}
        POST /channels/default/proxies/p/purge -> 200 {"purged":3,"proxy":{"pending":0}}
        POST /channels/default/proxies/p/seek -> 400 {"error":{"message":"~`from`"}}
        POST /channels/default/proxies/p/seek {"from":2} -> 200 {"position":2,"proxy":{"pending":3}}
        POST /channels/default/proxies/p/seek {"from":"time:-1h"} -> 200 {"proxy":{"pending":4}}
        POST /channels/default/lanes/l/suspend -> 200 {"level":"lane"}
        GET /channels/default/lanes -> 200 {"lanes":[{"name":"l","suspended":true}]}
    "#;
    run(&http, script).await;
}

#[tokio::test]
async fn dead_letters_are_listed_read_replayed_and_dropped() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    let script = r#"
        PUT /channels/c -> 201
        POST /channels/c/dead-letters/drop {"all":true} -> 200 {"dropped":0}
        PUT /channels/c/proxies/p {"filter":"missing = 1","qos":{"on_filter_error":"dead_letter"}} -> 201
        POST /channels/c/events?type=first {} -> 200
    "#;
    run(&http, script).await;
    // More than two pages.
    cluster.lines(&["pub", "c", "--count", "2100", "--size", "8"]).await;
    let proxy = |status: &Value| {
        status["channels"]
            .as_array()
            .unwrap()
            .iter()
            .any(|channel| channel["proxies"][0]["dead_lettered"] == 2101)
    };
    cluster.until("all events are dead letters", proxy).await;
    let script = r#"
        GET /channels/c/dead-letters?max=2 -> 200 {"kept":2101,"letters":[{"seq":1},{"seq":2}],"next":3}
        GET /channels/c/dead-letters?from=2101 -> 200 {"letters":[{"proxy":"p"}],"next":null}
        GET /channels/c/dead-letters?max=5000 -> 200 {"next":1001}
        GET /channels/c/dead-letters/1 -> 200 {"origin_seq":1,"event":{"specversion":"1.0","type":"first"}}
        GET /channels/c.dead/dead-letters/1 -> 200 {"event":{"type":"first"},"body_base64":"~"}
        GET /overview?search=C -> 200 {"totals":{"channels":2,"accepted":2101,"dead_letters":2101},"channels":[{"name":"c","dead_letters":2101}]}
        GET /channels/c/dead-letters/9999 -> 404
        PATCH /channels/c/qos {"deletion_protection":true} -> 200
        DELETE /channels/c.dead -> 403 {"error":{"hint":"~qos set c deletion_protection=false"}}
        POST /channels/c/dead-letters/drop -> 400 {"error":{"message":"~either"}}
        POST /channels/c/dead-letters/drop {"seqs":[1],"all":true} -> 400
        POST /channels/c/dead-letters/drop {"seqs":[2,9999,18446744073709551615]} -> 200 {"dropped":1,"unknown":2}
        DELETE /channels/c/proxies/p/filter -> 200
        POST /channels/c/dead-letters/replay {"seqs":[1]} -> 200 {"replayed":1,"outcomes":[{"first_seq":2102}]}
        POST /channels/c/dead-letters/replay {"all":true} -> 200 {"replayed":2099,"refused":0}
        GET /channels/c/proxies/p -> 200 {"pending":2100}
        GET /channels/c/dead-letters -> 200 {"kept":0,"letters":[]}
        PATCH /channels/c/qos {"deletion_protection":false} -> 200
        DELETE /channels/c.dead -> 200
    "#;
    run(&http, script).await;
}

#[tokio::test]
async fn users_get_their_token_once_and_only_their_rights() {
    let cluster = secured_cluster(3, "").await;
    let nobody = follower(&cluster).await;
    let root = nobody.token(CLIENT_TOKEN);
    run(&nobody, "GET /openapi.json -> 200\nGET /status -> 401\nGET /qos/properties -> 401").await;

    let shop = json!({"name": "shop", "manage": ["shop.*"], "consume": ["news"]});
    let added = root.json("POST", "/v1/users", shop).await;
    assert_eq!(added.headers["cache-control"], "no-store");
    let first = added.json(201);
    let script = r#"
        POST /users {"name":"shop"} -> 409 {"error":{"code":"user_exists"}}
        POST /users {"name":"x","publish":["a b"]} -> 400
        GET /users/x -> 404 {"error":{"code":"unknown_user"}}
        PATCH /users/x {"role":"monitor"} -> 404
        PUT /channels/news -> 201
        GET /users -> 200 {"users":[{"name":"shop","rights":{"manage":["shop.*"]}}]}
    "#;
    assert!(!run(&root, script).await.to_string().contains("aqu_"));

    let script = r#"
        GET /whoami -> 200 {"name":"shop","kind":"user"}
        PUT /channels/shop.orders -> 201
        PUT /channels/other -> 403 {"error":{"code":"not_allowed"}}
        PUT /channels/news -> 200
        GET /channels -> 200 {"channels":[{"name":"news"},{"name":"shop.orders"}]}
        GET /channels/default -> 403
        PUT /channels/news/proxies/p -> 201
        GET /channels/news/proxies/p -> 200
        POST /channels/news/proxies/p/purge -> 403
        PATCH /channels/news/qos {"ack_wait":"1s"} -> 403
        PUT /channels/news/proxies/w {"webhook":"http://127.0.0.1:1/"} -> 403 {"error":{"message":"~manage"}}
        GET /channels/shop.orders/dead-letters/1 -> 403
        GET /status -> 403
        GET /users/shop -> 403
        POST /users {"name":"shop"} -> 403
        PATCH /users/shop {"role":"operator"} -> 403
        POST /users/shop/rotate -> 403
        POST /clusters {"name":"m"} -> 403
        DELETE /members/1 -> 403
        POST /node/leave -> 403
    "#;
    let user = nobody.token(token_of(&first));
    run(&user, script).await;

    let script = r#"
        PATCH /users/shop {"role":"monitor"} -> 200 {"rights":{"role":"monitor","consume":["news"]}}
        PATCH /users/shop {"consume":null} -> 200 {"rights":{"role":"monitor","consume":[]}}
        POST /users/shop/rotate {"overlap_ms":0} -> 200
    "#;
    let monitor = nobody.token(token_of(&run(&root, script).await));
    run(&monitor, "GET /status -> 200\nGET /connections -> 200\nPOST /leader/transfer -> 403")
        .await;
    run(&user, "GET /channels -> 401").await;
    run(&root, "DELETE /users/shop -> 200\nDELETE /users/shop -> 404").await;
    run(&monitor, "GET /channels -> 401").await;
    assert!(!cluster.logs().contains(token_of(&first)));
}

#[tokio::test]
async fn a_connection_is_listed_and_closed() {
    let cluster = cluster(1, &[]).await;
    let http = node(&cluster, 1);
    let _consumer = cluster.spawn(&["sub", "default", "--name", "p", "--ack", "auto"]);
    cluster.until("it consumes", |s| s["channels"][0]["proxies"][0]["clients"] == 1).await;
    let listed = run(&http, "GET /connections -> 200").await;
    let mut connections = listed["connections"].as_array().unwrap().iter();
    let id = connections.find(|it| it["consumers"] == 1).unwrap()["id"].as_str().unwrap();
    let script = r#"
        DELETE /connections/ID -> 200 {"consumes":[{"proxy":"p"}]}
        DELETE /connections/none -> 404
    "#;
    run(&http, &script.replace("ID", id)).await;
}

#[tokio::test]
async fn requests_wait_for_a_leader_and_members_are_removed() {
    let mut cluster = cluster(3, &[]).await;
    let old = cluster.leader().await;
    let (second, third) = (old % 3 + 1, (old + 1) % 3 + 1);
    let http = node(&cluster, second);
    cluster.kill_leader().await;
    let made = http.send("PUT", "/v1/channels/c", "").await;
    assert!(matches!(made.status, 200 | 201), "{made:?}");
    cluster.restart(old).await;
    cluster.audit().await;

    let script = format!(
        r#"
        POST /leader/transfer {{"to":{third}}} -> 200 {{"leader":{third}}}
        GET /status -> 200 {{"leader":{third},"answered_by":{third}}}
        GET /status?stale=True -> 200 {{"answered_by":{second},"linearizable":false}}
        GET /node -> 200 {{"id":{second}}}
        GET /cluster -> 200 {{"members":[{{}},{{}},{{}}]}}
        DELETE /members/99 -> 404
        DELETE /members/{old} -> 200 {{"members":[{{}},{{}}]}}
        POST /node/leave -> 200 {{"members":[{{"id":{third}}}]}}
        "#
    );
    run(&http, &script).await;
    run(&node(&cluster, third), &format!("DELETE /members/{third} -> 409")).await;
}

#[tokio::test]
async fn a_bridge_and_its_member_cluster_are_managed() {
    let [hub, site] = clusters([1, 1]).await;
    let (at_hub, at_site) = (node(&hub, 1), node(&site, 1));
    let script = r#"
        PUT /channels/orders -> 201
        PUT /channels/orders/proxies/p -> 201
        POST /clusters {"name":"site","publish":["orders"]} -> 201 {"token":"~aqm_"}
    "#;
    let member = run(&at_hub, script).await;
    let script = r#"
        POST /bridges {"name":"hub","servers":["a b"]} -> 400 {"error":{"message":"~servers"}}
        POST /bridges {"name":"hub","servers":["SERVER"],"token":"TOKEN","priorities":{"1":2},"legs":[{"way":"export","local":"default","remote":"orders","filter":"type = 'a'"}]} -> 201 {"priorities":{"1":2}}
        POST /channels/default/events?type=b {} -> 200
        POST /channels/default/events?type=a {} -> 200
        GET /bridges -> 200 {"bridges":[{"name":"hub","filters":[{"filter":"type = 'a'"}]}]}
    "#;
    let script = script.replace("SERVER", &hub.servers()).replace("TOKEN", token_of(&member));
    assert!(!run(&at_site, &script).await.to_string().contains("aqm_"));

    let script = r#"
        POST /channels/orders/proxies/p/pull {"wait_ms":50000} -> 200 {"deliveries":[{"event":{"type":"a"}}]}
        POST /clusters {"name":"site"} -> 409
        PATCH /clusters/site {"consume":["news"]} -> 200 {"clusters":[{"publish":["orders"],"consume":["news"]}]}
        POST /clusters/site/reseed -> 200
    "#;
    run(&at_hub, script).await;
    let script = r#"
        POST /bridges/hub/pause -> 200 {"state":"paused"}
        POST /bridges/hub/reseed -> 200
        POST /bridges/hub/resume -> 200
        GET /bridges/hub -> 200 {"legs":[{"remote":"orders"}]}
        DELETE /bridges/hub -> 200 {"left_at_peer":[]}
        GET /bridges/hub -> 404
    "#;
    run(&at_site, script).await;
    run(&at_hub, "DELETE /clusters/site -> 200\nPOST /clusters/site/reseed -> 404").await;
}

#[tokio::test]
async fn a_webhook_is_defined_and_its_secret_is_shown_once() {
    let cluster = secured_cluster(1, r#"webhook_allow = ["127.0.0.1"]"#).await;
    let http = node(&cluster, 1).token(CLIENT_TOKEN);
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", receiver.local_addr().unwrap());

    let (path, body) = ("/v1/channels/default/proxies/w", json!({"webhook": format!("{url}/a")}));
    let made = http.json("PUT", path, body.clone()).await;
    assert_eq!(made.headers["cache-control"], "no-store");
    let secret = made.json(201)["secret"].as_str().unwrap().to_string();
    assert_eq!(http.json("PUT", path, body).await.json(200).get("secret"), None);
    let script = r#"
        PUT /channels/default/proxies/w {"webhook":{"url":"URL/a","secret":"SECRET"}} -> 200
        PUT /channels/default/proxies/w {"webhook":"URL/b"} -> 409
        PUT /channels/default/proxies/x {"webhook":{"url":"URL","secrt":""}} -> 400 {"error":{"message":"~`secrt`"}}
        PUT /channels/default/proxies/x {"webhook":"ftp://127.0.0.1/"} -> 400
        PUT /channels/default/proxies/w/webhook {"url":"URL/b","mode":"binary"} -> 200 {"mode":"binary"}
        PUT /channels/default/proxies/w {"webhook":{"url":"URL/b","secret":"SECRET","mode":"binary"}} -> 200
        DELETE /channels/default/proxies/w/webhook -> 200
        DELETE /channels/default/proxies/w/webhook -> 404 {"error":{"code":"unknown_webhook"}}
        GET /channels/default/proxies/w/webhook -> 404
        PUT /channels/default/proxies/w/webhook {"url":"URL/c"} -> 201 {"secret":"~whsec_"}
        GET /channels/default/webhooks -> 200 {"webhooks":[{"url":"URL/c","owner":"root"}]}
        GET /channels/default/proxies/w -> 200 {"webhook":{"url":"URL/c"}}
    "#;
    let shown = run(&http, &script.replace("URL", &url).replace("SECRET", &secret)).await;
    assert!(!shown.to_string().contains("whsec_") && !cluster.logs().contains(&secret));
}

#[tokio::test]
async fn any_right_is_enough_to_put_what_exists_as_described() {
    let cluster = secured_cluster(1, "").await;
    let nobody = Http::new(&cluster.local.http_addrs()[0]);
    let script = r#"
        PUT /channels/failed -> 201
        PUT /channels/jobs {"qos":{"ack_wait":"1m"}} -> 201
        POST /channels/jobs/events 1 -> 200
        PUT /channels/jobs/proxies/p {"qos":{"dead_letter_channel":"failed"},"types":["a"],"filter":"n > 1","from":"new"} -> 201 {"start_seq":2}
        POST /channels/jobs/events 2 -> 200
    "#;
    run(&nobody.token(CLIENT_TOKEN), script).await;
    let script = r#"
        PUT /channels/jobs {"qos":{"ack_wait":"60s"}} -> 200 {"name":"jobs"}
        PUT /channels/jobs {"qos":{"ack_wait":"5s"}} -> 409 {"error":{"code":"channel_exists"}}
        PUT /channels/jobs2 -> 403 {"error":{"message":"~manage"}}
        PUT /channels/failed -> 403 {"error":{"message":"~manage"}}
        PUT /channels/jobs/proxies/p {"qos":{"ack_wait":"60s","dead_letter_channel":"failed"},"types":["a"],"filter":"n>1"} -> 200 {"created":false,"start_seq":2}
        PUT /channels/jobs/proxies/p {"qos":{"ack_wait":"5s"}} -> 409 {"error":{"code":"proxy_exists"}}
        PUT /channels/jobs/proxies/p {"qos":{"dead_letter_channel":"default"}} -> 409
        PUT /channels/jobs/proxies/p {"types":["b"]} -> 409
        PUT /channels/jobs/proxies/p {"filter":"n > 2"} -> 409
        PUT /channels/jobs/proxies/q {"qos":{"dead_letter_channel":"failed"}} -> 403
    "#;
    for (user, right) in [("worker", "--consume=jobs*"), ("shop", "--publish=jobs*")] {
        run(&nobody.token(&cluster.add_user(user, &[right]).await), script).await;
    }
}
