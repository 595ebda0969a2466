//! The command that changes the type subscriptions of admins and proxies.

use std::sync::Arc;

use super::qos::ResolvedTarget;
use super::step::Answer;
use crate::machine::rejections::unknown_proxy;
use crate::machine::{Machine, Target};
use crate::types::{Code, Rejection, Side, Subscription, TypePattern, limits};

crate::machine::commands! { |machine, place|
    Subscribe { target, add, remove } => {
        run: machine.subscribe(target, add, remove),
        since: 0, size: Small, page: None, protection: Ok(()),
        removes: Some(("subscribe", Removed::ByDefinition(target.clone()))), stores: [], best_effort: None,
    }
}

impl Machine {
    pub(super) fn subscribe(
        &mut self,
        target: &Target,
        add: &[TypePattern],
        remove: &[TypePattern],
    ) -> Answer {
        let ResolvedTarget { channel, side, .. } = self.find(target)?;
        let change = |types: &mut Subscription| {
            let mut changed = types.clone();
            changed.change(add, remove);
            check_types(&changed, side)?;
            *types = changed;
            Ok::<_, Rejection>(())
        };
        match target {
            Target::Channel(_) => {
                let message = "a channel takes events of every type";
                return Err(Rejection::new(Code::NotAllowed, message)
                    .hint("subscribe an admin of it, or a proxy"));
            }
            Target::Admin(_, Side::Supplier, _) | Target::Lane(_) => return Err(for_consumers()),
            Target::Admin(id, side, name) => change(&mut self.admin_mut(*id, *side, name)?.types)?,
            Target::Proxy(id) => {
                let proxy = self.proxies.get_mut(id).ok_or_else(unknown_proxy)?;
                change(&mut Arc::make_mut(proxy).types)?;
            }
        }
        Ok(self.target_changed(target, channel, side))
    }
}

fn for_consumers() -> Rejection {
    Rejection::new(Code::NotAllowed, "suppliers publish events of any type")
        .hint("subscribe a consumer admin, or a proxy of consumers")
}

/// Refuses a filter that is too long.
pub(super) fn check_filter_length(filter: Option<&str>) -> Result<(), Rejection> {
    let (has, max) = (filter.map_or(0, str::len), limits::FILTER_BYTES_MAX);
    if has <= max {
        return Ok(());
    }
    Err(Rejection::new(Code::BadRequest, format!("the filter has {has} bytes"))
        .hint(format!("shorten it to at most {max} bytes")))
}

/// Refuses a filter that is too long, more patterns than one may have, and any for suppliers.
pub(super) fn check_types(types: &Subscription, side: Side) -> Result<(), Rejection> {
    check_filter_length(types.filter())?;
    if side == Side::Supplier && types.has_patterns() {
        return Err(for_consumers());
    }
    let (has, max) = (types.len(), limits::PATTERNS_MAX);
    if has <= max {
        return Ok(());
    }
    let message = format!("a subscription with {has} patterns of types");
    Err(Rejection::new(Code::BadRequest, message)
        .hint(format!("use at most {max}: a `*` stands for any part of a name")))
}
