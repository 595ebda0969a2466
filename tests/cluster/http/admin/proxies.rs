//! The route of one proxy, which asks the leader for that proxy alone.

use serde_json::Value;
use tokio::net::TcpListener;

use super::script::run;
use super::{node, token_of};
use crate::support::{CLIENT_TOKEN, secured_cluster};

#[tokio::test]
async fn one_proxy_is_reported_as_in_the_list_and_hides_the_same() {
    let cluster = secured_cluster(1, r#"webhook_allow = ["127.0.0.1"]"#).await;
    let root = node(&cluster, 1).token(CLIENT_TOKEN);
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", receiver.local_addr().unwrap());
    let script = r#"
        PUT /channels/c -> 201
        PUT /channels/c/admins/consumer/eu {"types":["a"],"filter":"region = 'eu'"} -> 201
        PUT /channels/c/proxies/p {"admin":"eu","filter":"total > 1"} -> 201
        PUT /channels/c/proxies/w {"webhook":"URL/credential"} -> 201
        GET /channels/c/proxies/w -> 200 {"webhook":{"url":"URL/credential"}}
        GET /channels/c/proxies/missing -> 404 {"error":{"code":"unknown_proxy"}}
        POST /users {"name":"shop","publish":["c"]} -> 201
    "#;
    let shop = node(&cluster, 1).token(token_of(&run(&root, &script.replace("URL", &url)).await));
    run(&shop, r#"GET /channels/c/proxies/w -> 200 {"webhook":{"url":"~/***"}}"#).await;

    let listed = run(&shop, "GET /channels/c/proxies -> 200").await["proxies"][0].take();
    let alone = run(&shop, "GET /channels/c/proxies/p -> 200").await;
    for field in ["id", "state", "admin_types", "filter", "admin_filter", "backlog"] {
        assert_ne!(alone[field], Value::Null, "{field}");
        assert_eq!(alone[field], listed[field], "{field}");
    }
}
