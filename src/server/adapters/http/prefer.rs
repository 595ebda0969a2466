//! The header `Prefer` (RFC 7240). A node refuses an unknown field of a request but ignores an
//! unknown preference, so a client can send one to any node during an upgrade.

use axum::http::HeaderMap;

/// The value of the first preference of this name, which is empty if it has none.
pub fn preference<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lists = headers.get_all("prefer").iter().filter_map(|value| value.to_str().ok());
    let items = lists.flat_map(|list| list.split(',')).filter_map(|item| item.split(';').next());
    items
        .map(|item| item.split_once('=').unwrap_or((item, "")))
        .find(|(given, _)| given.trim().eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim().trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preference_is_found_among_others() {
        for (header, value) in [
            ("keep-alive=2", Some("2")),
            ("wait=1, Keep-Alive = \"3\"; x=y, keep-alive=4", Some("3")),
            ("keep-alive", Some("")),
            ("keep-alives=2", None),
        ] {
            let headers =
                HeaderMap::from_iter([("prefer".parse().unwrap(), header.parse().unwrap())]);
            assert_eq!(preference(&headers, "keep-alive"), value, "{header}");
        }
    }
}
