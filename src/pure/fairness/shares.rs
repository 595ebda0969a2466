//! Weighted fair shares: deficit scheduling without a ring.
//!
//! A contender's rank is its total charge per unit of weight. The lowest rank is furthest behind
//! its share and goes first. So turns of any cost carry over exactly, and no contender has to be
//! skipped round after round to pay off a debt.
//!
//! Invariants:
//! - No rank is below `level`, which never falls.
//! - A new contender ranks as if it had taken a full turn at `level`. Leaving and rejoining is
//!   therefore never better than staying, and no credit builds up while away.
//! - If no turn costs more than `turn`, a contender of weight `w` ranks at most `turn / w` above
//!   `level`. Both bounds of [`Policy::Weighted`](super::Policy::Weighted) follow: between two
//!   turns of one contender, another starts its turns within a span of `turn / w`, and each turn
//!   advances it by its cost per unit of its own weight.

use super::policy::WEIGHT_MAX;

/// Steps of a rank for one unit of cost per unit of weight. What division loses is less than one
/// step in a turn, so it adds up to one unit of cost per unit of weight after 2^40 turns.
pub(super) const STEPS: i128 = 1 << 40;

/// The baseline from which shares are counted.
#[derive(Debug, Clone)]
pub(super) struct Shares {
    turn: u64,
    /// The lowest rank when a turn last ended.
    level: i128,
}

impl Shares {
    /// For turns that cost up to `turn`.
    pub fn new(turn: u64) -> Shares {
        Shares { turn, level: 0 }
    }

    /// The rank of one that joins.
    pub fn newcomer(&self, weight: u32) -> i128 {
        self.level.saturating_add(span(self.turn, weight))
    }

    /// The rank after a turn. One that took nothing is charged in full, else a contender that
    /// cannot move would keep the turn for ever.
    pub fn charged(&self, rank: i128, weight: u32, cost: u64) -> i128 {
        let cost = if cost == 0 { self.turn } else { cost };
        rank.saturating_add(span(cost, weight))
    }

    /// The rank after a change of weight; the contender's lead in units of cost stays the same.
    pub fn reweighed(&self, rank: i128, from: u32, to: u32) -> i128 {
        if from == to {
            return rank;
        }
        let ahead = rank.saturating_sub(self.level).saturating_mul(counted(from));
        self.level.saturating_add(ahead / counted(to))
    }

    /// Raises the level to `lowest`, the lowest rank at the end of a turn.
    pub fn advance(&mut self, lowest: i128) {
        self.level = self.level.max(lowest);
    }
}

/// What a cost moves the rank of a contender with this weight.
fn span(cost: u64, weight: u32) -> i128 {
    i128::from(cost) * STEPS / counted(weight)
}

fn counted(weight: u32) -> i128 {
    i128::from(weight.clamp(1, WEIGHT_MAX))
}
