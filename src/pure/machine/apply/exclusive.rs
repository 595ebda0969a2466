//! The command that sets the holder of an exclusive proxy.

use std::sync::Arc;

use super::step::Answer;
use crate::machine::rejections::unknown_proxy;
use crate::machine::{Machine, Reply};
use crate::types::{Code, ConsumerIdentity, ProxyId, Rejection};

crate::machine::commands! { |machine, place|
    Hold { proxy, holder } => {
        run: machine.hold(*proxy, *holder),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    /// Sets the holder. A new holder gets a higher fencing token. With no holder the token stays,
    /// so events still in flight can be settled.
    fn hold(&mut self, id: ProxyId, holder: Option<ConsumerIdentity>) -> Answer {
        let applied = self.applied;
        let proxy = self.proxies.get_mut(&id).ok_or_else(unknown_proxy)?;
        if !proxy.service().exclusive {
            let message =
                format!("proxy '{}' is not exclusive: all its clients consume", proxy.name());
            return Err(Rejection::new(Code::NotAllowed, message));
        }
        let proxy = Arc::make_mut(proxy);
        proxy.holder = holder;
        if holder.is_some() {
            proxy.fence(applied);
        }
        self.touched.insert(proxy.channel());
        Ok(Reply::Held { fencing: proxy.fencing() })
    }
}
