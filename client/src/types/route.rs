//! The way of an event from cluster to cluster.
//!
//! Written into the event by the bridge that carries it over; on each hop anew. Layout, little
//! endian:
//!
//! ```text
//! 0   u8       clusters passed, 1 to 8; 128 more if times are said, 64 more if its first place is
//! 1   n × u64  their ids: where it was published first, who sends it now last
//! ..  u64      the proxy that the bridge consumes it from
//! ..  u64      its sequence in that proxy's channel
//! ..  u64      that proxy's floor
//! ..  u64      when it was accepted there, if times are said
//! ..  3 × u64  proxy, sequence and time in the first cluster, if they are
//! ```

use bytes::BufMut;

use super::{ClusterId, ProxyId, Seq, Timestamp, limits};

/// Where an event that came over a bridge has been.
///
/// `(sender, proxy, seq)` names it on this hop: the receiving channel takes it once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// Clusters it passed: its origin first, the sender of this hop last. 1 to
    /// [`limits::HOPS_MAX`].
    pub path: Vec<ClusterId>,
    /// The sender's proxy that the bridge consumes it from.
    pub proxy: ProxyId,
    /// Its sequence in that proxy's channel, 1 to 2^64 - 2.
    pub seq: Seq,
    /// Below it that proxy has settled everything: whatever comes from there is a repeat.
    pub floor: Seq,
    /// When the sender accepted it, by its own clock. 0 if it does not say, as before protocol version 11.
    pub accepted: Timestamp,
    /// Of an event that has passed more than one cluster: its place in the first, if that is known. By it
    /// one that comes over two ways is taken once.
    pub first: Option<HopPosition>,
}

/// Where an event was in a cluster that it has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HopPosition {
    /// The proxy that a bridge consumed it from.
    pub proxy: ProxyId,
    /// Its sequence in that proxy's channel.
    pub seq: Seq,
    /// When it was accepted there.
    pub accepted: Timestamp,
}

/// In the first byte: it is said when the event was accepted.
const DATED: u8 = 0x80;
/// Besides, its place in the first cluster is said.
const PLACED: u8 = 0x40;
/// What a sequence can be.
const SEQS: std::ops::Range<Seq> = 1..Seq::MAX;

impl Route {
    /// Where it was published first.
    pub fn origin(&self) -> ClusterId {
        self.path.first().copied().unwrap_or(ClusterId(0))
    }

    /// Who sent it here.
    pub fn sender(&self) -> ClusterId {
        self.path.last().copied().unwrap_or(ClusterId(0))
    }

    /// Where it was published first, and its place there, as far as it is known.
    pub fn first_place(&self) -> Option<(ClusterId, HopPosition)> {
        let Route { proxy, seq, accepted, .. } = *self;
        let place = match self.path.len() {
            1 => Some(HopPosition { proxy, seq, accepted }).filter(|_| accepted > Timestamp(0)),
            _ => self.first,
        };
        place.map(|place| (self.origin(), place))
    }

    /// Whether it has been in a cluster.
    pub fn passed(&self, cluster: ClusterId) -> bool {
        self.path.contains(&cluster)
    }

    /// Bytes of a route that begins with this byte; `None` if there is no such route.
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

    /// Reads a whole one.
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
    /// A route without the parts that protocol version 11 added. For tests.
    #[doc(hidden)]
    pub fn plain(path: &[u64], proxy: u64, seq: Seq) -> Route {
        let path = path.iter().copied().map(ClusterId).collect();
        let (proxy, accepted) = (ProxyId(proxy), Timestamp(0));
        Route { path, proxy, seq, floor: 1, accepted, first: None }
    }
}
