//! Finding a job that goes wrong, and clearing it: `jobs`, `explain`, dead letters and metrics.

use serde_json::{Value, json};

use super::script::run;
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, both, secured_cluster};

const PROXY: &str = "/channels/default/proxies/w";

fn http_of(cluster: &Cluster) -> Http {
    Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN)
}

async fn must(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await.pop().unwrap_or_default()
}

/// Runs a script in which `W/` is the proxy and `C/` its channel.
async fn script(http: &Http, text: &str) -> Value {
    run(http, &text.replace(" W/", &format!(" {PROXY}/")).replace(" C/", " /channels/default/"))
        .await
}

/// Pulls the event `seq` for an hour, and returns its token.
async fn pull(http: &Http, seq: u64) -> Value {
    let body = json!({"max": 1, "wait_ms": 20_000, "lease_ms": 3_600_000, "consumer": "painter"});
    let answer = http.json("POST", &format!("/v1{PROXY}/pull"), body).await.json(200);
    assert_eq!(answer["deliveries"][0]["seq"], seq, "{answer}");
    answer["deliveries"][0]["token"].clone()
}

async fn settle(http: &Http, body: Value) -> bool {
    let answer = http.json("POST", &format!("/v1{PROXY}/settle"), body).await.json(200);
    answer["results"][0]["ok"] == true
}

async fn fail(http: &Http, token: Value) {
    let body = json!({"nack": [token], "delay_ms": 3_600_000, "reason": "no \u{1b}[2Jmailbox"});
    assert!(settle(http, body).await);
}

/// Event 1 runs under the returned token, 2 has failed, and 3 waits for its start time.
async fn with_jobs(nodes: usize) -> (Cluster, Http, Value) {
    let cluster = secured_cluster(nodes, "").await;
    must(&cluster, "proxy create default w").await;
    for event in ["hangs", "fails --id it's", "later --start-time +1h"] {
        must(&cluster, &format!("pub default {event}")).await;
    }
    let http = http_of(&cluster);
    let token = pull(&http, 1).await;
    fail(&http, pull(&http, 2).await).await;
    (cluster, http, token)
}

#[tokio::test]
async fn jobs_are_listed_by_state_and_page_and_explained() {
    let (cluster, http, token) = with_jobs(1).await;
    script(&http, r#"
        GET W/jobs -> 200 {"next":null,"activity":{"running":1,"retrying":1,"delayed":1,"failed_attempts":1}}
        GET W/jobs?state=running -> 200 {"jobs":[{"seq":1,"worker":"~painter","attempts":1}]}
        GET W/jobs?state=retrying -> 200 {"jobs":[{"seq":2,"last_error":"~mailbox","failed_attempts":1}]}
        GET W/jobs?max=2 -> 200 {"jobs":[{"seq":1},{"seq":2}],"next":3}
        GET W/jobs?from=3&max=1 -> 200 {"jobs":[{"state":"delayed","attempts":0}],"next":null}
        GET W/jobs?state=asleep -> 400 {"error":{"message":"~retrying"}}
        GET C/explain?seq=1 -> 200 {"proxies":[{"consumer":"~painter"}]}
        GET C/explain?id=it's -> 200 {"seq":2,"proxies":[{"cause":"delay","last_error":"~mailbox"}]}
        GET C/explain?id=other -> 404
        GET C/explain -> 200 {"proxies":[{"cause":"in_flight"}]}
        POST W/jobs/retry {"seqs":[3,9]} -> 200 {"done":[],"refused":[{"seq":3},{"seq":9}]}
        POST W/jobs/retry {"seqs":[]} -> 400
    "#).await;
    fail(&http, token).await;
    script(
        &http,
        r#"
        GET C/explain -> 200 {"proxies":[{"cause":"delay","activity":{"condition":"failing"}}]}
        GET C/proxies -> 200 {"proxies":[{"activity":{"condition":"failing"}}]}
        GET /overview -> 200 {"troubled_proxies":[{"proxy":"w","condition":"failing"}]}
    "#,
    )
    .await;
    must(&cluster, "qos set default max_queue_length=4").await;
    let metrics = String::from_utf8(http.get("/metrics").await.body.to_vec()).unwrap();
    for series in [
        r#"aqueduct_failed_attempts_total{channel="default",consumer="w"} 2"#,
        r#"aqueduct_channel_limit_usage{channel="default",limit="max_queue_length"} 0.75"#,
    ] {
        assert!(metrics.contains(series), "{series} is not in {metrics}");
    }
    must(&cluster, "jobs give-up default w 1..3").await;
    script(&http, r#"GET W/jobs -> 200 {"jobs":[],"activity":{"condition":"ok"}}"#).await;
}

#[tokio::test]
async fn workers_and_errors_need_the_right_to_consume_and_are_escaped() {
    let (cluster, ..) = with_jobs(1).await;
    let manager = cluster.add_user("manager", &["--manage", "default"]).await;
    for words in [&["jobs", "ls", "default", "w"][..], &["explain", "default"]] {
        let hidden = cluster.run_as(&manager, words).await;
        assert!(hidden.status.success(), "{}", both(&hidden));
        let shown = both(&cluster.run(words).await);
        assert!(!shown.contains('\u{1b}'), "{shown:?}");
        for text in ["painter", "mailbox"] {
            assert!(shown.contains(text), "{shown}");
            assert!(!both(&hidden).contains(text), "{}", both(&hidden));
        }
    }
    must(&cluster, "jobs give-up default w 2").await;
    let letters = both(&cluster.run_as(&manager, &["dead", "ls", "default", "--proxy", "w"]).await);
    assert!(letters.contains("1 of 1 dead letters") && !letters.contains("mailbox"), "{letters}");
}

#[tokio::test]
async fn a_retry_ends_the_lease_and_the_delay_under_the_next_leader_too() {
    let (mut cluster, _, token) = with_jobs(3).await;
    assert_eq!(must(&cluster, "jobs retry default w 1 2").await["done"], json!([1, 2]));
    cluster.replace_leader().await;
    let http = http_of(&cluster);
    script(&http, r#"
        GET W/jobs?state=retrying -> 200 {"jobs":[{"failed_attempts":0},{"failed_attempts":1,"next_try_us":null}]}
    "#).await;
    assert!(!settle(&http, json!({"touch": [token]})).await);
    pull(&http, 1).await;
    pull(&http, 2).await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_delayed_job_is_started_now_and_stays_due_under_the_next_leader() {
    let (mut cluster, http, _) = with_jobs(3).await;
    must(&cluster, "pub default later --start-time +1h --count 2").await;
    must(&cluster, "pub default now").await;
    // The proxy has now passed over the delayed events.
    pull(&http, 6).await;
    script(
        &http,
        r#"POST W/jobs/start {"seqs":[2,3,9]} -> 200 {"done":[3],"refused":[{"seq":2},{"seq":9}]}"#,
    )
    .await;
    pull(&http, 3).await;
    must(&cluster, "jobs give-up default w 1 3 6").await;
    assert_eq!(must(&cluster, "jobs start default w 5").await["done"], json!([5]));
    cluster.replace_leader().await;
    let http = http_of(&cluster);
    pull(&http, 5).await;
    script(&http, r#"GET W/jobs?state=delayed -> 200 {"jobs":[{"seq":4}]}"#).await;
    cluster.audit().await;
}

#[tokio::test]
async fn retry_all_leaves_running_and_delayed_jobs_and_status_shows_a_failing_proxy() {
    let (cluster, http, token) = with_jobs(1).await;
    assert_eq!(must(&cluster, "jobs retry default w --all").await["done"], json!([2]));
    fail(&http, pull(&http, 2).await).await;
    fail(&http, token).await;
    let status = both(&cluster.run(&["status"]).await);
    assert!(status.contains("proxy 'w' of channel 'default' is failing"), "{status}");
    assert_eq!(must(&cluster, "status").await["troubled_proxies"][0]["condition"], "failing");
}

#[tokio::test]
async fn lists_show_id_type_and_key_to_those_who_may_consume() {
    let cluster = secured_cluster(1, "").await;
    let manager = cluster.add_user("manager", &["--manage", "default"]).await;
    must(&cluster, "proxy create default w").await;
    must(
        &cluster,
        "pub default a --start-time +1h --id order-5 --type mail.send --key shop-7\u{1b}",
    )
    .await;
    must(&cluster, "pub default b --start-time +1h").await;
    let rows = r#"[{"id":"order-5","type":"mail.send","key":"~shop-7"},{"id":null,"key":null}]"#;
    for (command, route, field) in
        [("jobs ls default w", "W/jobs", "jobs"), ("dead ls default", "C/dead-letters", "letters")]
    {
        if field == "letters" {
            must(&cluster, "jobs give-up default w 1 2").await;
        }
        script(&http_of(&cluster), &format!(r#"GET {route} -> 200 {{"{field}":{rows}}}"#)).await;
        assert_eq!(must(&cluster, command).await[field][0]["id"], "order-5");
        let words: Vec<_> = command.split(' ').collect();
        let shown = both(&cluster.run(&words).await);
        let hidden = cluster.run_as(&manager, &words).await;
        assert!(hidden.status.success(), "{}", both(&hidden));
        assert!(!shown.contains('\u{1b}'), "{shown:?}");
        for text in ["order-5", "mail.send", "shop-7"] {
            assert!(shown.contains(text), "{shown}");
            assert!(!both(&hidden).contains(text), "{}", both(&hidden));
        }
    }
}

#[tokio::test]
async fn explain_names_the_full_channel_that_holds_up_a_finished_job() {
    let cluster = secured_cluster(1, "").await;
    let reader = cluster.add_user("reader", &["--consume", "default"]).await;
    for line in [
        "proxy create default w",
        "pub default job --count 2",
        "channel create invoices --qos max_queue_length=1",
        "proxy create invoices w",
        "pub invoices filler",
    ] {
        must(&cluster, line).await;
    }
    let http = http_of(&cluster);
    let event = json!({"specversion": "1.0", "id": "1", "source": "/w", "type": "invoice"});
    let ack = json!({"channel": "default", "proxy": "w", "token": pull(&http, 1).await});
    let body = json!({"ack": [ack], "publish": [{"channel": "invoices", "event": event}]});
    http.json("POST", "/v1/transactions", body.clone()).await.json(429);
    script(
        &http,
        r#"
        GET C/explain -> 200 {"proxies":[{"cause":"output_full","reason":"~'invoices'"}]}
        GET C/explain?seq=1 -> 200 {"proxies":[{"state":"in_flight","full_channel":"invoices"}]}
        GET C/explain?seq=2 -> 200 {"proxies":[{"state":"waiting","full_channel":"invoices"}]}
        GET W/jobs -> 200 {"jobs":[{"waits_for_room":true}]}
        GET /overview?order=fullness&max=1 -> 200 {"channels":[{"name":"invoices"}]}
    "#,
    )
    .await;
    let said = both(&cluster.run_as(&reader, &["explain", "default"]).await);
    assert!(said.contains("full") && !said.contains("invoices"), "{said}");
    must(&cluster, "qos set invoices max_queue_length=2").await;
    http.json("POST", "/v1/transactions", body).await.json(200);
    script(&http, r#"GET W/jobs -> 200 {"activity":{"waiting_for_room":0}}"#).await;
}

#[tokio::test]
async fn a_worker_that_has_a_job_but_no_connection_is_busy_not_absent() {
    let cluster = secured_cluster(1, "").await;
    must(&cluster, "proxy create default w --qos ack_wait=1h").await;
    must(&cluster, "pub default job --count 2").await;
    must(&cluster, "pull default --name w --ack manual").await;
    assert_eq!(must(&cluster, "explain default").await["proxies"][0]["cause"], "no_demand");
}

#[tokio::test]
async fn a_replay_leaves_the_dead_letters_after_through() {
    let (cluster, http, _) = with_jobs(1).await;
    must(&cluster, "jobs give-up default w 1 2").await;
    let lines = r#"
        POST C/dead-letters/replay {"seqs":[2],"through":1} -> 200 {"replayed":0}
        POST C/dead-letters/replay {"all":true,"through":1} -> 200 {"replayed":1}
        GET C/dead-letters -> 200 {"matched":1,"letters":[{"seq":2}]}
    "#;
    script(&http, lines).await;
}

#[tokio::test]
async fn a_page_of_dead_letters_can_do_without_the_count() {
    let (cluster, http, _) = with_jobs(1).await;
    must(&cluster, "proxy create default x --from all").await;
    must(&cluster, "jobs give-up default x 1 2").await;
    let path = "/v1/channels/default/dead-letters?proxy=x&from=2";
    let counted = http.get(path).await.json(200);
    let page = http.get(&format!("{path}&count=false")).await.json(200);
    assert_eq!((counted["matched"].as_u64(), page.get("matched")), (Some(2), None));
    assert_eq!(page["letters"][0]["seq"], 2);
}

#[tokio::test]
async fn dead_letters_are_selected_limited_and_followed_to_their_replays() {
    let (cluster, http, _) = with_jobs(1).await;
    must(&cluster, "proxy create default x --from all").await;
    must(&cluster, "jobs give-up default x 1 2").await;
    script(&http, r#"
        POST W/jobs/give-up {"seqs":[2,2],"reason":"gone"} -> 200 {"done":[2],"refused":[]}
        POST W/jobs/give-up {"seqs":[1,2]} -> 200 {"done":[1],"refused":[{"seq":2}]}
        GET C/dead-letters?proxy=w&max=1 -> 200 {"matched":2,"letters":[{"reason":"~gone; last error: no","attempts":1}]}
        GET C/dead-letters?reason=had%20run -> 200 {"matched":1,"letters":[{"origin_seq":1}]}
        POST C/dead-letters/drop {"reason":""} -> 400
        POST C/dead-letters/drop {"seqs":[1],"proxy":"w"} -> 400
        POST C/dead-letters/replay {"reason":"MailBox"} -> 200 {"replayed":1}
        GET C/explain?id=it's&proxy=w -> 200 {"seq":2,"proxies":[{"replayed_as":4,"replay_state":"waiting"}]}
    "#).await;
    assert_eq!(must(&cluster, "dead drop default --proxy x").await["dropped"], 2);
    let dropped = must(&cluster, "explain default 2 --proxy x").await;
    assert_eq!(dropped["proxies"][0]["replayed_as"], Value::Null);
    must(&cluster, "qos set default max_dead_letters=1 history_events=0 --yes").await;
    script(
        &http,
        r#"
        POST W/jobs/give-up {"seqs":[4]} -> 200 {"done":[4]}
        GET C/dead-letters -> 200 {"pushed_out":1,"letters":[{"origin_seq":4}]}
        GET C/explain?id=it's&proxy=w -> 200 {"seq":4,"proxies":[{"state":"dead_lettered"}]}
    "#,
    )
    .await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_job_is_cancelled_in_any_state_and_its_worker_can_neither_renew_nor_publish() {
    let (mut cluster, http, token) = with_jobs(3).await;
    must(&cluster, "qos set default deletion_protection=true").await;
    must(&cluster, "pub default done --id done").await;
    assert!(settle(&http, json!({"ack": [pull(&http, 4).await]})).await);
    script(&http, r#"
        POST W/jobs/cancel {} -> 400
        POST W/jobs/cancel {"seqs":[1],"id":"x"} -> 400
        POST W/jobs/cancel {"seqs":[1,5]} -> 400 {"error":{"message":"~no event 5"}}
        POST W/jobs/cancel {"id":"done"} -> 200 {"jobs":[]}
        POST W/jobs/cancel {"id":"it's"} -> 200 {"jobs":[{"seq":2,"was":"waiting"}]}
        POST W/jobs/cancel {"seqs":[1,3,4]} -> 200 {"jobs":[{"was":"running"},{"was":"waiting"},{"was":"ended","outcome":"acked"}]}
    "#).await;
    cluster.replace_leader().await;
    let http = http_of(&cluster);
    let renewed = http.json("POST", &format!("/v1{PROXY}/settle"), json!({"touch": [token]})).await;
    assert_eq!(renewed.json(200)["results"][0]["error"]["code"], "already_settled");
    let event = json!({"specversion": "1.0", "id": "1", "source": "/w", "type": "next"});
    let ack = json!({"channel": "default", "proxy": "w", "token": token});
    let body = json!({"ack": [ack], "publish": [{"channel": "default", "event": event}]});
    http.json("POST", "/v1/transactions", body).await.json(409);
    let again = must(&cluster, "jobs cancel default w 1").await;
    assert_eq!(again["jobs"], json!([{"seq": 1, "was": "ended", "outcome": "skipped"}]));
    let late = cluster.run(&["jobs", "cancel", "default", "w", "4"]).await;
    assert_eq!(late.status.code(), Some(3), "{}", both(&late));
    script(&http, r#"GET C/explain?seq=1 -> 200 {"proxies":[{"state":"skipped"}]}"#).await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_job_is_found_by_its_id_behind_a_sealed_backlog_and_frees_its_key() {
    let cluster = secured_cluster(1, "event_records_max = 2000").await;
    must(&cluster, "proxy create default w --qos order_by_key=true").await;
    must(&cluster, "pub default first --key k --id first").await;
    must(&cluster, "pub default filler --key k --count 9000").await;
    must(&cluster, "pub default last --key k --id last").await;
    let http = http_of(&cluster);
    pull(&http, 1).await;
    let waiting = must(&cluster, "jobs cancel default w --id last").await;
    assert_eq!(waiting["jobs"], json!([{"seq": 9002, "was": "waiting"}]));
    must(&cluster, "jobs cancel default w 2..900").await;
    let running = must(&cluster, "jobs cancel default w --id first").await;
    assert_eq!(running["jobs"], json!([{"seq": 1, "was": "running"}]));
    pull(&http, 901).await;
    cluster.audit().await;
}
