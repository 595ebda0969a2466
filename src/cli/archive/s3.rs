//! The settings of a bucket, from the usual `AWS_` variables.

use std::collections::BTreeMap;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

use crate::support::exit::Failure;
use crate::types::parse;

const KEYS: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// Checks the variables, and contacts nothing. Without keys, `object_store` would ask the cloud's metadata
/// address for some, which only `uses_cloud_credentials` allows.
pub fn builder(
    bucket: &str,
    variables: &mut dyn Iterator<Item = (String, String)>,
    uses_cloud_credentials: bool,
) -> Result<AmazonS3Builder, Failure> {
    // A file that was saved on Windows leaves a carriage return, and Compose sets unused variables to nothing.
    let trimmed = variables.map(|(name, value)| (name, value.trim().to_string()));
    let variables: BTreeMap<_, _> =
        trimmed.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()).collect();
    let missing = KEYS.iter().find(|name| !variables.contains_key(**name));
    if let Some(name) = missing.filter(|_| !uses_cloud_credentials) {
        return Err(Failure::usage(format!("a bucket needs keys, and {name} is not set")).hint(
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give --cloud-credentials to use the \
             role of this machine or pod",
        ));
    }
    check_endpoint(&variables)?;
    // `Store::ask` repeats what has failed.
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let mut builder = AmazonS3Builder::new().with_retry(retry);
    for (name, value) in variables {
        let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() else { continue };
        if !value.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            let message = format!("{name} has a character that no request can carry");
            return Err(Failure::usage(message).hint("copy its value again"));
        }
        builder = builder.with_config(key, value);
    }
    // Not every store can delete many objects in one request.
    Ok(builder.with_bucket_name(bucket).with_disable_bulk_delete(true))
}

/// Whether the store is on this machine, by the text of its address.
pub fn is_on_loopback() -> bool {
    let set = |name: &&str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let is_local = |endpoint: String| {
        let uri = endpoint.trim().parse::<hyper::Uri>().unwrap_or_default();
        uri.host().is_some_and(|host| parse::is_loopback(&format!("{host}:1")))
    };
    ENDPOINTS.iter().find_map(set).is_some_and(is_local)
}

fn check_endpoint(variables: &BTreeMap<String, String>) -> Result<(), Failure> {
    let found = ENDPOINTS.iter().find_map(|name| Some((name, variables.get(*name)?)));
    let Some((name, endpoint)) = found else { return Ok(()) };
    let uri = endpoint.parse::<hyper::Uri>().ok().filter(|_| !endpoint.contains(['@', '?']));
    let allows_http =
        variables.get("AWS_ALLOW_HTTP").is_some_and(|value| parse::flag(value) == Ok(true));
    match uri.as_ref().and_then(|uri| uri.scheme_str()) {
        Some("https") => Ok(()),
        Some("http") if allows_http => Ok(()),
        Some("http") => Err(Failure::usage(format!(
            "{name} is not encrypted, so others on the way can read and change its requests"
        ))
        .hint("use https://, or set AWS_ALLOW_HTTP=true if that network is trusted")),
        _ => Err(Failure::usage(format!("{name} is not the address of a server"))
            .hint("write it as https://HOST or https://HOST:PORT, without keys")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(variables: &str) -> Option<String> {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let mut pairs = pairs.map(|(name, value)| (format!("AWS_{name}"), value.to_string()));
        builder("bucket", &mut pairs, false).err().map(|failure| failure.message)
    }

    #[test]
    fn missing_keys_and_wrong_endpoints_are_named_without_their_values() {
        const KEYS: &str = "ACCESS_KEY_ID=id SECRET_ACCESS_KEY=hidden\r";
        for (variables, expected) in [
            (String::new(), Some("AWS_ACCESS_KEY_ID is not set")),
            (
                "ACCESS_KEY_ID=id SECRET_ACCESS_KEY=".into(),
                Some("AWS_SECRET_ACCESS_KEY is not set"),
            ),
            (
                format!("{KEYS} SESSION_TOKEN=hidden\u{a0}x"),
                Some("AWS_SESSION_TOKEN has a character"),
            ),
            (format!("{KEYS} ENDPOINT_URL=http://h"), Some("AWS_ENDPOINT_URL is not encrypted")),
            (format!("{KEYS} ENDPOINT_URL=h:9000"), Some("is not the address")),
            (format!("{KEYS} ENDPOINT_URL=https://id:hidden@h"), Some("is not the address")),
            (format!("{KEYS} ENDPOINT_URL=http://h ALLOW_HTTP=TRUE"), None),
            (format!("{KEYS} ENDPOINT_URL="), None),
        ] {
            let refusal = refusal(&variables);
            assert_eq!(refusal.is_some(), expected.is_some(), "{variables}: {refusal:?}");
            let message = refusal.unwrap_or_default();
            assert!(
                message.contains(expected.unwrap_or("")) && !message.contains("hidden"),
                "{message}"
            );
        }
    }
}
