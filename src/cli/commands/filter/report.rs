//! Filters and their errors in the output of any command.

use crate::server::reports::FilterFields;
use crate::support::output::{self, escape};
use crate::types::{FilterError, FilterErrors, Name, OnFilterError};
use crate::wire::admin::{ChannelFilters, ProxyReport};

/// The filter of each of these proxies, without that of its admin.
pub fn own_filters<'a>(filters: &'a ChannelFilters, of: &[ProxyReport]) -> Vec<Option<&'a str>> {
    of.iter().map(|proxy| filters.proxy(&proxy.name)?.filter.as_deref()).collect()
}

/// The fields for the proxy `name`.
pub fn proxy_fields(filters: &ChannelFilters, name: &Name) -> FilterFields {
    filters.proxy(name).map(FilterFields::of).unwrap_or_default()
}

/// A line for each filter that applies, with its line end.
pub fn filter_lines(fields: &FilterFields) -> String {
    let line = |(filter, whose): (&Option<String>, &str)| {
        filter.as_ref().map(|filter| format!("filter     {}{whose}\n", escape(filter)))
    };
    let filters = [(&fields.filter, ""), (&fields.admin_filter, " (of its admin)")];
    filters.into_iter().filter_map(line).collect()
}

/// The line about errors, with its line end; empty without filters and errors.
pub fn error_line(fields: &FilterFields) -> String {
    if fields.filter.is_none() && fields.admin_filter.is_none() && fields.filter_errors == 0 {
        return String::new();
    }
    let latest = fields.last_filter_error.as_ref();
    format!(
        "errors     {} (on_filter_error={}){}\n",
        output::count(fields.filter_errors),
        on_error_word(fields.on_filter_error),
        latest.map_or(String::new(), |error| format!("; the latest at {}", error_text(error)))
    )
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
