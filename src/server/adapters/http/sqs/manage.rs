//! The actions that create, find, change, purge and delete queues.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use super::address::Address;
use super::attributes::{self, Attributes, Changes, FIFO, RETENTION, VISIBILITY};
use super::batch::is_identifier;
use super::error::{Kind, in_range, invalid, missing, no_queue};
use super::queue::{Queue, label_key};
use super::tags::{self, Tags};
use super::{Answer, Call, Result, now_ms};
use crate::client::AdminError;
use crate::core::access::Need;
use crate::types::limits::CREDIT_EVENTS_MAX;
use crate::types::{Code, Name, Qos, QosKey, Right, Start, Subscription};
use crate::wire::admin::{LabelChanges, ProxySearch, ProxySpec, Target};

const CREATED: &str = "CreatedTimestamp";
const MODIFIED: &str = "LastModifiedTimestamp";
const ARN: &str = "QueueArn";
const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];
/// Kept like attributes: that CreateQueue has made the channel, and the time of the last purge.
const OWNS_CHANNEL: &str = "OwnsChannel";
const PURGED: &str = "LastPurgedTimestamp";

const PURGE_PAUSE_S: u64 = 60;
const DEDUPLICATION_MS: u64 = 5 * 60_000;
const DEDUPLICATION_IDS: u64 = 1_000_000;
const LISTED_MAX: u64 = 1000;

/// The parameters of all actions here. Each reads its own.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    queue_url: Option<String>,
    queue_name: Option<String>,
    attributes: Option<Attributes>,
    attribute_names: Option<Vec<String>>,
    #[serde(rename = "tags", alias = "Tags")]
    tags: Option<Tags>,
    queue_name_prefix: Option<String>,
    max_results: Option<i64>,
    next_token: Option<String>,
}

impl Call {
    /// The queue of a URL, for a caller that may change it.
    pub async fn to_manage(&self, url: Option<&str>) -> Result<Arc<Queue>> {
        let address = self.address(url)?;
        self.current(&address, manage(&address.channel)).await
    }
}

fn manage(channel: &Name) -> Need<'_> {
    Need::AnyOf(&[Right::Manage], channel)
}

/// The label that keeps the present time, in seconds, under this name.
fn stamp(address: &Address, name: &str) -> (String, Option<String>) {
    (label_key(address, name), Some((now_ms() / 1000).to_string()))
}

pub async fn create(call: Call, request: Request) -> Result<Answer> {
    let name = request.queue_name.ok_or_else(|| missing("QueueName"))?;
    let is_fifo = name.ends_with(".fifo");
    // The suffix counts towards the length.
    if !is_identifier(
        &name.strip_suffix(".fifo").map_or(name.clone(), |stem| format!("{stem}-fifo")),
    ) {
        let message =
            "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length";
        return Err(Kind::InvalidValue.says(message));
    }
    let channel = Name::new(&name).map_err(|why| invalid("QueueName", &name, &why.to_string()))?;
    let asked = attributes::check(request.attributes.unwrap_or_default(), is_fifo)?;
    let address = Address::of_channel(channel);
    // A caller without any right is told of the one that creating needs.
    if call.caller.require(Need::View(&address.channel)).await.is_err() {
        call.caller.require(manage(&address.channel)).await?;
    }
    match call.current(&address, Need::View(&address.channel)).await {
        Ok(queue) => {
            if let Some(name) = call.difference(&queue, &asked) {
                return Err(Kind::QueueExists.says(format!(
                    "A queue already exists with the same name and a different value for attribute {name}"
                )));
            }
        }
        Err(error) if error.kind != Kind::NoQueue => return Err(error),
        Err(_) if is_fifo && !asked.contains_key(FIFO) => {
            return Err(invalid(
                "QueueName",
                name,
                "A name that ends in .fifo needs FifoQueue=true.",
            ));
        }
        Err(_) => make(&call, &address, is_fifo, asked, request.tags.unwrap_or_default()).await?,
    }
    Answer::of(&json!({"QueueUrl": call.url(&address)}))
}

/// Creates a queue in several commits, each of which may be repeated. The proxy comes last, because the
/// queue takes messages from then on.
async fn make(
    call: &Call,
    address: &Address,
    is_fifo: bool,
    mut asked: Attributes,
    tags: Tags,
) -> Result<()> {
    let (admin, name) = (call.caller.admin(), &address.channel);
    call.caller.require(manage(name)).await?;
    for name in [RETENTION, VISIBILITY] {
        asked.entry(name.into()).or_insert(attributes::default_of(name).into());
    }
    let tags = tags::added(address, Tags::new(), tags)?;
    let Changes { mut proxy, mut channel, mut labels } =
        call.changes(address, is_fifo, asked).await?;
    // Refused now, so that no half of a queue is left.
    if let Some(target) =
        proxy.get(&QosKey::DEAD_LETTER_CHANNEL.to_string()).filter(|value| *value != "inherit")
    {
        call.caller.require(Need::Consume(name, &address.proxy)).await?;
        call.caller.require(Need::Data(Right::Publish, &Name::made(target.clone()))).await?;
    }
    labels.extend(tags.into_iter().chain([stamp(address, CREATED), stamp(address, MODIFIED)]));
    // As at AWS, a message comes again when its visibility ends, and without a redrive policy for ever.
    proxy.insert(QosKey::REDELIVERY_DELAY_MAX.to_string(), 0.to_string());
    proxy.entry(QosKey::MAX_DELIVERIES.to_string()).or_insert(0.to_string());
    proxy.insert(QosKey::MAX_IN_FLIGHT.to_string(), CREDIT_EVENTS_MAX.to_string());
    if is_fifo {
        proxy.insert(QosKey::ORDER_BY_KEY.to_string(), true.to_string());
        channel.insert(QosKey::DEDUP_WINDOW.to_string(), DEDUPLICATION_MS.to_string());
        channel.insert(QosKey::DEDUP_IDS.to_string(), DEDUPLICATION_IDS.to_string());
    } else {
        proxy.insert(QosKey::FAIR_BY_KEY.to_string(), true.to_string());
    }
    let no_history = Qos::from_iter([(QosKey::HISTORY_EVENTS, Some(0))]);
    match admin.create_channel_with(name, &no_history).await {
        Ok(_) => drop(labels.insert(label_key(address, OWNS_CHANNEL), Some(true.to_string()))),
        Err(AdminError::Refused(why)) if why.code == Code::ChannelExists => {}
        Err(error) => return Err(error.into()),
    }
    change(call, address, Changes { channel, labels, ..Changes::default() }).await?;
    let (start, types) = (Start::UNSET, Subscription::default());
    let spec = ProxySpec { name: address.proxy.clone(), start, admin: None, qos: proxy, types };
    admin.create_proxy(name, &spec).await?;
    Ok(())
}

async fn change(call: &Call, address: &Address, changes: Changes) -> Result<()> {
    // SQS has no way to consent, and a shorter MessageRetentionPeriod is meant to delete.
    let admin = call.caller.admin().accepting_losses();
    let channel = Target::Channel { channel: address.channel.clone() };
    let changed = async {
        for (target, qos) in [(address.target(), changes.proxy), (channel, changes.channel)] {
            if !qos.is_empty() {
                admin.change_qos_as_text(&target, &qos).await?;
            }
        }
        admin.change_labels(&address.channel, &changes.labels).await
    };
    let result = changed.await;
    call.forget(address);
    Ok(result.map(drop)?)
}

/// Removes the proxy, and the channel if CreateQueue has made it and nobody else consumes from it.
pub async fn delete(call: Call, request: Request) -> Result<Answer> {
    let (queue, admin) = (call.to_manage(request.queue_url.as_deref()).await?, call.caller.admin());
    let address @ Address { channel, proxy } = &queue.address;
    let removes_channel = queue.is_alone && queue.stored(OWNS_CHANNEL).is_some();
    let removed = match removes_channel {
        true => admin.remove_channel(channel).await,
        false => admin.remove_proxy(channel, proxy).await,
    };
    call.forget(address);
    removed?;
    let own = queue.labels.keys().filter(|key| key.starts_with(&label_key(address, "")));
    let own: LabelChanges = own.map(|key| (key.clone(), None)).collect();
    if !removes_channel && !own.is_empty() {
        admin.change_labels(channel, &own).await?;
    }
    Answer::empty()
}

pub async fn purge(call: Call, request: Request) -> Result<Answer> {
    let (queue, admin) = (call.to_manage(request.queue_url.as_deref()).await?, call.caller.admin());
    let address @ Address { channel, proxy } = &queue.address;
    let purged_s = queue.stored(PURGED).and_then(|text| text.parse().ok());
    if purged_s.is_some_and(|then: u64| then.abs_diff(now_ms() / 1000) < PURGE_PAUSE_S) {
        return Err(Kind::PurgeInProgress.says(format!(
            "Only one PurgeQueue operation on {} is allowed every {PURGE_PAUSE_S} seconds.",
            address.name()
        )));
    }
    admin.purge(channel, proxy, None).await?;
    admin.change_labels(channel, &[stamp(address, PURGED)].into()).await?;
    Answer::empty()
}

/// A name may also be `CHANNEL/PROXY`.
pub async fn url(call: Call, request: Request) -> Result<Answer> {
    let name = request.queue_name.ok_or_else(|| missing("QueueName"))?;
    let address = Address::parse(&name, call.account()).ok_or_else(no_queue)?;
    call.current(&address, Need::View(&address.channel)).await?;
    Answer::of(&json!({"QueueUrl": call.url(&address)}))
}

/// Lists only the proxies `sqs`, because clients tell queues apart by the last segment of their URLs.
pub async fn list(call: Call, request: Request) -> Result<Answer> {
    let mut search = ProxySearch::default();
    search.name = Some(Address::default_proxy());
    search.channel_prefix = request.queue_name_prefix.clone().unwrap_or_default();
    let (urls, next) = page(&call, search, request).await?;
    listing(Some(urls).filter(|urls| !urls.is_empty()).map(|urls| ("QueueUrls", urls)), next)
}

pub async fn list_sources(call: Call, request: Request) -> Result<Answer> {
    let address = call.address(request.queue_url.as_deref())?;
    call.current(&address, Need::View(&address.channel)).await?;
    let mut search = ProxySearch::default();
    search.dead_letter_channel = Some(address.channel);
    let (urls, next) = page(&call, search, request).await?;
    listing(Some(("queueUrls", urls)), next)
}

/// The URLs of one page, and the token of the next. Only a request with `MaxResults` gets a token.
async fn page(
    call: &Call,
    mut search: ProxySearch,
    request: Request,
) -> Result<(Vec<String>, Option<String>)> {
    let limit = in_range("MaxResults", request.max_results, 1, LISTED_MAX)?;
    search.limit = limit.map(|limit| limit as usize);
    if let Some(token) = request.next_token.filter(|token| !token.is_empty()) {
        let after = token.split_once('/').and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
        search.after = Some(after.ok_or_else(|| invalid("NextToken", token, "No answer had it."))?);
    }
    let found = call.caller.admin().find_proxies(&search).await?.value;
    let last = found.proxies.last().filter(|_| found.has_more && limit.is_some());
    let next = last.map(|(channel, proxy)| format!("{channel}/{proxy}"));
    let urls =
        found.proxies.into_iter().map(|(channel, proxy)| call.url(&Address { channel, proxy }));
    Ok((urls.collect(), next))
}

fn listing(urls: Option<(&str, Vec<String>)>, next: Option<String>) -> Result<Answer> {
    let urls = urls.map(|(name, urls)| (name.to_string(), json!(urls)));
    let next = next.map(|token| ("NextToken".to_string(), json!(token)));
    Answer::of(&urls.into_iter().chain(next).collect::<serde_json::Map<_, _>>())
}

pub async fn get_attributes(call: Call, request: Request) -> Result<Answer> {
    let address = call.address(request.queue_url.as_deref())?;
    let queue = call.current(&address, Need::View(&address.channel)).await?;
    let names = request.attribute_names.unwrap_or_default();
    let is_known = |name: &str| {
        attributes::is_settable(name)
            || COUNTS.contains(&name)
            || ["All", ARN, CREATED, MODIFIED].contains(&name)
    };
    if let Some(name) = names.iter().find(|name| !is_known(name)) {
        return Err(attributes::unknown(name));
    }
    let is_wanted = |name: &str| names.iter().any(|asked| asked == name || asked == "All");
    let mut all = call.settings(&queue);
    all.insert(ARN.into(), call.arn(&address));
    all.extend(
        [CREATED, MODIFIED]
            .iter()
            .filter_map(|name| Some((name.to_string(), queue.stored(name)?.into()))),
    );
    if COUNTS.into_iter().any(is_wanted) {
        let list =
            call.caller.admin().backlogs(&address.channel, Some(address.proxy.clone())).await?;
        let backlog = list.value.backlogs.into_values().next().ok_or_else(no_queue)?;
        let counts =
            [backlog.ready, backlog.leased, backlog.delayed].map(|count| count.to_string());
        all.extend(COUNTS.map(String::from).into_iter().zip(counts));
    }
    all.retain(|name, _| is_wanted(name));
    if all.is_empty() { Answer::empty() } else { Answer::of(&json!({"Attributes": all})) }
}

pub async fn set_attributes(call: Call, request: Request) -> Result<Answer> {
    let queue = call.to_manage(request.queue_url.as_deref()).await?;
    let asked = request.attributes.ok_or_else(|| missing("Attributes"))?;
    let (address, is_fifo) = (&queue.address, queue.is_fifo());
    let mut changes = call.changes(address, is_fifo, attributes::check(asked, is_fifo)?).await?;
    changes.labels.extend([stamp(address, MODIFIED)]);
    change(&call, address, changes).await?;
    Answer::empty()
}
