//! Reads the definitions of a cluster. It asks only for what the caller may see, because the nodes
//! log every refusal.

use std::collections::BTreeMap;

use aqueduct_pure::filter::Origin;
use futures::future::LocalBoxFuture;
use futures::{FutureExt, StreamExt, stream};

use super::IN_FLIGHT;
use super::model::{self, Cluster, Definition, Definitions, Key, Kind, Member, Settings, Webhook};
use super::schedule::Schedule;
use crate::client::AdminError;
use crate::commands::bridge::comparison::own_legs;
use crate::commands::users::validity_of;
use crate::support::connect::Admin;
use crate::types::{BridgeSpec, CloudDefaults, ClusterId, Code, MemberCluster, Name, QosKey, Seq};
use crate::wire::admin::{ChannelReport, OverviewQuery, WebhookReport};
use crate::wire::features::BRIDGES_IN_STEPS;

/// Reads the caller, the list of channels, and all that belongs to no channel.
pub async fn overview(admin: &Admin) -> Result<Cluster, AdminError> {
    let channels = admin.channels().await?.value.channels;
    let quotas = admin.quotas().await?.value.quotas;
    let caller = admin.whoami().await?;
    let mut definitions = Definitions::new();
    for quota in &quotas {
        definitions
            .insert(Key::global(Kind::Quota, &quota.name), Definition::Quota(quota.spec.clone()));
    }
    if caller.rights.role.is_some() {
        add_principals_and_bridges(admin, &mut definitions).await?;
    }
    Ok(Cluster {
        caller: caller.name,
        rights: caller.rights,
        definitions,
        channels: channels.into_iter().map(|entry| (entry.name.clone(), entry)).collect(),
        reports: BTreeMap::new(),
        quotas,
    })
}

/// The setting `cluster_name` of the node that answers, if it has one.
pub async fn cluster_name(admin: &Admin) -> Option<String> {
    let mut query = OverviewQuery::default();
    query.max = 0;
    admin.overview(&query).await.ok()?.value.cluster_name
}

/// Whether one step can add a bridge. A node of the release before reports no unfinished upgrade.
pub async fn takes_bridges_in_steps(admin: &Admin) -> Result<bool, AdminError> {
    let list = admin.nodes().await?.value;
    let of_cluster = list.unfinished_upgrade.map(|upgrade| upgrade.protocol);
    let of_nodes = list.nodes.iter().map(|node| node.report.protocol);
    // A silent node reports 0.
    Ok(of_nodes.chain(of_cluster).all(|version| version == 0 || BRIDGES_IN_STEPS.is_in(version)))
}

async fn add_principals_and_bridges(
    admin: &Admin,
    all: &mut Definitions,
) -> Result<(), AdminError> {
    for user in admin.users().await?.value.users {
        let validity = validity_of(&user);
        all.insert(Key::global(Kind::User, &user.name), Definition::User(user.rights, validity));
    }
    let details = admin.member_details().await?.value;
    for entry in admin.clusters().await?.value.clusters.into_iter().filter(|entry| entry.member) {
        let relay = details.members.get(&entry.name).is_some_and(|member| member.relay);
        let member = Member { publish: entry.publish, consume: entry.consume, relay };
        all.insert(Key::global(Kind::Member, &entry.name), Definition::Member(member));
    }
    let filters = admin.bridge_filters().await?.value;
    for bridge in admin.bridges().await?.value.bridges {
        let paused = (bridge.state == "paused").then_some(true);
        let priorities = bridge.priorities.iter();
        let spec = BridgeSpec {
            legs: own_legs(&bridge, &filters),
            priorities: priorities
                .filter_map(|(from, to)| Some((from.parse().ok()?, *to)))
                .collect(),
            servers: bridge.servers,
            qos: bridge.qos,
            known_as: bridge.known_as,
            standby_for: bridge.standby_for,
            ..BridgeSpec::default()
        };
        all.insert(Key::global(Kind::Bridge, &bridge.name), Definition::Bridge(spec, paused));
    }
    Ok(())
}

/// Adds these channels, with all that is in them.
pub async fn channels(
    admin: &Admin,
    id: ClusterId,
    names: &[Name],
    cluster: &mut Cluster,
) -> Result<(), AdminError> {
    let reads = names.iter().map(|name| channel(admin, name).boxed_local()).collect();
    for (report, definitions) in gather(reads).await? {
        cluster.definitions.extend(definitions);
        cluster.reports.insert(report.name.clone(), report);
    }
    // The list lacks the events.
    let listed = admin.schedules(None).await?.value.schedules;
    let wanted = listed.iter().filter(|schedule| cluster.reports.contains_key(&schedule.channel));
    let reads = wanted
        .map(|schedule| admin.schedule(&schedule.channel, &schedule.name).boxed_local())
        .collect();
    for answer in gather(reads).await? {
        let key = Key::inside(&answer.value.channel, Kind::Schedule, &answer.value.name);
        let Some(channel) = cluster.reports.get(key.channel()) else { continue };
        let origin = Origin::new(id, &channel.name, channel.id);
        let source = [origin.source(Seq::MAX), CloudDefaults::OWN_ID_SUFFIX].concat();
        let schedule = Schedule::of_report(answer.value, &source).map_err(AdminError::Refused)?;
        cluster.definitions.insert(key, Definition::Schedule(Box::new(schedule)));
    }
    Ok(())
}

/// Runs reads side by side, and leaves out the channels that were removed since they were listed.
pub async fn gather<T>(
    reads: Vec<LocalBoxFuture<'_, Result<T, AdminError>>>,
) -> Result<Vec<T>, AdminError> {
    let mut answers = stream::iter(reads).buffer_unordered(IN_FLIGHT);
    let mut all = Vec::new();
    while let Some(answer) = answers.next().await {
        match answer {
            Err(AdminError::Refused(why)) if why.code == Code::UnknownChannel => {}
            answer => all.push(answer?),
        }
    }
    Ok(all)
}

async fn channel(admin: &Admin, name: &Name) -> Result<(ChannelReport, Definitions), AdminError> {
    let report = admin.channel(name).await?.value;
    let filters = admin.filters(name).await?.value;
    let labels = admin.labels(name).await?.value.labels;
    let mut webhooks: Vec<WebhookReport> = Vec::new();
    if !report.proxies.is_empty() {
        webhooks = admin.webhooks(name).await?.value.webhooks;
    }

    let mut all = Definitions::new();
    let mut add = |key: Key, settings: Settings| {
        let is_blank = key.is_built_in() && settings == Settings::default();
        if !key.is_reserved() && !is_blank {
            all.insert(key, Definition::Settings(settings));
        }
    };
    add(Key::of_channel(name), Settings { qos: report.qos.clone(), labels, ..Settings::default() });
    for admin in &report.admins {
        let filter =
            filters.admin(admin.side, &admin.name).and_then(|found| found.filter.as_deref());
        let types = admin.types.clone().with_filter(filter);
        let suspended = admin.suspended.then_some(true);
        let settings = Settings { qos: admin.qos.clone(), types, suspended, ..Settings::default() };
        add(Key::inside(name, Kind::Admin(admin.side), &admin.name), settings);
    }
    for proxy in report.proxies.iter().filter(|proxy| !MemberCluster::has_admin(&proxy.admin)) {
        let filter = filters.proxy(&proxy.name).and_then(|found| found.filter.as_deref());
        let webhook = webhooks.iter().find(|found| found.proxy == proxy.name);
        let settings = Settings {
            qos: proxy.qos.clone(),
            types: proxy.types.clone().with_filter(filter),
            admin: (proxy.admin != Name::default_admin()).then(|| proxy.admin.clone()),
            webhook: webhook.map(|found| Webhook::new(found.url.parse().ok(), found.mode)),
            suspended: proxy.suspended.then_some(true),
            ..Settings::default()
        };
        add(Key::inside(name, Kind::Proxy, &proxy.name), settings);
    }
    // If a webhook's defaults were unset, the export must say so, or `apply` would bring them back.
    for key in webhooks.iter().map(|webhook| Key::inside(name, Kind::Proxy, &webhook.proxy)) {
        for property in [QosKey::REDELIVERY_DELAY, QosKey::ORDER_BY_KEY] {
            model::fill_webhook_default(&mut all, &key, property, property.definition().default);
        }
    }
    Ok((report, all))
}
