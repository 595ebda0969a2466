//! [`DeliveryToken`], with which another process can settle a delivery.

use std::fmt;
use std::str::FromStr;

use crate::types::{Lease, ProxyId, Seq, Tenure};

/// Identifies a delivery of a durable proxy, so that any client can settle it with
/// [`Client::settle_token`](super::Client::settle_token). Get one from
/// [`Settler::token`](super::Settler::token) and treat it as opaque.
///
/// The text form is `PROXY-SEQ-TENURE-DELIVERY`, as in `17-4211-93-1`, followed by the fencing
/// token if the proxy is exclusive. A token without tenure and delivery, as in `17-4211`,
/// means the event's latest delivery.
///
/// A restored or recovered cluster has new proxy ids, so it refuses earlier tokens with
/// `unknown_proxy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryToken {
    /// The proxy that made the delivery.
    pub proxy: ProxyId,
    /// The event's sequence in the channel.
    pub seq: Seq,
    /// Which delivery of the event is meant. `None` means the latest.
    pub lease: Option<Lease>,
    /// The fencing token of an exclusive proxy, otherwise 0.
    pub fencing: u64,
}

impl fmt::Display for DeliveryToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DeliveryToken { proxy, seq, lease, fencing } = self;
        let mut text = format!("{proxy}-{seq}");
        if let Some(Lease { tenure, delivery }) = lease {
            text.push_str(&format!("-{tenure}-{delivery}"));
        }
        if *fencing > 0 {
            text.push_str(&format!("-{fencing}"));
        }
        f.pad(&text)
    }
}

/// The error for text that is not a valid [`DeliveryToken`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a token: a delivery token looks like 17-4211-93-1")]
pub struct TokenError(String);

impl FromStr for DeliveryToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<DeliveryToken, TokenError> {
        parse(text).ok_or_else(|| TokenError(text.to_string()))
    }
}

fn parse(text: &str) -> Option<DeliveryToken> {
    let number = |part: &str| {
        let plain = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        part.parse::<u64>().ok().filter(|_| plain)
    };
    let numbers = text.split('-').map(number).collect::<Option<Vec<u64>>>()?;
    let (lease, fencing) = match *numbers.get(2..)? {
        [] => (None, 0),
        [fencing] => (None, fencing),
        [tenure, delivery] => (Some((tenure, delivery)), 0),
        [tenure, delivery, fencing] => (Some((tenure, delivery)), fencing),
        _ => return None,
    };
    let lease = match lease {
        Some((tenure, delivery)) => {
            Some(Lease { tenure: Tenure(tenure), delivery: delivery.try_into().ok()? })
        }
        None => None,
    };
    Some(DeliveryToken { proxy: ProxyId(numbers[0]), seq: numbers[1], lease, fencing })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_survive_print() {
        let lease = Some(Lease { tenure: Tenure(93), delivery: 1 });
        for (lease, fencing, text) in [
            (lease, 0, "17-4211-93-1"),
            (lease, 12, "17-4211-93-1-12"),
            (None, 0, "17-4211"),
            (None, 12, "17-4211-12"),
        ] {
            let token = DeliveryToken { proxy: ProxyId(17), seq: 4211, lease, fencing };
            assert_eq!((token.to_string().as_str(), text.parse()), (text, Ok(token)));
        }
        for bad in [
            "",
            "17",
            "17-",
            "17-42-",
            "17-42-11-",
            "-42-11-1",
            "17-42-11-9-1-1",
            "+17-1-1-1",
            "a-b-c-d",
            "1-1-1-4294967296",
            "1-99999999999999999999-1-1",
        ] {
            assert_eq!(bad.parse::<DeliveryToken>(), Err(TokenError(bad.into())), "{bad}");
        }
    }
}
