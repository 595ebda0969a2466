//! Removes from an admin answer what its principal may not see.

use super::{Need, Principal};
use crate::types::{FilterErrors, Name, Right};
use crate::wire::admin::{AdminServiceRequest as Request, AdminServiceResponse as Response};

/// Stands for a text that can quote an event.
const HIDDEN: &str = "the details need the right `consume`";

/// What the answer to one request may show.
#[derive(Debug)]
pub struct Visibility<'a> {
    principal: &'a Principal,
    /// Whether the principal may read events of the request's channel.
    reads_events: bool,
}

impl<'a> Visibility<'a> {
    pub fn of(principal: &'a Principal, request: &Request) -> Visibility<'a> {
        let reads_events = match Need::of_request(request) {
            Need::View(channel) | Need::AnyOf(_, channel) => reads(principal, channel),
            _ => false,
        };
        Visibility { principal, reads_events }
    }

    /// Reduces the answer. Filter errors and the reasons of dead letters can quote values of events.
    pub fn reduce(&self, response: &mut Response) {
        let principal = self.principal;
        match response {
            Response::Channels(Ok(answer)) => {
                answer.value.channels.retain(|channel| principal.meets(Need::View(&channel.name)));
            }
            Response::BridgeFilters(Ok(answer)) => {
                let legs = answer.value.legs.iter_mut().filter(|leg| !reads(principal, &leg.local));
                legs.filter_map(|leg| leg.errors.as_mut()).for_each(hide);
            }
            _ if self.reads_events => {}
            Response::Filters(Ok(answer)) => {
                answer.value.proxies.iter_mut().for_each(|proxy| hide(&mut proxy.errors));
                hide(&mut answer.value.subscriber_errors);
            }
            Response::Purge(Ok(answer)) => hide(&mut answer.value.filter_errors),
            Response::DeadLetters(Ok(answer)) => {
                answer.value.letters.iter_mut().for_each(|letter| letter.reason = HIDDEN.into());
            }
            _ => {}
        }
    }
}

fn reads(principal: &Principal, channel: &Name) -> bool {
    principal.meets(Need::AnyOf(&[Right::Consume], channel))
}

fn hide(errors: &mut FilterErrors) {
    if let Some(error) = &mut errors.latest {
        error.message = format!("{} ({HIDDEN})", error.kind);
    }
}
