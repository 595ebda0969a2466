//! Who may make each admin request.
//!
//! The arguments make a request harmless when it is allowed: it changes nothing, or fails on an
//! unknown name.

use aqueduct::types::TokenDigest;
use serde_json::{Value, json};

use super::principals::Grant;
use super::principals::Who::*;

const USERS: Grant = Grant {
    to: &[
        Nobody, Publisher, Consumer, Manager, Owner, Neighbour, Agent, OtherAgent, Monitor,
        Operator, Root, Node,
    ],
    needs: &[],
};
const ANYBODY: Grant = Grant {
    to: &[
        Nobody,
        Publisher,
        Consumer,
        Manager,
        Owner,
        Neighbour,
        Agent,
        OtherAgent,
        Monitor,
        Operator,
        Root,
        Node,
        Member,
        OtherMember,
    ],
    needs: &[],
};
const VIEW: Grant = Grant {
    to: &[Publisher, Consumer, Manager, Owner, Monitor, Operator, Root, Node],
    needs: &["consume"],
};
const PUBLISH: Grant = Grant { to: &[Publisher, Owner, Operator, Root, Node], needs: &["publish"] };
const CONSUME: Grant = Grant { to: &[Consumer, Owner, Operator, Root, Node], needs: &["consume"] };
const CONSUME_OR_MANAGE: Grant =
    Grant { to: &[Consumer, Manager, Owner, Operator, Root, Node], needs: &["consume"] };
const PUBLISH_OR_MANAGE: Grant =
    Grant { to: &[Publisher, Manager, Owner, Operator, Root, Node], needs: &["publish"] };
const PUBLISH_OR_CONSUME: Grant =
    Grant { to: &[Publisher, Consumer, Owner, Operator, Root, Node], needs: &["publish"] };
const MANAGE: Grant = Grant { to: &[Manager, Owner, Operator, Root, Node], needs: &["manage"] };
const CONSUME_AND_MANAGE: Grant =
    Grant { to: &[Owner, Operator, Root, Node], needs: &["consume", "manage"] };
const PUBLISH_AND_MANAGE: Grant =
    Grant { to: &[Owner, Operator, Root, Node], needs: &["publish", "manage"] };
const IMPORT: Grant =
    Grant { to: &[Member, Owner, Operator, Root, Node], needs: &["consume", "manage"] };
const MONITOR: Grant = Grant { to: &[Monitor, Operator, Root, Node], needs: &["monitor"] };
const OPERATE: Grant = Grant { to: &[Operator, Root, Node], needs: &["operator"] };
const REPORT: Grant =
    Grant { to: &[Member, OtherMember, Operator, Root, Node], needs: &["operator"] };
const HOST: Grant = Grant { to: &[Agent, Operator, Root, Node], needs: &["host"] };
const NODES: Grant = Grant { to: &[Node], needs: &[] };

/// The status report of cluster 8.
pub fn report() -> Value {
    let cluster = aqueduct::types::ClusterId(8);
    json!({"report": {"cluster": cluster, "name": "eu", "version": "1", "nodes": [], "bridges": []}})
}

/// The operation, its arguments, and who may ask for it.
pub fn table() -> Vec<(&'static str, Value, Grant)> {
    let none = || json!({});
    let orders = |mut more: Value| {
        more["channel"] = "orders".into();
        more
    };
    let proxy = json!({"proxy": {"channel": "orders", "proxy": "missing"}});
    let source = orders(json!({"proxy": "missing"}));
    let token = TokenDigest::of_new_user([1; 32]).1;
    let member = json!({"id": 99, "peer_addr": "", "client_addr": "", "admin_addr": ""});
    let no_bridge = aqueduct::types::BridgeSpec::default();
    let no_letters = aqueduct::types::SeqRanges::new();
    let admin = json!({"side": "consumer", "name": "default", "qos": {}, "types": []});
    let secret = aqueduct::types::WebhookSecret::from_key([1; 32]);
    let webhook = json!({"url": "http://127.0.0.1:1/", "secret": secret});
    let key = aqueduct::types::AccessKey::of_random([1; 58]);
    let invalid = aqueduct::wire::admin::ScheduleSpec::new("never", &Default::default()).unwrap();
    vec![
        ("Whoami", none(), USERS),
        ("Channels", none(), USERS),
        ("System", json!({"stale": false}), USERS),
        ("Overview", json!({"query": {}}), USERS),
        ("Overview", json!({"query": {"stale": true}}), USERS),
        ("Nodes", none(), MONITOR),
        ("HttpUrl", none(), MONITOR),
        ("Channel", json!({"name": "orders"}), VIEW),
        ("Admins", orders(none()), VIEW),
        ("OfferedTypes", orders(none()), VIEW),
        ("Dedup", orders(none()), VIEW),
        ("Records", orders(none()), VIEW),
        ("CountLastValues", orders(none()), VIEW),
        ("Filters", orders(none()), VIEW),
        ("ProxyFilters", orders(json!({"proxy": "missing"})), VIEW),
        ("Labels", orders(none()), VIEW),
        ("Backlogs", orders(none()), VIEW),
        ("Jobs", orders(json!({"proxy": "missing", "query": {}})), VIEW),
        ("RetryJobs", orders(json!({"proxy": "missing", "seqs": [1]})), MANAGE),
        ("RetryWaitingJobs", orders(json!({"proxy": "missing", "seqs": [1]})), MANAGE),
        ("StartJobs", orders(json!({"proxy": "missing", "seqs": [1]})), MANAGE),
        ("KeyEvents", orders(json!({"query": aqueduct::wire::admin::KeyQuery::new("k")})), CONSUME),
        ("EraseEvents", orders(json!({"erasure": {"key": "k"}, "dry_run": false})), MANAGE),
        ("GiveUpLost", orders(json!({"from": 1, "dry_run": true})), MANAGE),
        (
            "RecordStackTrace",
            orders(json!({"proxy": "missing", "seqs": [1], "text": "x"})),
            CONSUME,
        ),
        ("Identities", orders(json!({"seqs": [1]})), VIEW),
        ("GiveUpJobs", orders(json!({"proxy": "missing", "seqs": [1]})), MANAGE),
        ("CancelJobs", orders(json!({"proxy": "missing", "seqs": [1]})), MANAGE),
        ("CancelJobs", orders(json!({"proxy": "bridge.x", "seqs": [1]})), MANAGE),
        ("CancelJob", orders(json!({"proxy": "missing", "job": {"id": "a"}})), PUBLISH_OR_MANAGE),
        (
            "JobStatus",
            orders(json!({"proxy": "missing", "job": {"id": "a"}, "wait_ms": 0})),
            PUBLISH_OR_CONSUME,
        ),
        ("CancelJobById", orders(json!({"proxy": "missing", "id": "a"})), PUBLISH_OR_MANAGE),
        ("FindLetters", orders(json!({"filter": {}, "from": 1, "limit": 1})), CONSUME_OR_MANAGE),
        ("FindLetters", orders(json!({"filter": {"reason": "x"}, "from": 1, "limit": 1})), CONSUME),
        ("FindProxies", json!({"search": {}}), USERS),
        ("ChangeLabels", orders(json!({"labels": {}})), MANAGE),
        ("SetSchedule", orders(json!({"name": "missing", "spec": invalid})), PUBLISH_AND_MANAGE),
        ("PauseSchedule", orders(json!({"name": "missing", "paused": false})), PUBLISH_AND_MANAGE),
        ("PauseSchedule", orders(json!({"name": "missing", "paused": true})), MANAGE),
        ("RemoveSchedule", orders(json!({"name": "missing"})), MANAGE),
        ("Schedule", orders(json!({"name": "missing"})), VIEW),
        ("Schedules", orders(none()), VIEW),
        ("Schedules", none(), USERS),
        ("RunSchedule", orders(json!({"name": "missing"})), PUBLISH_AND_MANAGE),
        ("StalledSchedules", none(), MONITOR),
        ("AccessKeys", none(), MONITOR),
        ("AddAccessKey", json!({"name": "missing", "key": key}), OPERATE),
        ("RemoveAccessKey", json!({"id": "missing"}), OPERATE),
        ("Webhooks", orders(none()), VIEW),
        ("Explain", orders(none()), VIEW),
        ("Qos", json!({"target": proxy}), VIEW),
        ("ValidateQos", json!({"target": proxy, "wish": {}}), VIEW),
        ("Explain", orders(json!({"seq": 1})), CONSUME),
        ("Events", orders(json!({"query": {}})), CONSUME),
        ("Events", json!({"channel": "orders.dead", "query": {}}), CONSUME),
        ("Event", orders(json!({"seq": 1})), CONSUME),
        ("Subjects", orders(json!({"query": {}})), CONSUME),
        ("LastOfSubject", orders(json!({"subject": "s", "after": 0, "wait_ms": 0})), CONSUME),
        ("CancelPending", orders(json!({"subject": "s"})), PUBLISH),
        ("CancelSubject", orders(json!({"subject": "s"})), PUBLISH),
        ("DeadLetter", orders(json!({"seq": 1})), CONSUME),
        ("DeadLetters", orders(json!({"from": 1, "limit": 1})), CONSUME_OR_MANAGE),
        ("CreateProxy", orders(json!({"wish": {"name": "billing"}})), CONSUME_OR_MANAGE),
        ("CreateProxy", orders(json!({"wish": {"name": "bridge.x", "admin": "missing"}})), MANAGE),
        ("CreateProxy", orders(json!({"wish": {"name": "x", "admin": "cluster.x"}})), MANAGE),
        (
            "CreateWebhook",
            orders(json!({"wish": {"name": "bridge.x"}, "webhook": webhook})),
            CONSUME_AND_MANAGE,
        ),
        ("SetWebhook", orders(json!({"proxy": "missing", "webhook": {}})), CONSUME_AND_MANAGE),
        ("RemoveWebhook", orders(json!({"proxy": "missing"})), MANAGE),
        ("CreateChannel", json!({"name": "orders", "qos": {}}), MANAGE),
        ("RemoveChannel", json!({"name": "orders-missing"}), MANAGE),
        ("CreateAdmin", orders(admin), MANAGE),
        ("RemoveAdmin", orders(json!({"side": "consumer", "name": "missing"})), MANAGE),
        ("RemoveProxy", orders(json!({"proxy": "missing"})), MANAGE),
        ("DeleteProxy", orders(json!({"proxy": "missing"})), MANAGE),
        ("SetQos", json!({"target": proxy, "wish": {}}), MANAGE),
        ("Suspend", json!({"target": proxy, "suspended": true}), MANAGE),
        ("Subscribe", json!({"target": proxy, "add": [], "remove": []}), MANAGE),
        ("SetFilter", json!({"target": proxy}), MANAGE),
        ("Purge", orders(json!({"proxy": "missing"})), MANAGE),
        ("Seek", orders(json!({"proxy": "missing", "start": "all"})), MANAGE),
        ("ReplayLetters", orders(json!({"sequences": no_letters, "to_all": false})), MANAGE),
        ("Provenances", orders(json!({"seqs": [1], "stale": true})), CONSUME),
        ("StartMove", json!({"spec": {"id": 1, "source": source}}), CONSUME),
        ("MoveTasks", json!({"source": source}), VIEW),
        ("CancelMove", json!({"source": source, "id": 1}), CONSUME),
        ("DropLetters", orders(json!({"sequences": no_letters})), MANAGE),
        ("Status", json!({"stale": false}), MONITOR),
        ("Status", json!({"stale": true}), MONITOR),
        ("NodeStatus", none(), MONITOR),
        ("Audit", none(), MONITOR),
        ("Checkpoint", none(), MONITOR),
        ("NodeAudit", json!({"index": 1}), MONITOR),
        ("Cluster", none(), MONITOR),
        ("ClusterInfo", none(), ANYBODY),
        ("Bridges", none(), MONITOR),
        ("BridgeFilters", none(), MONITOR),
        ("Clusters", none(), MONITOR),
        ("Users", none(), MONITOR),
        ("Connections", none(), MONITOR),
        ("NodeConnections", none(), MONITOR),
        ("Remove", json!({"node": 99}), OPERATE),
        ("Transfer", json!({"to": 99}), OPERATE),
        ("FinishUpgrade", none(), OPERATE),
        ("SetTime", json!({"dry_run": true}), OPERATE),
        ("SetQuota", json!({"name": "extra", "spec": {"channels": ["missing"]}}), OPERATE),
        ("RemoveQuota", json!({"name": "missing"}), OPERATE),
        ("Quotas", none(), USERS),
        ("Forecast", json!({"requests": [{"RemoveChannel": {"name": "orders"}}]}), VIEW),
        (
            "Redefine",
            json!({"requests": [{"ChangeLabels": {"channel": "orders", "labels": {}}}]}),
            MANAGE,
        ),
        ("BackupBegin", none(), OPERATE),
        ("BackupPlan", json!({"backup": 1}), OPERATE),
        ("BackupPiece", json!({"backup": 1, "file": "missing", "offset": 0}), OPERATE),
        ("BackupHasRemoved", json!({"backup": 1}), OPERATE),
        ("BackupLog", none(), OPERATE),
        ("NodeLog", json!({"after": 1}), OPERATE),
        (
            "NoteArchive",
            json!({"url": "file:///noted", "progress": {"index": 1, "time": 1}}),
            OPERATE,
        ),
        ("ReleaseCluster", json!({"dry_run": false}), OPERATE),
        ("ForgetArchive", json!({"url": "file:///missing"}), OPERATE),
        (
            "RestrictLane",
            orders(json!({"proxy": "missing", "lane": {"index": 1, "position": 0}})),
            MANAGE,
        ),
        ("BackupEnd", json!({"backup": 1}), OPERATE),
        ("DefineBridge", json!({"name": "empty", "wish": no_bridge}), OPERATE),
        ("ChangeBridge", json!({"name": "missing", "change": "pause"}), OPERATE),
        ("RemoveBridge", json!({"name": "missing"}), OPERATE),
        ("UpdateBridge", json!({"name": "missing", "update": {}}), OPERATE),
        ("CheckBridge", json!({"name": "missing"}), OPERATE),
        ("BridgeDetails", none(), MONITOR),
        ("MemberDetails", none(), MONITOR),
        ("RotateCluster", json!({"name": "missing", "token": token, "overlap_ms": 0}), OPERATE),
        ("PermitRelay", json!({"name": "missing", "relay": true}), OPERATE),
        ("ForgetBridge", json!({"tag": 1}), ANYBODY),
        ("PeerLegs", json!({"legs": []}), ANYBODY),
        ("UpdateImport", orders(json!({"proxy": "bridge.missing", "update": {}})), IMPORT),
        ("RemoveImport", orders(json!({"proxy": "bridge.missing"})), IMPORT),
        ("ChangeClusters", json!({"change": {"remove": "missing"}}), OPERATE),
        ("AddUser", json!({"name": "extra", "rights": {}, "token": token}), OPERATE),
        ("ChangeUser", json!({"name": "missing", "change": {}}), OPERATE),
        ("RotateUser", json!({"name": "missing", "token": token, "overlap_ms": 0}), OPERATE),
        ("RemoveUser", json!({"name": "missing"}), OPERATE),
        ("CloseConnection", json!({"id": "missing"}), OPERATE),
        ("CloseNodeConnection", json!({"id": "missing"}), OPERATE),
        ("ReportHost", json!({"report": {"name": "orders"}}), HOST),
        ("ReportNode", json!({"node": 99, "load": {}}), NODES),
        ("ReportBalancer", json!({"name": "missing", "pool": "missing", "stops": true}), MONITOR),
        ("Hosts", none(), MONITOR),
        ("Traffic", json!({"pool": "missing"}), MONITOR),
        ("DrainHost", json!({"name": "orders-missing", "drained": true}), OPERATE),
        ("ForgetHost", json!({"name": "orders-missing"}), OPERATE),
        ("ReportCluster", report(), REPORT),
        ("Join", json!({"member": member}), NODES),
        ("Announce", json!({"events": []}), NODES),
        ("Promote", json!({"node": 99}), NODES),
        // This one is not harmless: the node is replaced afterwards.
        ("Leave", none(), OPERATE),
    ]
}
