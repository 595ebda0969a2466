//! Tests that the routes cover the admin protocol, and that their document is sound.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::adapters::http::openapi::document;
use crate::adapters::http::{browse, publish, pull, settle};
use crate::wire::admin::AdminServiceRequest;

/// Each admin operation, and the id of a route that makes it.
const ROUTED: &str = "Status get_status, NodeStatus get_node, Audit audit, Cluster list_members, \
    ClusterInfo get_cluster, Remove remove_member, Leave leave, Transfer transfer_leadership, \
    Overview get_overview, Nodes list_nodes, SetTime set_time, FinishUpgrade finish_upgrade, \
    ReleaseCluster release_cluster, \
    Channels list_channels, Channel get_channel, CreateChannel create_channel, \
    RemoveChannel remove_channel, OfferedTypes list_types, Explain explain, \
    CreateProxy create_proxy, RemoveProxy remove_proxy, Purge purge_proxy, Seek seek_proxy, \
    Qos get_lane_qos, SetQos set_channel_qos, ValidateQos validate_admin_qos, \
    Admins list_admins, CreateAdmin create_admin, RemoveAdmin remove_admin, \
    Suspend suspend_proxy, Subscribe change_proxy_types, SetFilter set_proxy_filter, \
    Filters list_filters, DeadLetters list_dead_letters, DeadLetter get_dead_letter, \
    ReplayLetters replay_dead_letters, DropLetters drop_dead_letters, DefineBridge add_bridge, \
    Bridges list_bridges, BridgeFilters list_bridges, ChangeBridge pause_bridge, \
    RemoveBridge remove_bridge, Clusters list_clusters, ChangeClusters add_cluster, \
    AddUser add_user, ChangeUser change_user, RotateUser rotate_token, RemoveUser remove_user, \
    Users list_users, Whoami whoami, Connections list_connections, \
    CloseConnection close_connection, CreateWebhook create_proxy, SetWebhook set_webhook, \
    RemoveWebhook remove_webhook, Webhooks list_webhooks, Dedup get_dedup, \
    Hosts list_hosts, DrainHost drain_host, ForgetHost forget_host, Traffic get_traffic, \
    SetSchedule set_schedule, PauseSchedule pause_schedule, RemoveSchedule remove_schedule, \
    Schedule get_schedule, Schedules list_schedules, \
    Quotas list_quotas, SetQuota set_quota, RemoveQuota remove_quota, \
    RunSchedule run_schedule, StalledSchedules get_status, \
    System get_status, ProxyFilters create_proxy, Labels get_labels, ChangeLabels change_labels, \
    Jobs list_jobs, RetryJobs retry_jobs, GiveUpJobs give_up_jobs, FindLetters list_dead_letters, \
    CancelJobs cancel_jobs, CancelJobById cancel_jobs, CancelJob cancel_jobs, JobStatus get_job_status, \
    StartJobs start_jobs, Records get_channel, Identities list_dead_letters, \
    Backlogs list_proxies, AddAccessKey add_access_key, AccessKeys list_access_keys, \
    RemoveAccessKey remove_access_key, UpdateBridge change_bridge, CheckBridge add_bridge, \
    BridgeDetails list_bridges, RotateCluster rotate_cluster, PermitRelay change_cluster, \
    MemberDetails list_clusters, EraseEvents erase_events";

/// The operations without a route here, and why.
const LEFT_OUT: &[(&str, &str)] = &[
    (
        "Events Event KeyEvents Subjects LastOfSubject CancelSubject CancelPending",
        "the routes of `browse` make them",
    ),
    (
        "BackupBegin BackupPlan BackupPiece BackupHasRemoved BackupEnd",
        "`aqueduct backup` checks and writes the files",
    ),
    ("BackupLog NodeLog NoteArchive ForgetArchive", "`aqueduct archive` makes them"),
    ("RestrictLane", "a step of `aqueduct pub --only-proxy`"),
    ("Join Promote ReportCluster", "only nodes and member clusters make them"),
    (
        "PeerLegs UpdateImport RemoveImport ForgetBridge",
        "only the bridges of other clusters make them",
    ),
    ("ReportHost ReportBalancer ReportNode Announce", "only agents and nodes make them"),
    ("GiveUpLost", "a step of `aqueduct events give-up-lost`"),
    ("RecordStackTrace", "a settlement with a stack trace makes it"),
    ("FindProxies", "the listings of SQS make it"),
    ("Provenances StartMove MoveTasks CancelMove", "the actions of SQS make them"),
    ("CountLastValues", "the warnings of removals and QoS changes make it"),
    ("RetryWaitingJobs", "a step of `aqueduct jobs retry --all`"),
    ("DeleteProxy", "a step of `aqueduct apply --prune`"),
    ("Redefine", "a step of `aqueduct apply`"),
    ("Forecast", "a step of each route that can lose something"),
    ("HttpUrl", "a step of `Nodes`"),
    ("Checkpoint NodeAudit NodeConnections CloseNodeConnection", "steps of other operations"),
];

fn whole_document() -> Value {
    let others = [publish::routes(), browse::routes(), pull::routes(), settle::routes()];
    document(others.into_iter().fold(super::routes(), |all, more| all.merge(more)).into_openapi())
}

/// The path and the description of every operation.
fn operations(document: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let paths = document["paths"].as_object().unwrap().iter();
    paths.flat_map(|(path, item)| item.as_object().unwrap().values().map(move |it| (path, it)))
}

#[test]
fn every_admin_operation_is_routed_or_left_out_for_a_reason() {
    let document = whole_document();
    let ids: Vec<_> = operations(&document).map(|(_, it)| &it["operationId"]).collect();
    let mut named: BTreeSet<_> = LEFT_OUT.iter().flat_map(|(names, _)| names.split(' ')).collect();
    for (operation, id) in ROUTED.split(", ").filter_map(|pair| pair.split_once(' ')) {
        assert!(ids.iter().any(|known| *known == id), "{operation}: there is no route {id}");
        assert!(named.insert(operation), "{operation} is named twice");
    }
    assert_eq!(named, AdminServiceRequest::operation_names().iter().copied().collect());
}

#[test]
fn every_route_is_described_in_full() {
    let (document, mut ids) = (whole_document(), BTreeSet::new());
    let tags: Vec<_> =
        document["tags"].as_array().unwrap().iter().map(|tag| &tag["name"]).collect();
    for (path, operation) in operations(&document) {
        let id = operation["operationId"].as_str().unwrap();
        assert!(ids.insert(id), "{id} is not unique");
        assert!(operation["summary"].is_string(), "{id} has no summary");
        assert!(tags.contains(&&operation["tags"][0]), "{id} has no known tag");
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let in_path = parameters.filter(|parameter| parameter["in"] == "path").count();
        assert_eq!(in_path, path.matches('{').count(), "the parameters of {id}");
        let answers = &operation["responses"];
        let success = answers.get("200").or(answers.get("201")).unwrap();
        assert!(success["content"]["application/json"]["schema"].is_object(), "the answer of {id}");
    }
}

#[test]
fn every_reference_leads_somewhere() {
    let document = whole_document();
    let text = document.to_string();
    for rest in text.split(r##""$ref":"#"##).skip(1) {
        let pointer = rest.split('"').next().unwrap();
        assert!(document.pointer(pointer).is_some(), "{pointer}");
    }
    assert!(!text.contains("crate::"), "a description has a Rust path");
}
