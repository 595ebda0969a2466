//! Keeps other consumers from taking the events of a webhook.

use super::queue::Queue;
use crate::dispatch::flow::consumers::Consumers;
use crate::dispatch::{Action, ConsumerKey, Departure, Dispatcher};
use crate::types::{Code, ProxyId, Rejection, advice};

impl Dispatcher {
    /// Tells that a consumer posts for the proxy's webhook. Call it before the first poll after its attach.
    pub fn mark_webhook(&mut self, proxy: ProxyId, consumer: ConsumerKey) {
        self.report(proxy, |queue| queue.of_webhook.insert(consumer));
    }
}

impl Queue {
    /// Closes the other consumers of a proxy whose webhook is not suspended. It runs before each delivery, so it
    /// also finds those that came before the webhook, or while that was suspended.
    pub fn close_rivals_of_webhook(&mut self, consumers: &mut Consumers, out: &mut Vec<Action>) {
        if !self.definition.has_webhook || self.definition.is_suspended {
            return;
        }
        let rivals = Vec::from_iter(self.attached().filter(|key| !self.of_webhook.contains(key)));
        for consumer in rivals {
            // What was pulled may still be settled by token.
            let pulls = consumers.pulls(consumer);
            consumers.remove(consumer);
            self.leave(consumer, if pulls { Departure::LeavesLeases } else { Departure::Returned });
            out.push(Action::Close { consumer, rejection: has_webhook() });
        }
    }
}

fn has_webhook() -> Rejection {
    let message = "the proxy has a webhook, which would not get the events that a consumer takes";
    Rejection::new(Code::NotAllowed, message).hint(concat!(
        "use another proxy; to only look, run ",
        advice!(events_pending),
        "; to take the webhook's place, first run ",
        advice!(webhook_clear)
    ))
}
