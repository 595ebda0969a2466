//! [`Address`]: the proxy that a queue's name, URL or ARN stands for.
//!
//! | queue | path of its URL | end of its ARN |
//! |---|---|---|
//! | the proxy `sqs` of the channel NAME | `/ACCOUNT/NAME` | `:ACCOUNT:NAME` |
//! | any other proxy | `/CHANNEL/PROXY` | `:CHANNEL:PROXY` |

use percent_encoding::percent_decode_str;

use super::error::{Error, Kind, missing, no_queue};
use super::{Call, Result};
use crate::types::{Name, QueueName};
use crate::wire::admin::Target;

/// The name of the proxy that CreateQueue makes.
const PROXY: &str = "sqs";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub channel: Name,
    pub proxy: Name,
}

impl From<&QueueName> for Address {
    fn from(name: &QueueName) -> Address {
        Address { channel: name.channel.clone(), proxy: name.proxy.clone() }
    }
}

impl From<&Address> for QueueName {
    fn from(address: &Address) -> QueueName {
        QueueName::new(address.channel.clone(), address.proxy.clone())
    }
}

impl Address {
    pub fn default_proxy() -> Name {
        Name::made(PROXY.into())
    }

    /// The queue that CreateQueue makes in this channel.
    pub fn of_channel(channel: Name) -> Address {
        Address { channel, proxy: Address::default_proxy() }
    }

    /// Reads a URL, whatever its host, or the same without scheme and host, or a bare name.
    pub fn parse(url: &str, account: &str) -> Option<Address> {
        let path = match url.trim().split_once("://") {
            Some((_, rest)) => rest.split_once('/')?.1,
            None => url.trim(),
        };
        let path = percent_decode_str(path.split(['?', '#']).next()?).decode_utf8().ok()?;
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        match segments[..] {
            [name] => Address::of_parts(account, name, account),
            [first, second] => Address::of_parts(first, second, account),
            _ => None,
        }
    }

    pub fn of_arn(arn: &str, account: &str) -> Option<Address> {
        match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "sqs", _, first, second] => Address::of_parts(first, second, account),
            _ => None,
        }
    }

    fn of_parts(first: &str, second: &str, account: &str) -> Option<Address> {
        Some(match first == account {
            true => Address::of_channel(second.parse().ok()?),
            false => Address { channel: first.parse().ok()?, proxy: second.parse().ok()? },
        })
    }

    /// The queue's name: the last segment of its URL.
    pub fn name(&self) -> &Name {
        if self.proxy.as_str() == PROXY { &self.channel } else { &self.proxy }
    }

    /// The segment before the name.
    fn owner<'a>(&'a self, account: &'a str) -> &'a str {
        if self.proxy.as_str() == PROXY { account } else { self.channel.as_str() }
    }

    pub fn target(&self) -> Target {
        Target::Proxy { channel: self.channel.clone(), proxy: self.proxy.clone() }
    }
}

impl Call {
    /// The queue of the parameter `QueueUrl`.
    pub fn address(&self, url: Option<&str>) -> Result<Address> {
        Address::parse(url.ok_or_else(|| missing("QueueUrl"))?, self.account()).ok_or_else(no_queue)
    }

    /// Adds the likely cause to a failed lookup of an address that begins with another account.
    pub fn with_account_hint(&self, address: &Address, mut error: Error) -> Error {
        let owner = address.owner(self.account());
        let is_account = owner.len() == 12 && owner.bytes().all(|byte| byte.is_ascii_digit());
        if is_account
            && owner != self.account()
            && matches!(error.kind, Kind::NoQueue | Kind::AccessDenied)
        {
            error.message = format!(
                "{}. The account here is {}, not {owner}: use that, or change the node setting sqs_account.",
                error.message.trim_end_matches('.'),
                self.account(),
            );
        }
        error
    }

    pub fn url(&self, address: &Address) -> String {
        format!("{}/{}/{}", self.origin, address.owner(self.account()), address.name())
    }

    pub fn arn(&self, address: &Address) -> String {
        format!("arn:aws:sqs:{}:{}:{}", self.region, address.owner(self.account()), address.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_named_as_clients_write_it() {
        for (text, meant) in [
            ("https://sqs.eu-west-1.amazonaws.com/7/jobs.fifo", Some("jobs.fifo sqs")),
            ("http://node:7403//7/jobs/", Some("jobs sqs")),
            ("jobs", Some("jobs sqs")),
            ("http://node/orders/billing?x=1", Some("orders billing")),
            ("orders.dead/audit", Some("orders.dead audit")),
            ("http://node/%40system/alarms", Some("@system alarms")),
            ("arn:aws:sqs:eu-west-1:7:jobs", Some("jobs sqs")),
            ("arn:aws-cn:sqs::orders:billing", Some("orders billing")),
            ("arn:aws:sns:eu-west-1:7:jobs", None),
            ("http://jobs", None),
            ("http://node/a/b/c", None),
            ("two words", None),
            ("", None),
        ] {
            let found = Address::of_arn(text, "7").or_else(|| Address::parse(text, "7"));
            let found = found.map(|Address { channel, proxy }| format!("{channel} {proxy}"));
            assert_eq!(found.as_deref(), meant, "{text}");
        }
    }
}
