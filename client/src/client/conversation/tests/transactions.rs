//! What a transaction's caller is told when answers are lost or refusals come.

use tokio::sync::oneshot;

use super::*;
use crate::client::Transaction;
use crate::wire::{Transact, Transacted};

/// Gives each attempt its refusal, or with `None` loses its connection. Then lets the deadline pass.
/// Returns the error's code, and whether the outcome is unknown.
fn outcome(transaction: &Transaction, attempts: &[Option<Code>]) -> (Code, bool) {
    let deadline = Duration::from_secs(600);
    let mut now = Duration::ZERO;
    let mut conversation = Conversation::new(options(), 7, now);
    let (caller, mut answer) = oneshot::channel();
    let request = conversation.transact(Transact::default(), transaction, deadline, caller);
    for attempt in attempts {
        now += Duration::from_secs(10);
        conversation.connected("a:1", welcome(), now);
        let Some(ClientMessage::Transact(sent)) = conversation.transmit(now) else {
            panic!("it is not sent")
        };
        assert_eq!(sent.id, (7 << 64) + 1);
        if let Some(code) = attempt {
            let refused = Some(Rejection::new(*code, ""));
            conversation
                .message(Transacted { request, refused, ..Transacted::default() }.into(), now);
        }
        conversation.disconnected("lost".into(), now);
    }
    conversation.tick(deadline);
    let error = answer.try_recv().unwrap().unwrap_err();
    (error.rejection.code, error.is_unknown)
}

#[test]
fn a_transaction_is_reported_as_refused_only_if_no_attempt_can_have_committed() {
    use Code::{AlreadySettled, BadRequest, ChannelFull, NoLeader, TenureLost};
    let mut transaction = Transaction::new();
    assert_eq!(outcome(&transaction, &[]), (NoLeader, false));
    assert_eq!(outcome(&transaction, &[None]), (NoLeader, true));
    assert_eq!(outcome(&transaction, &[Some(NoLeader), Some(ChannelFull)]), (ChannelFull, false));
    assert_eq!(outcome(&transaction, &[Some(TenureLost), Some(ChannelFull)]), (ChannelFull, true));
    assert_eq!(outcome(&transaction, &[None, Some(AlreadySettled)]), (AlreadySettled, false));
    transaction.wait_for_room();
    assert_eq!(outcome(&transaction, &[Some(ChannelFull); 3]), (ChannelFull, false));
    assert_eq!(outcome(&transaction, &[Some(ChannelFull), Some(BadRequest)]), (BadRequest, false));
}
