//! Filters and their errors in the output of any command.

use serde::Serialize;

use crate::cli::support::connect::Admin;
use crate::cli::support::exit::Failure;
use crate::cli::support::output::{self, escape};
use crate::client::AdminError;
use crate::types::{Code, FilterError, FilterErrors, Name, OnFilterError};
use crate::wire::admin::{Answer, BridgeFilters, ChannelFilters, ProxyReport};

/// The filters of a channel.
pub async fn lookup(admin: &Admin, channel: &Name) -> Result<ChannelFilters, Failure> {
    let filters = if_supported(admin.filters(channel).await)?;
    Ok(filters.unwrap_or_else(|| ChannelFilters::new(channel.clone())))
}

/// The filters of all bridges.
pub async fn lookup_bridges(admin: &Admin) -> Result<BridgeFilters, Failure> {
    Ok(if_supported(admin.bridge_filters().await)?.unwrap_or_default())
}

/// `None` if the cluster's protocol version does not have the request.
pub fn if_supported<T>(answer: Result<Answer<T>, AdminError>) -> Result<Option<T>, AdminError> {
    match answer {
        Err(AdminError::Refused(rejection)) if rejection.code == Code::VersionMismatch => Ok(None),
        answer => Ok(Some(answer?.value)),
    }
}

/// The filter of each of these proxies, without that of its admin.
pub fn own_filters<'a>(filters: &'a ChannelFilters, of: &[ProxyReport]) -> Vec<Option<&'a str>> {
    of.iter().map(|proxy| filters.proxy(&proxy.name)?.filter.as_deref()).collect()
}

/// The JSON fields about filters that are added to the report of a proxy.
#[derive(Default, Serialize)]
pub struct FilterFields {
    filter: Option<String>,
    admin_filter: Option<String>,
    on_filter_error: OnFilterError,
    /// The number of events whose evaluation failed.
    filter_errors: u64,
    last_filter_error: Option<FilterError>,
}

impl FilterFields {
    /// The fields for the proxy `name`.
    pub fn of(filters: &ChannelFilters, name: &Name) -> FilterFields {
        let Some(proxy) = filters.proxy(name).cloned() else { return FilterFields::default() };
        FilterFields {
            filter: proxy.filter,
            admin_filter: proxy.admin_filter,
            on_filter_error: proxy.on_filter_error,
            filter_errors: proxy.errors.count,
            last_filter_error: proxy.errors.latest,
        }
    }

    /// A line for each filter that applies, with its line end.
    pub fn filter_lines(&self) -> String {
        let line = |(filter, whose): (&Option<String>, &str)| {
            filter.as_ref().map(|filter| format!("filter     {}{whose}\n", escape(filter)))
        };
        let filters = [(&self.filter, ""), (&self.admin_filter, " (of its admin)")];
        filters.into_iter().filter_map(line).collect()
    }

    /// The line about errors, with its line end; empty without filters and errors.
    pub fn error_line(&self) -> String {
        if self.filter.is_none() && self.admin_filter.is_none() && self.filter_errors == 0 {
            return String::new();
        }
        let latest = self.last_filter_error.as_ref();
        format!(
            "errors     {} (on_filter_error={}){}\n",
            output::count(self.filter_errors),
            on_error_word(self.on_filter_error),
            latest.map_or(String::new(), |error| format!("; the latest at {}", error_text(error)))
        )
    }
}

/// The value of the QoS property `on_filter_error`.
pub fn on_error_word(action: OnFilterError) -> &'static str {
    match action {
        OnFilterError::Skip => "skip",
        OnFilterError::Deliver => "deliver",
        OnFilterError::DeadLetter => "dead_letter",
    }
}

/// As in `event 7: …`, escaped.
pub fn error_text(error: &FilterError) -> String {
    format!("event {}: {}", error.seq, escape(&error.message))
}

/// As in `3 events; the latest at event 7: …`, escaped.
pub fn errors_text(errors: &FilterErrors) -> String {
    match (errors.count, &errors.latest) {
        (1, Some(only)) => error_text(only),
        (count, Some(latest)) => {
            format!("{}; the latest at {}", output::events(count), error_text(latest))
        }
        (count, None) => output::events(count),
    }
}
