//! Checks a client's transaction, and makes its command: rights, names, events and supplier filters.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use xxhash_rust::xxh3::xxh3_64;

use super::authz::has_subject;
use super::expect::check_hash;
use super::protocol::{SessionParams, unknown_channel};
use super::supplier_filter::check_event;
use crate::core::access::{Need, Principal};
use crate::core::filter::{Filter, Origin};
use crate::core::machine::{
    Channel, EVENT_PREFIX_BYTES, Machine, Publish, SubjectKey, Transact, TransactionCommitted,
    TransactionId, TransactionRefused,
};
use crate::support::event_content::content_digest;
use crate::support::planted::{Bug, planted};
use crate::types::{
    ChannelId, ClusterId, Code, DedupKey, EventBytes, LaneId, Name, ProxyId, Rejection, Right, Side,
};
use crate::wire::{self, EventsBlock, WireError};

/// What is to be done about a transaction that is not refused.
pub(super) enum Admitted {
    Repeat(TransactionCommitted),
    /// Propose it, if its events pass the filters.
    New(Transact, SupplierFilters),
}

/// The events of a transaction, and the filters of their channels' default supplier admins.
#[derive(Default)]
pub(super) struct SupplierFilters {
    events: Vec<(ChannelId, EventBytes)>,
    filters: BTreeMap<ChannelId, (String, Origin)>,
}

impl SupplierFilters {
    pub fn is_empty(&self) -> bool {
        self.filters.is_empty()
    }

    /// Evaluates the filters, which can take long.
    pub fn check(self) -> Result<(), TransactionRefused> {
        let admin = Name::default_admin();
        for (channel, (expression, origin)) in &self.filters {
            let filter = Filter::parse_unchecked(expression).map_err(Rejection::from)?;
            for (i, (_, event)) in
                self.events.iter().enumerate().filter(|(_, entry)| entry.0 == *channel)
            {
                check_event(&filter, &admin, event, origin)
                    .map_err(|why| TransactionRefused::of_event(i, why))?;
            }
        }
        Ok(())
    }
}

/// The index of a transaction's first event with each id and subject that a channel takes only once.
#[derive(Default)]
struct FirstEvents {
    by_id: BTreeMap<(ChannelId, DedupKey), usize>,
    by_subject: BTreeMap<(ChannelId, SubjectKey), usize>,
}

impl FirstEvents {
    /// Refuses the event at `index` if it is the duplicate of an earlier one with other content.
    fn check(
        &mut self,
        channel: &Channel,
        event: &EventBytes,
        index: usize,
        contents: &[u64],
    ) -> Result<(), Rejection> {
        let compare = |first: usize, what: &str| {
            if contents[first] == contents[index] {
                return Ok(());
            }
            let message = format!(
                "the event has the same {what} as publish[{first}] but other content, and channel '{}' would leave it out as a duplicate",
                channel.name()
            );
            Err(Rejection::new(Code::BadRequest, message)
                .hint(format!("give each event its own {what}")))
        };
        if channel.admission().dedup_ms > 0
            && let Some(key) = event.dedup_key()
        {
            compare(*self.by_id.entry((channel.id(), key)).or_insert(index), "id")?;
        }
        if channel.deduplicates_subjects()
            && let Some(key) = SubjectKey::read(event.as_bytes())
        {
            compare(*self.by_subject.entry((channel.id(), key)).or_insert(index), "subject")?;
        }
        Ok(())
    }
}

/// Checks what needs no state, and returns the events.
pub(super) fn validate(
    message: &wire::Transact,
    params: SessionParams,
) -> Result<Vec<EventBytes>, TransactionRefused> {
    wire::Transact::check_counts(
        message.acks.len().max(message.proxy_names.len()),
        message.channels.len(),
    )?;
    if message.channels.is_empty() && message.events.is_empty() {
        return Ok(Vec::new());
    }
    let block = EventsBlock::check(
        message.events.clone(),
        message.channels.len() as u32,
        params.event_bytes_max,
    );
    let block = block.map_err(|error| match error {
        WireError::Event { position, .. } => TransactionRefused::of_event(position, error.into()),
        _ => Rejection::from(error).into(),
    })?;
    let events: Vec<EventBytes> = block.events().collect();
    if let Some(i) = events.iter().position(|event| event.is_routed()) {
        let refusal = Rejection::new(Code::BadRequest, "the event has the route of a bridge")
            .hint("publish a copy without its route");
        return Err(TransactionRefused::of_event(i, refusal));
    }
    Ok(events)
}

/// Checks a valid transaction against the state.
pub(super) fn admit(
    machine: &Machine,
    principal: &Principal,
    wire::TransactIf { transact: message, versions, .. }: &wire::TransactIf,
    events: Vec<EventBytes>,
    home: ClusterId,
) -> Result<Admitted, TransactionRefused> {
    if matches!(principal, Principal::Cluster(_) | Principal::Node) {
        let message =
            format!("{principal} lacks the right to `publish` or `consume` in a transaction");
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint("use the token of a user")
            .into());
    }
    let acked: Vec<_> = message.acks.iter().map(|(proxy, seq, _)| (proxy, seq)).collect();
    let contents: Vec<u64> = events.iter().map(content_digest).collect();
    let items = (acked, &message.channels, &contents);
    // Stored answers have digests without versions.
    let encoded = if versions.is_empty() {
        postcard::to_stdvec(&items)
    } else {
        postcard::to_stdvec(&(items, versions))
    };
    let digest = xxh3_64(&encoded.unwrap_or_default());
    let id = TransactionId { user: principal.name(), number: message.id, digest };
    // First, because a channel, proxy or filter may have changed since the commit.
    if let Some(answer) = machine.repeat_of(&id)
        && (versions.is_empty() || !planted(Bug::RepeatConflicts))
    {
        return answer.map(Admitted::Repeat);
    }
    for (i, (proxy, ..)) in message.acks.iter().enumerate() {
        check_proxy(machine, principal, *proxy, message)
            .map_err(|why| TransactionRefused::of_ack(i, why))?;
    }
    let mut filters = SupplierFilters::default();
    let mut publishes = Vec::with_capacity(events.len());
    let mut block = message.events.clone();
    let mut firsts = FirstEvents::default();
    for (i, (name, event)) in message.channels.iter().zip(events).enumerate() {
        let channel = principal
            .decide(Need::Data(Right::Append, name))
            .and_then(|()| machine.channel_by_name(name).ok_or_else(|| unknown_channel(name)))
            .map_err(|why| TransactionRefused::of_event(i, why))?;
        if !principal.meets(Need::Data(Right::Publish, name)) {
            machine
                .check_append(channel.id(), has_subject(&event))
                .map_err(|why| TransactionRefused::of_event(i, why))?;
        }
        if channel.indexes_keys() {
            check_hash(&event).map_err(|why| TransactionRefused::of_event(i, why))?;
        }
        firsts
            .check(channel, &event, i, &contents)
            .map_err(|why| TransactionRefused::of_event(i, why))?;
        if let Entry::Vacant(entry) = filters.filters.entry(channel.id())
            && let Some(admin) = channel.admins().get(Side::Supplier, &Name::default_admin())
            && let Some(expression) = admin.types.filter()
        {
            entry.insert((expression.to_string(), Origin::new(home, name, channel.id())));
        }
        publishes.push(Publish {
            channel: channel.id(),
            lane: LaneId::default(),
            epoch: 0,
            first_sequence: 0,
            count: 1,
            events: block.split_to(EVENT_PREFIX_BYTES + event.len()),
        });
        filters.events.push((channel.id(), event));
    }
    Ok(Admitted::New(Transact { id, acks: message.acks.clone(), publishes }, filters))
}

/// Checks that the principal may consume from a proxy, and that it has the name that the client expects.
/// A proxy of a channel that the principal may not know of looks like one that does not exist.
fn check_proxy(
    machine: &Machine,
    principal: &Principal,
    id: ProxyId,
    message: &wire::Transact,
) -> Result<(), Rejection> {
    let unknown = |message: String| {
        Rejection::new(Code::UnknownProxy, message)
            .hint("send the token of a delivery; a restore or the removal of its proxy ends it")
    };
    let proxy = machine.proxy(id).or_else(|| machine.moved_proxy(id));
    let found = proxy.and_then(|proxy| Some((machine.channel(proxy.channel())?.name(), proxy)));
    let Some((channel, proxy)) = found.filter(|(channel, _)| principal.meets(Need::View(channel)))
    else {
        let refusal = principal.decide(Need::Proxy(id)).err().map(|why| why.message);
        return Err(unknown(refusal.unwrap_or_else(|| "the token's proxy does not exist".into())));
    };
    principal.decide(Need::of_proxy(channel, proxy.name(), Some(proxy.admin())))?;
    let mut expected = message.proxy_names.iter().filter(|named| named.0 == id);
    match expected.find(|(_, named_channel, name)| named_channel != channel || name != proxy.name())
    {
        Some((_, of, name)) => {
            Err(unknown(format!("the token is not one of proxy '{name}' of channel '{of}'")))
        }
        None => Ok(()),
    }
}
