//! The route of an event from cluster to cluster.
//!
//! A bridge rewrites the route in the event on each hop. Layout, little endian:
//!
//! ```text
//! 0   u8       number of clusters, 1 to 8; plus 128 if dated, plus 64 if the origin follows
//! 1   n × u64  cluster ids: the origin first, the sender of this hop last
//! ..  u64      the proxy that the bridge consumes it from
//! ..  u64      its sequence in that proxy's channel
//! ..  u64      that proxy's floor
//! ..  u64      if dated: when the sender accepted it
//! ..  3 × u64  if flagged: proxy, sequence and acceptance time at the origin
//! ```

use bytes::BufMut;

use super::{ClusterId, ProxyId, Seq, Timestamp, limits};

/// The path of an event that came over a bridge.
///
/// `(sender, proxy, seq)` identifies the event on this hop, so the receiving channel accepts it
/// only once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The clusters passed through, from the origin to the sender of this hop: 1 to
    /// [`limits::HOPS_MAX`].
    pub path: Vec<ClusterId>,
    /// The sender's proxy that the bridge consumed the event from.
    pub proxy: ProxyId,
    /// The event's sequence in that proxy's channel, from 1 to 2^64 - 2.
    pub seq: Seq,
    /// That proxy has settled every sequence below this one, so any such event is a duplicate.
    pub floor: Seq,
    /// When the sender accepted the event, by the sender's clock. 0 in a route that does not
    /// say so, such as one that an early release has stored.
    pub accepted: Timestamp,
    /// The event's position in its origin cluster, if it has made several hops and the position is
    /// known. It identifies an event that arrives over two paths.
    pub first: Option<HopPosition>,
}

/// The position of an event in a cluster that it has passed through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HopPosition {
    /// The proxy that a bridge consumed the event from.
    pub proxy: ProxyId,
    /// The event's sequence in that proxy's channel.
    pub seq: Seq,
    /// When that cluster accepted the event.
    pub accepted: Timestamp,
}

/// Flag in the first byte: the acceptance time is present.
const DATED: u8 = 0x80;
/// Flag in the first byte: the position at the origin is present too.
const PLACED: u8 = 0x40;
/// The valid sequences.
const SEQS: std::ops::Range<Seq> = 1..Seq::MAX;

impl Route {
    /// The cluster where the event was first published.
    pub fn origin(&self) -> ClusterId {
        self.path.first().copied().unwrap_or(ClusterId(0))
    }

    /// The cluster that sent the event on this hop.
    pub fn sender(&self) -> ClusterId {
        self.path.last().copied().unwrap_or(ClusterId(0))
    }

    /// The origin cluster and the event's position there, if known.
    pub fn first_place(&self) -> Option<(ClusterId, HopPosition)> {
        let Route { proxy, seq, accepted, .. } = *self;
        let place = match self.path.len() {
            1 => Some(HopPosition { proxy, seq, accepted }).filter(|_| accepted > Timestamp(0)),
            _ => self.first,
        };
        place.map(|place| (self.origin(), place))
    }

    /// Whether the event has passed through `cluster`.
    pub fn passed(&self, cluster: ClusterId) -> bool {
        self.path.contains(&cluster)
    }

    /// The encoded length of a route with this first byte, or `None` if the byte is invalid.
    pub(super) fn len_of(first: u8) -> Option<usize> {
        let others = match first & (DATED | PLACED) {
            0 => 3,
            DATED => 4,
            PLACED => return None,
            _ => 7,
        };
        let hops = usize::from(first & !(DATED | PLACED));
        (1..=limits::HOPS_MAX).contains(&hops).then_some(1 + 8 * (hops + others))
    }

    /// Parses and validates an encoded route.
    pub(super) fn parse(bytes: &[u8]) -> Option<Route> {
        let first = *bytes.first()?;
        let length = Route::len_of(first)?;
        let (words, _) = bytes.get(1..length)?.as_chunks::<8>();
        let (path, rest) = words.split_at_checked(usize::from(first & !(DATED | PLACED)))?;
        let path: Vec<_> = path.iter().map(|word| ClusterId(u64::from_le_bytes(*word))).collect();
        let mut rest = rest.iter().map(|word| u64::from_le_bytes(*word));
        let (proxy, seq, floor) = (ProxyId(rest.next()?), rest.next()?, rest.next()?);
        let accepted = Timestamp(rest.next().unwrap_or(0));
        let place = |rest: &mut dyn Iterator<Item = u64>| {
            let place = HopPosition {
                proxy: ProxyId(rest.next()?),
                seq: rest.next()?,
                accepted: Timestamp(rest.next()?),
            };
            Some(place).filter(|place| SEQS.contains(&place.seq) && place.accepted > Timestamp(0))
        };
        let first_place = if first & PLACED == 0 { None } else { Some(place(&mut rest)?) };
        let sound = SEQS.contains(&seq)
            && floor < Seq::MAX
            && (accepted > Timestamp(0)) == (first & DATED != 0)
            && (first_place.is_none() || path.len() > 1);
        sound.then_some(Route { path, proxy, seq, floor, accepted, first: first_place })
    }

    pub(super) fn put(&self, out: &mut impl BufMut) {
        let path = &self.path[..self.path.len().min(limits::HOPS_MAX)];
        let accepted = Some(self.accepted.0).filter(|accepted| *accepted > 0);
        let first = self.first.filter(|_| accepted.is_some() && path.len() > 1);
        let flags =
            if accepted.is_some() { DATED } else { 0 } | if first.is_some() { PLACED } else { 0 };
        out.put_u8(path.len() as u8 | flags);
        path.iter().for_each(|cluster| out.put_u64_le(cluster.0));
        let place = first.map(|first| [first.proxy.0, first.seq, first.accepted.0]);
        let words = [self.proxy.0, self.seq, self.floor].into_iter().chain(accepted);
        words.chain(place.into_iter().flatten()).for_each(|word| out.put_u64_le(word));
    }
}

impl Route {
    /// A route without a time of acceptance or a first position. For tests.
    #[doc(hidden)]
    pub fn plain(path: &[u64], proxy: u64, seq: Seq) -> Route {
        let path = path.iter().copied().map(ClusterId).collect();
        let (proxy, accepted) = (ProxyId(proxy), Timestamp(0));
        Route { path, proxy, seq, floor: 1, accepted, first: None }
    }
}
