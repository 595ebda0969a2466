//! The metrics whose number grows with the cluster. What they need is copied in one moment, and
//! turned into text on a blocking thread.

use std::collections::BTreeMap;

use super::limits::{self, Clients};
use super::proxies::{Backlogs, Selection};
use super::{bridges, capacity, filters, quotas, tokens};
use crate::adapters::webhook;
use crate::core::access::Principal;
use crate::core::consensus::PageCounts;
use crate::core::delivery::{MachinePair, StateCopy};
use crate::core::machine::{Channel, Proxy};
use crate::node::router::Services;
use crate::node::{hosts, schedules, system};
use crate::support::metrics::Sample;
use crate::types::Name;
use crate::types::{ChannelId, FilterErrors, ProxyActivity, ProxyId, Timestamp};
use crate::wire::admin::{
    ArchiveReport, BridgeDetailList, BridgeList, ClusterEntry, HostList, QuotaList, ScheduleStall,
};

/// The proxies that delivery is asked about before the sockets are read. Otherwise the two tasks would wake each
/// other, and keep the thread.
const PROXIES_PER_SLICE: usize = 256;

/// The state of a node in service, as one scrape sees it.
pub(super) struct State {
    copy: StateCopy,
    hosts: HostList,
    stalls: Vec<ScheduleStall>,
    quotas: QuotaList,
    archives: Vec<ArchiveReport>,
    bridges: Option<(BridgeList, BridgeDetailList)>,
    clusters: Vec<ClusterEntry>,
    subscriber_errors: BTreeMap<ChannelId, FilterErrors>,
    webhooks: webhook::Handle,
    /// Of the proxies that may have pending events. Only the leader knows them.
    backlogs: Option<Backlogs>,
    /// Of all proxies, on the leader.
    activities: BTreeMap<ProxyId, ProxyActivity>,
    clients: Clients,
    pages: PageCounts,
    /// The events that each index of keys lacks, and the bytes of all on disk and in memory.
    unindexed: Vec<(Name, u64)>,
    key_index_bytes: (u64, u64),
    now: Timestamp,
}

impl State {
    pub async fn of(services: &Services) -> State {
        let delivery = &services.node.sessions.delivery;
        let subscriber_errors = delivery.subscriber_filter_errors(None).await;
        let admin = &services.admin_context;
        let leads = admin.leadership().tenure.is_some();
        let copy = admin.read_state(StateCopy::of);
        let mut backlogs = leads.then(Backlogs::new);
        for page in behind(&copy.machines()).chunks(PROXIES_PER_SLICE) {
            let Some(all) = &mut backlogs else { break };
            match delivery.backlogs(page).await {
                Some(counted) => all.extend(counted),
                None => backlogs = None,
            }
            tokio::task::yield_now().await;
        }
        let proxies: Vec<_> = copy.machines().replicated().all_proxies().map(Proxy::id).collect();
        let mut activities = BTreeMap::new();
        for page in proxies.chunks(PROXIES_PER_SLICE) {
            activities.extend(delivery.activities(page).await.unwrap_or_default());
            tokio::task::yield_now().await;
        }
        let subscribers = delivery.stats(Vec::new()).await.subscribers;
        State {
            activities,
            pages: admin.replica().page_counts(),
            unindexed: Vec::from_iter(
                admin
                    .replica()
                    .keys()
                    .progress()
                    .into_iter()
                    .map(|index| (index.channel, index.behind)),
            ),
            key_index_bytes: admin.replica().keys().bytes(),
            now: admin.replica().now(),
            clients: Clients {
                subscribers,
                suppliers: services.node.sessions.suppliers.by_channel(),
            },
            copy,
            backlogs,
            hosts: admin.hosts().unwrap_or_default(),
            stalls: admin.schedule_stalls().await.unwrap_or_default(),
            quotas: if leads { admin.quotas(&Principal::Root).await } else { QuotaList::default() },
            archives: if leads { admin.archives() } else { Vec::new() },
            bridges: if leads { Some(admin.bridge_reports().await) } else { None },
            clusters: if leads { admin.clusters().await.clusters } else { Vec::new() },
            subscriber_errors,
            webhooks: admin.webhook_handle().clone(),
        }
    }

    pub fn metrics(&self, limit: u32, sample: &mut Sample) {
        let machines = self.copy.machines();
        capacity::state_metrics(&machines, sample);
        hosts::metrics(&self.hosts, sample);
        schedules::metrics(&self.stalls, sample);
        quotas::metrics(&self.quotas, sample);
        tokens::metrics(machines.replicated(), sample);
        archive_metrics(&self.archives, sample);
        self.bridges.iter().for_each(|(list, details)| bridges::metrics(list, details, sample));
        bridges::member_metrics(&self.clusters, sample);
        filters::subscriber_metrics(machines.replicated(), &self.subscriber_errors, sample);
        let proxies = Selection::new(machines.replicated(), self.backlogs.as_ref(), limit, sample);
        proxies.webhook_metrics(&self.webhooks, sample);
        channel_metrics(&machines, &proxies, self.now, sample);
        page_metrics(&self.pages, sample);
        key_index_metrics(&self.unindexed, self.key_index_bytes, sample);
        proxies.activity_metrics(&self.activities, sample);
        for channel in machines.all_channels().filter(|channel| {
            !channel.is_system() && !channel.is_dead_letters() && !channel.is_attempts()
        }) {
            limits::metrics(machines.of(channel.id()), channel, &self.clients, sample);
        }
    }
}

/// The proxies of the channels that have pending events.
fn behind(machines: &MachinePair) -> Vec<ProxyId> {
    let channels = machines.all_channels().filter(|channel| channel.pending().events > 0);
    channels.flat_map(|channel| channel.proxies().map(|(_, id)| id)).collect()
}

fn channel_metrics(
    machines: &MachinePair,
    proxies: &Selection,
    now: Timestamp,
    sample: &mut Sample,
) {
    let lanes = machines.replicated().lanes().count() as f64;
    sample.gauge("lanes", "Lanes remembered.", lanes);
    // Best-effort channels exist only in the leader's memory, so followers omit them.
    let is_known =
        |channel: &&Channel| !channel.admission().best_effort || machines.transient.is_some();
    for channel in machines.all_channels().filter(is_known) {
        match channel.is_system() {
            true => system::channel_metrics(channel, sample),
            false => channel_counters(channel, now, sample),
        }
        proxies.channel_metrics(machines.of(channel.id()), channel, sample);
    }
}

fn archive_metrics(archives: &[ArchiveReport], sample: &mut Sample) {
    for archive in archives {
        let help = "Age of the newest moment that can be restored from an archive. Only the leader reports it.";
        let labels = [("archive", archive.url.as_str())];
        sample.gauge_of("archive_lag_seconds", help, &labels, archive.lag_ms as f64 / 1000.0);
        let help = "1 while an archiver fails to delete old moments. Only the leader reports it.";
        let fails = f64::from(u8::from(archive.pruning_failure.is_some()));
        sample.gauge_of("archive_pruning_failing", help, &labels, fails);
    }
}

fn key_index_metrics(unindexed: &[(Name, u64)], (disk, memory): (u64, u64), sample: &mut Sample) {
    sample.gauge("key_index_disk_bytes", "Size of this node's index of keys on disk.", disk as f64);
    sample.gauge(
        "key_index_memory_bytes",
        "Memory that this node's index of keys holds.",
        memory as f64,
    );
    for (channel, events) in unindexed {
        let help = "Events of a channel with `index_keys` that this node has yet to index.";
        sample.gauge_of(
            "key_index_lag_events",
            help,
            &[("channel", channel.as_str())],
            *events as f64,
        );
    }
}

fn page_metrics(counts: &PageCounts, sample: &mut Sample) {
    let help = "Pages of event records that this node, as leader, has brought back into memory.";
    sample.counter("pages_loaded", help, counts.loaded as f64);
    let help = "Attempts of this node, as leader, to read a page of event records that failed.";
    sample.counter("pages_unreadable", help, counts.unreadable as f64);
    let help = "Attempts of this node, as leader, to move event records to disk that were refused.";
    sample.counter("page_seals_refused", help, counts.seals_refused as f64);
}

fn channel_counters(channel: &Channel, now: Timestamp, sample: &mut Sample) {
    let labels = [("channel", channel.name().as_str())];
    let accepted = channel.accepted() as f64;
    sample.counter_of("accepted", "Events accepted.", &labels, accepted);
    let no_interest = channel.no_interest() as f64;
    let help = "Events accepted while no durable consumer existed.";
    sample.counter_of("no_interest", help, &labels, no_interest);
    if !channel.needs_proxy() {
        let help = "1 for a channel that may lack a durable consumer, such as one with `retention` or `keep_last`.";
        sample.gauge_of("needs_no_proxy", help, &labels, 1.0);
    }
    let help = "Proxies deleted because they had no client for too long";
    sample.counter_of("proxies_expired", help, &labels, channel.expired_proxies() as f64);
    let retained = channel.retained().bytes as f64;
    sample.gauge_of("retained_bytes", "Bytes of events retained.", &labels, retained);
    let help =
        "Retained events whose records are in memory. The records of the others are on disk.";
    sample.gauge_of("event_records", help, &labels, channel.records_in_memory() as f64);
    let oldest = channel.accepted_since(channel.history_start());
    let age = oldest.map_or(0, |accepted| now.millis_since(accepted)) as f64 / 1000.0;
    let help = "Age of the oldest event in the history.";
    sample.gauge_of("history_age_seconds", help, &labels, age);
    let pending = channel.pending().bytes as f64;
    let help = "Bytes of events that some durable consumer has not settled.";
    sample.gauge_of("pending_bytes", help, &labels, pending);
    let help = "The limit on pending bytes.";
    sample.gauge_of("max_queue_bytes", help, &labels, channel.admission().max_queue_bytes as f64);
    let help = "Pending bytes of replayed history, which do not count towards the limit.";
    sample.gauge_of("replay_allowance_bytes", help, &labels, channel.allowance().bytes as f64);
    let dedup = channel.dedup_usage();
    sample.gauge_of("dedup_ids", "Ids remembered to detect repeats.", &labels, dedup.keys as f64);
    let help = "Ids forgotten before the end of dedup_window, because dedup_ids was reached.";
    sample.counter_of("dedup_ids_forgotten_early", help, &labels, dedup.forgotten_early as f64);
    if channel.is_dead_letters() {
        let kept = channel.dead_letter_count() as f64;
        let help = "Dead letters that nobody has replayed or dropped.";
        sample.gauge_of("dead_letters", help, &labels, kept);
        let pushed_out = channel.dead_letter_counts().pushed_out as f64;
        let help = "Dead letters that later ones pushed out.";
        sample.counter_of("dead_letters_pushed_out", help, &labels, pushed_out);
    }
}
