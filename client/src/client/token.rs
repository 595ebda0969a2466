//! A delivery's name in print, so that another process can settle it.

use std::fmt;
use std::str::FromStr;

use crate::types::{Lease, ProxyId, Seq, Tenure};

/// Names a delivery of a durable proxy: `PROXY-SEQ-TENURE-DELIVERY`, as in `17-4211-93-1`; of an
/// exclusive one with its fencing token behind that. To be copied, not to be made.
///
/// A restored or recovered cluster has new proxy ids, so it refuses earlier tokens (`unknown_proxy`).
///
/// Clients of before protocol version 10 made tokens without tenure and delivery: `17-4211`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryToken {
    pub proxy: ProxyId,
    pub seq: Seq,
    /// The delivery, told from others of the event; `None`: whichever is the latest.
    pub lease: Option<Lease>,
    /// 0: the proxy is not exclusive.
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

/// A text that is not a token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a token, as 17-4211-93-1 is")]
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
