//! Expressions and events at and beyond the limits.

use super::*;
use crate::filter::limits::*;
use crate::types::limits::EVENT_BYTES_CEILING;

fn refusal(expression: &str) -> String {
    Filter::parse_unchecked(expression).unwrap_err().to_string()
}

#[test]
fn the_length_is_limited() {
    let of_length = |bytes: usize| format!("a = '{}'", "é".repeat(bytes / 2 - 3));
    filter(&of_length(FILTER_BYTES_MAX));
    assert!(refusal(&of_length(FILTER_BYTES_MAX + 2)).contains("the limit is 8192"));
}

#[test]
fn the_depth_is_limited_and_fits_a_small_stack() {
    let nestings = [
        ("(", ")"),
        ("NOT ", ""),
        ("-", ""),
        ("INT(", ")"),
        ("1 IN(", ")"),
        ("", "=1"),
        ("", " IN(1)"),
    ];
    let test = move || {
        for (before, after) in nestings {
            let nest = |depth| format!("{}a{}", before.repeat(depth), after.repeat(depth));
            let event = event(&[("a", types::Value::Bool(true))], "");
            assert!(["true", "1"].contains(&result(&nest(DEPTH_MAX), &event).as_str()));
            for depth in [DEPTH_MAX + 1, (FILTER_BYTES_MAX - 1) / (before.len() + after.len())] {
                assert!(refusal(&nest(depth)).contains("nested"), "{before}a{after}");
            }
        }
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn long_chains_and_lists_are_not_deep() {
    let event = event(&[("n", types::Value::Int(499))], "");
    let join = |item: fn(usize) -> String, by| (0..500).map(item).collect::<Vec<_>>().join(by);
    for expression in [
        join(|n| format!("n = {n}"), " OR "),
        join(|n| format!("n LIKE '{n}'"), "OR "),
        join(|_| "n AND 1".into(), " OR "),
        format!("n IN ({})", join(|n| n.to_string(), ", ")),
        format!("n IN ({})", join(|n| format!("'{n}'"), ", ")),
        format!("{} = 249500", join(|_| "n".into(), " + ")),
    ] {
        assert_eq!(result(&expression, &event), "true");
    }
}

#[test]
fn the_cost_is_limited_at_definition() {
    let scans = |count| vec!["a LIKE '%x%'"; count].join(" OR ");
    filter(&scans(TEXT_SCANS_MAX));
    assert!(refusal(&scans(TEXT_SCANS_MAX + 1)).contains("costs too much"));
    let wildcards = |count| format!("data LIKE '%{}%'", "_".repeat(count));
    assert_eq!(result(&wildcards(WILDCARD_RUN_MAX), &event(&[], "a".repeat(128))), "true");
    assert_eq!(result(&wildcards(WILDCARD_RUN_MAX), &event(&[], "a".repeat(127))), "false");
    assert!(refusal(&wildcards(WILDCARD_RUN_MAX + 1)).contains("128"));
}

#[test]
fn the_largest_body_is_searched_but_not_without_end() {
    let event = event(&[], "a".repeat(EVENT_BYTES_CEILING));
    let table = [
        format!("data LIKE '{}%b%' → false", "%a".repeat(2000)),
        format!("data LIKE '%{}b%' → false", "a".repeat(4000)),
        format!("LENGTH(CONCAT({})) → generic", ["data"; 1000].join(",")),
        format!("LENGTH(CONCAT_WS(data, {})) → generic", ["1"; 1000].join(",")),
        format!("{} → generic", ["data = data"; 500].join(" AND ")),
        "data.a → missingAttribute".into(),
        "data > 1 → cast".into(),
    ];
    check_results(&event, &table.join("\n"));
    let mismatch = filter("data = 'b'").explain(&Subject::new(&event, &origin(), 1)).unwrap();
    assert!(mismatch.to_string().len() < 200);
}

#[test]
fn deep_and_long_json_is_read() {
    let deep = format!(r#"{{"deep":{}1{},"a":2}}"#, "[".repeat(10_000), "]".repeat(10_000));
    let path = format!("EXISTS data.deep{}", "[0]".repeat(2000));
    check_results(&event(&[], deep), &format!("data.a = 2\n{path}"));
    check_results(&event(&[], "[".repeat(10_000)), "data[0] → missingAttribute");
    let long = event(&[], format!("[{}1]", "0,".repeat(20_000)));
    let again = ["data[-1]"; 600].join(" AND ");
    let searches = ["2 IN data"; TEXT_SCANS_MAX].join(" OR ");
    check_results(&long, &format!("1 IN data\n{searches} → generic"));
    check_results(&long, &format!("data[-1] = 1\n{again} → generic"));
}

#[test]
fn a_malformed_header_is_an_error() {
    let mut bytes = event(&[("a", text("b"))], "{}").as_bytes().to_vec();
    bytes[16] = 0x7f;
    let event = EventBytes::check(bytes.into(), 64).unwrap();
    check_results(&event, "a = 'b' → generic\nEXISTS a → generic\nEXISTS data");
}
