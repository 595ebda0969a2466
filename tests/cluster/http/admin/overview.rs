//! The light reports that the console polls.

use std::time::Instant;

use serde_json::{Value, json};

use super::script::run;
use super::{follower, token_of};
use crate::support::{CLIENT_TOKEN, SOON, secured_cluster};

#[tokio::test]
async fn a_user_sees_the_totals_of_its_own_channels_even_without_a_leader() {
    let mut cluster = secured_cluster(3, "").await;
    let anybody = follower(&cluster).await;
    let root = anybody.token(CLIENT_TOKEN);
    let script = r#"
        PUT /channels/shop.eu -> 201
        PUT /channels/shop.us -> 201
        PUT /channels/secret -> 201
        PUT /channels/shop.us/proxies/a -> 201
        PUT /channels/shop.us/proxies/b -> 201
        POST /channels/shop.us/events {"n": 1.0} -> 200
        POST /channels/secret/events x -> 200
        GET /channels/shop.us/events/1 -> 200 {"seq":1,"body_base64":"eyJuIjogMS4wfQ=="}
        GET /overview?max=0 -> 200 {"linearizable":true,"matched":4,"channels":[],"totals":{"channels":4,"proxies":2,"accepted":2,"pending":2}}
        GET /overview?search=SHOP&offset=1 -> 200 {"matched":2,"channels":[{"name":"shop.us","last_seq":1,"pending":2,"full":false}],"totals":{"channels":4}}
        GET /overview?order=pending&max=2 -> 200 {"channels":[{"name":"shop.us"},{"name":"default"}]}
        GET /overview?order=size -> 400 {"error":{"message":"~dead_letters"}}
        GET /overview?max=1001 -> 400 {"error":{"hint":"~1000"}}
        POST /users {"name":"shop","publish":["shop.*"],"hosts":["web*"]} -> 201 {"rights":{"hosts":["web*"]}}
    "#;
    let shop = anybody.token(token_of(&run(&root, script).await));
    let script = r#"
        GET /overview -> 200 {"matched":2,"totals":{"channels":2,"accepted":1}}
        GET /overview?search=secret -> 200 {"matched":0}
        GET /nodes -> 403
    "#;
    run(&shop, script).await;
    let reader = run(&root, r#"POST /users {"name":"screen","read":["shop.us"]} -> 201"#).await;
    let script = r#"
        GET /overview -> 200 {"channels":[{"name":"shop.us","accepted":1,"pending":0,"proxies_hidden":true}]}
    "#;
    run(&anybody.token(token_of(&reader)), script).await;

    let column = |answer: &Value, field: &str| -> Vec<Value> {
        answer["nodes"].as_array().unwrap().iter().map(|node| node[field].clone()).collect()
    };
    let nodes = run(&root, "GET /nodes -> 200").await;
    let urls = cluster.local.http_addrs().into_iter().map(|addr| json!(format!("http://{addr}")));
    assert_eq!(column(&nodes, "http_url"), urls.collect::<Vec<_>>());

    // Asking whether a token is needed is no refusal worth a record.
    run(&anybody, "GET /whoami -> 401").await;
    assert!(!cluster.logs().contains("no token was presented"));

    let deadline = Instant::now() + SOON;
    while shop.get("/v1/overview?stale=true").await.json(200)["matched"] != 2 {
        assert!(Instant::now() < deadline, "the follower does not catch up");
    }
    for id in (1..=3).filter(|id| nodes["answered_by"] != *id) {
        cluster.local.node(id).unwrap().kill().await.unwrap();
    }
    let script = r#"
        GET /whoami -> 200 {"name":"shop"}
        GET /overview?stale=true -> 200 {"linearizable":false,"matched":2}
    "#;
    run(&shop, script).await;
    let roles = column(&run(&root, "GET /nodes -> 200").await, "role");
    assert_eq!(roles.iter().filter(|role| *role == "down").count(), 2, "{roles:?}");
}
