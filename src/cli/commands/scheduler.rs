//! `scheduler`: shows a channel's scheduling policies and the wait times of its proxies and lanes.

use serde::Serialize;

use super::proxies::lane_name;
use crate::args::{Common, Scheduler};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{Name, QosKey, Side};
use crate::wire::admin::{ChannelReport, LaneReport, Turns};

/// Runs a `scheduler` command.
pub async fn run(common: &Common, command: &Scheduler) -> Result<Exit, Failure> {
    let Scheduler::Show { channel } = command;
    let report = connect::admin(common)?.channel(channel).await?.value;
    let text = render(&report);
    output::result(common.output, &shown(&report), |_| text);
    Ok(Exit::Ok)
}

/// The output of `scheduler show`. The top-level fields describe the consumer side.
#[derive(Serialize)]
struct SchedulerReport {
    channel: Name,
    policy: String,
    /// Under the `priority` policy, milliseconds of waiting that raise a priority by 1; 0 is off.
    aging_ms: i64,
    /// The policy's bound on waiting.
    bound: &'static str,
    proxies: Vec<Contender>,
    /// The supplier side.
    suppliers: SupplierReport,
}

/// The scheduling of lanes, which compete for space in the log.
#[derive(Serialize)]
struct SupplierReport {
    policy: String,
    aging_ms: i64,
    bound: &'static str,
    lanes: Vec<Contender>,
}

#[derive(Serialize)]
struct Contender {
    /// The name, or the id of an unnamed lane. `default` stands for all clients of the default
    /// proxy, such as plain subscribers.
    name: String,
    weight: i64,
    priority: i64,
    /// Turns during the current leader's tenure.
    turns: u64,
    waiting_ms: u64,
    longest_wait_ms: u64,
    /// The poll interval of a pull supplier's lane. A full batch is followed by a poll at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    poll_interval_ms: Option<i64>,
}

fn shown(report: &ChannelReport) -> SchedulerReport {
    let of_channel = |key: QosKey| key.resolve(&[&report.qos]);
    let policy = of_channel(QosKey::SCHEDULING_POLICY);
    let contender = |proxy: &crate::wire::admin::ProxyReport| {
        let admin = report.admin(Side::Consumer, &proxy.admin);
        let admin = admin.map(|admin| admin.qos.clone()).unwrap_or_default();
        let value = |key: QosKey| key.resolve(&[&proxy.qos, &admin]);
        Contender {
            name: proxy.name.to_string(),
            weight: value(QosKey::SCHEDULING_WEIGHT),
            priority: value(QosKey::SCHEDULING_PRIORITY),
            turns: proxy.turns,
            waiting_ms: proxy.waiting_ms,
            longest_wait_ms: proxy.longest_wait_ms,
            poll_interval_ms: None,
        }
    };
    let Turns { turns, waiting_ms, longest_wait_ms } = report.subscriber_turns;
    let subscribers = Contender {
        name: Name::default_admin().to_string(),
        weight: QosKey::SCHEDULING_WEIGHT.definition().default,
        priority: QosKey::SCHEDULING_PRIORITY.definition().default,
        turns,
        waiting_ms,
        longest_wait_ms,
        poll_interval_ms: None,
    };
    SchedulerReport {
        channel: report.name.clone(),
        policy: QosKey::SCHEDULING_POLICY.definition().domain.show(policy),
        aging_ms: of_channel(QosKey::SCHEDULING_AGING),
        bound: match policy {
            1 => "for a proxy of weight w, v/w + 1 turns of each other proxy of weight v",
            2 => {
                "(highest priority - its own) * aging, then a turn of each other proxy; unbounded if aging is 0"
            }
            3 => {
                "until a second after its next event expires, or two seconds if none expires, then a turn of each other proxy"
            }
            _ => "a turn of each other proxy",
        },
        proxies: report.proxies.iter().map(contender).chain([subscribers]).collect(),
        suppliers: supplier_report(report),
    }
}

fn supplier_report(report: &ChannelReport) -> SupplierReport {
    let of_channel = |key: QosKey| key.resolve(&[&report.qos]);
    let policy = of_channel(QosKey::SUPPLIER_SCHEDULING_POLICY);
    let of_admin = |name: &Name| {
        let admin = report.admin(Side::Supplier, name);
        admin.map(|admin| admin.qos.clone()).unwrap_or_default()
    };
    let own = |lane: &LaneReport| {
        let admin = of_admin(&lane.admin);
        let value = |key: QosKey| key.resolve(&[&lane.qos, &admin]);
        Contender {
            name: lane_name(lane),
            weight: value(QosKey::SCHEDULING_WEIGHT),
            priority: value(QosKey::SCHEDULING_PRIORITY),
            turns: lane.turns,
            waiting_ms: lane.waiting_ms,
            longest_wait_ms: lane.longest_wait_ms,
            poll_interval_ms: lane
                .pulled
                .then(|| QosKey::POLL_INTERVAL.resolve(&[&lane.qos, &admin, &report.qos])),
        }
    };
    let all = &report.suppliers;
    let admin = of_admin(&Name::default_admin());
    let shared = Contender {
        name: Name::default_admin().to_string(),
        weight: QosKey::SCHEDULING_WEIGHT.resolve(&[&admin]),
        priority: QosKey::SCHEDULING_PRIORITY.resolve(&[&admin]),
        turns: all.turns,
        waiting_ms: all.waiting_ms,
        longest_wait_ms: all.longest_wait_ms,
        poll_interval_ms: None,
    };
    SupplierReport {
        policy: QosKey::SUPPLIER_SCHEDULING_POLICY.definition().domain.show(policy),
        aging_ms: of_channel(QosKey::SUPPLIER_SCHEDULING_AGING),
        bound: match policy {
            _ if report.best_effort => "none: best-effort events are not written to the log",
            1 => "for a lane of weight w, v/w + 1 turns of each other lane of weight v",
            2 => {
                "(highest priority - its own) * aging, then a turn of each other lane; unbounded if aging is 0"
            }
            3 => {
                "until a second after its next event expires, or two seconds if none expires, then a turn of each other lane"
            }
            _ => "a turn of each other lane",
        },
        lanes: all.lanes.iter().map(own).chain([shared]).collect(),
    }
}

fn render(report: &ChannelReport) -> String {
    let shown = shown(report);
    let lanes = &shown.suppliers;
    format!(
        "channel {}{}\n\nscheduling of proxies {}, aging {} ms\nlongest wait of a proxy: {}\n\n{}\n\n\
         scheduling of suppliers {}, aging {} ms\nlongest wait of a lane: {}\n\n{}",
        shown.channel,
        output::best_effort_note(report.best_effort),
        shown.policy,
        shown.aging_ms,
        shown.bound,
        table("proxy", &shown.proxies),
        lanes.policy,
        lanes.aging_ms,
        lanes.bound,
        table("lane", &lanes.lanes),
    )
}

fn table(what: &str, contenders: &[Contender]) -> String {
    let mut head = vec![what, "weight", "priority", "turns", "current wait", "longest wait"];
    let polled = contenders.iter().any(|one| one.poll_interval_ms.is_some());
    head.extend(polled.then_some("polled"));
    let mut table = output::table(&head);
    for one in contenders {
        let period = one.poll_interval_ms.map_or("-".into(), |ms| format!("every {ms} ms"));
        let mut row = vec![
            one.name.clone(),
            one.weight.to_string(),
            one.priority.to_string(),
            one.turns.to_string(),
            format!("{} ms", one.waiting_ms),
            format!("{} ms", one.longest_wait_ms),
        ];
        row.extend(polled.then_some(period));
        table.add_row(row);
    }
    table.to_string()
}
