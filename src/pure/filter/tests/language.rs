//! What expressions mean, beyond the test kit.

use super::*;
use crate::types::Value::{Bool, Float, Int};

#[test]
fn plain_expressions_follow_the_specification() {
    check_results(
        &event(&[("2fa", Bool(true)), ("header", Int(1))], ""),
        r#"
        TRUE OR TRUE AND FALSE → false
        FALSE AND TRUE OR TRUE
        TRUE XOR TRUE XOR TRUE
        10 - 2 - 3 → 5
        4 -1 → 3
        +5 → 5
        -7 / 2 → -3
        -7 % 2 → -1
        1 + 1 IN (1) → 2
        10 AND 'TRUE'
        2 = TRUE
        2fa AND HEADER = 1
        '1.5' > 1 → cast
        'a' < 'b' → cast
        1 IN (2, 'x', 1) → cast
        1 IN (1, 'x')
        INT('2147483648') → cast
        INT('1.5') → cast
        INT('+007') → 7
        'it''s' = 'it\'s'
        LENGTH('C:\') → 3
        LENGTH('añ😀') → 3
        UPPER('straße') → 'STRASSE'
        TRIM('  ') → ''
        LEFT('añ😀', 2) → 'añ'
        RIGHT('añ😀', 2) → 'ñ😀'
        RIGHT('abc', 0) → ''
        SUBSTRING('añ😀', 3) → '😀'
        SUBSTRING('añ😀', -3, 2) → 'añ'
        SUBSTRING('abc', 4) → functionEvaluation
        SUBSTRING('abc', 1, -1) → functionEvaluation
        SUBSTRING('abc', -99999999999999999999) → functionEvaluation
        CONCAT_WS(1, TRUE, '', 2) → 'true112'
        '😀' LIKE '_'
        "#,
    );
}

#[test]
fn numbers_compare_and_compute_by_value() {
    check_results(
        &event(&[], ""),
        "
        0.1 + 0.2 = 0.3
        2 = 2.0 AND 2.0 IN (1, 2) AND .5 = 0.50 AND 1.5e3 = 1500
        9007199254740993 > 9007199254740992.0
        2147483647 + 1 → 2147483648
        -2147483648 / -1 → 2147483648
        9223372036854775807 * 10 → 92233720368547758070
        999999999999999999999999999999999999 + 1 → math
        9223372036854775807 * 9223372036854775807 * 4 → math
        1.0e9000 * 1.0e9000 → math
        1.0e9000 + 1 > 1.0e8999
        1.0e-9000 > 0 AND -1.0e9000 < -1
        7.0 / 2 → 3.5
        1 / 3.0 → 0.333333333333333333333333333333333333
        1 / 3.0 * (1 / 3.0) < 0.1112
        1.0 / 0.0 → math
        -7.5 % 2 → -1.5
        19.99 * 3 → 59.97
        ABS(-0.05) → 0.05
        INT(-2.9) → -2
        INT(1.0e40) → cast
        STRING(2.50) → '2.50'
        BOOL(0.0) → false
        ",
    );
}

#[test]
fn fields_work_as_the_command_line_stores_them() {
    let fields = [
        ("total", Float(99.5)),
        ("price", text("120.50")),
        ("tenth", Float(0.1)),
        ("version", Float(2.0)),
        ("zip", text("01067")),
        ("big", Int(9_007_199_254_740_993)),
        ("Region", text("eu")),
        ("customer_id", Int(5)),
        ("Any Name", Bool(true)),
        ("größe", Int(3)),
        ("type", text("mine")),
        ("nan", Float(f64::NAN)),
    ];
    let variable = entries(&[("key", text("k1")), ("trace-id", Int(9))]);
    let header = Header { fields: entries(&fields), variable, ..Header::default() };
    check_results(
        &Event { header, priority: -4, ..Event::of_body("hello") }.encode().unwrap(),
        r#"
        total > 99 AND total = 99.5 AND total = '99.5' AND total IN (1, 99.50)
        price > 100 AND price > 99.5 AND price = 120.5
        tenth * 3 = 0.3
        version = 2 AND version = '2.0'
        zip = '01067' AND zip = 1067
        big = 9007199254740993 AND big != 9007199254740992
        region = 'eu' AND Region = 'eu' AND fields.Region = 'eu'
        fields['region'] → missingAttribute
        customer_id = 5 AND größe = 3 AND fields["Any Name"]
        type = 'event' AND fields['type'] = 'mine'
        nan > 0 → cast
        key = 'k1' AND header['key'] = partitionkey AND header['trace-id'] = 9
        EXISTS header['none'] OR EXISTS (none) → false
        event.priority → -4
        event.size → 5
        id → '7'
        source → '/clusters/00000000000000ab/channels/orders/3'
        "#,
    );
}

#[test]
fn paths_reach_into_json() {
    let body = r#" {"items": [{"sku": "a"}, [], {"sku": "b"}], "unit price": 1.50, "in": true,
        "twice": 1, "twice": 2, "none": null, "caf\u00e9": "\ud83d\ude00\n\ud800", "q\"": {},
        "id": 18446744073709551617, "e": 1E+2, "far": 1e999999999999, "tags": ["new", "vip"],
        "long": 1.00000000000000000000000000000000000000000000000001 } "#;
    let table = r#"
        data.items[0].sku → 'a'
        DATA['items'][-1]["sku"] → 'b'
        data.items[3] → missingAttribute
        data.items[-4] → missingAttribute
        data.items[99999999999999999999999] → missingAttribute
        data.items[-99999999999999999999999] → missingAttribute
        data.items.sku → missingAttribute
        data[0] → missingAttribute
        data.Items → missingAttribute
        data['unit price'] → 1.50
        data.in
        data.twice → 2
        data.none → missingAttribute
        EXISTS data.none OR EXISTS data.x.y → false
        EXISTS data AND EXISTS data.items[1] AND EXISTS data['q"']
        data.café LIKE '😀_�'
        data.id > 18446744073709551616 AND data.id = '18446744073709551617'
        data.e = 100
        data.far > 1.0e9000
        data.far + 1 → math
        data.long > 1 AND data.long < 1.00000000000000000000000000000000001
        LENGTH(data.items) → 3
        data.tags LIKE '%"vip"%' AND data LIKE '{%}'
        data.tags > 1 → cast
    "#;
    check_results(&event(&[], body), table);
    check_results(&event(&[], format!("\u{feff}{body}")), table);
}

#[test]
fn bare_data_is_the_body() {
    let cases: [(&[u8], _, _); 7] = [
        (b"disk full", "'disk full'", "true"),
        (b"[1] done", "'[1] done'", "true"),
        (b" 42\n", "42", "true"),
        (b"\"hi\"", "'hi'", "true"),
        (b"null", "missingAttribute", "false"),
        (b"", "missingAttribute", "false"),
        (b"\xff", "cast", "true"),
    ];
    for (body, value, exists) in cases {
        let results = ["data", "EXISTS data", "data.a"].map(|e| result(e, &event(&[], body)));
        assert_eq!(results, [value, exists, "missingAttribute"]);
    }
}

#[test]
fn malformed_json_is_an_error_if_the_event_does_not_pass_without_it() {
    let table = r#"
        data.total > 5 → cast
        5 < data.total → cast
        1 IN data.list → cast
        EXISTS data.total AND data.total > 5 → cast
        data.total > 5 OR TRUE
        NOT EXISTS data.total
        FALSE AND data.total > 5 → false
        none = 1 → missingAttribute
        data → '{"total": 900,}'
    "#;
    check_results(&event(&[], r#"{"total": 900,}"#), table);
}

#[test]
fn a_body_is_meant_as_json_by_its_content_type_or_else_by_its_looks() {
    for (media, body, expected) in [
        (Some("application/json"), "total=900", "cast"),
        (Some("application/Problem+JSON; charset=utf-8"), r#"{"a": NaN}"#, "cast"),
        (Some("application/x-www-form-urlencoded"), r#"{"a": NaN}"#, "cast"),
        (None, "\u{feff} {'a': 1}", "cast"),
        (None, "[1, NaN]\n", "cast"),
        (Some("application/json"), "", "missingAttribute"),
        (Some("text/plain"), r#"{"a": NaN}"#, "missingAttribute"),
        (None, "[warning] disk full", "missingAttribute"),
        (None, "{\0\0\0", "missingAttribute"),
    ] {
        let variable = Vec::from_iter(media.map(|media| ("datacontenttype".into(), text(media))));
        let header = Header { variable, ..Header::default() };
        let event = Event { header, ..Event::of_body(body) }.encode().unwrap();
        assert_eq!(result("data.a = 1", &event), expected, "{media:?} {body}");
    }
}

#[test]
fn a_missing_value_is_unknown_as_in_sql() {
    let table = "
        none = 1 OR TRUE
        TRUE OR none = 1
        none = 1 OR FALSE → missingAttribute
        FALSE OR none = 1 → missingAttribute
        none = 1 AND FALSE → false
        none = 1 AND TRUE → missingAttribute
        none = 1 XOR TRUE → missingAttribute
        none = 1 AND TRUE OR TRUE
        NOT (none = 1) → missingAttribute
        NOT (none = 1 AND FALSE)
        LENGTH(none) + 1 > 0 OR TRUE
        1 IN (none, 1)
        1 NOT IN (none, 2) → missingAttribute
        none = 1 OR 1 / 0 = 1 → math
        1 / 0 = 1 OR TRUE → math
        TRUE AND none = 1 AND 1 / 0 = 1 → missingAttribute
        NOT (none = 1 AND 1 / 0 = 1) → math
    ";
    check_results(&event(&[], ""), table);
}

#[test]
fn values_serialize_as_json() {
    let json = |expression| {
        let value = filter(expression).evaluate(&Subject::new(&event(&[], ""), &origin(), 1)).value;
        serde_json::to_value(value).unwrap().to_string()
    };
    assert_eq!(["TRUE", "-3", "2.50", "'a'"].map(json), ["true", "-3", "2.5", "\"a\""]);
    assert_eq!(json("18446744073709551615"), "18446744073709551615");
    assert_eq!(json("18446744073709551616"), "\"18446744073709551616\"");
    assert_eq!(json("1.0e999"), "\"10.0e998\"");
}

#[test]
fn a_mismatch_names_the_deciding_part_and_its_values() {
    let event = event(&[("region", text("us")), ("n", Int(5))], r#"{"total": 12.5}"#);
    let table = "
        n = 5 AND (TRUE AND region IN ('eu')) AND x → `region IN ('eu')` is not true: region is 'us'
        n = 4 OR EXISTS x OR n > 7 → `n = 4 OR EXISTS x OR n > 7` is not true: n is 5, x is missing
        n = 5 AND data.total > 99.5 → `data.total > 99.5` is not true: data.total is 12.5
        region → `region` is not true: region is 'us'
        n = 4 OR region > 1 → `region > 1` failed: region is 'us', which is not a number
        total > 1 → `total > 1` failed: the event has no attribute 'total', but it has data.total
        region = eu → `region = eu` failed: the event has no attribute 'eu'; if you mean a text, put it in quotes: 'eu'
        n = 5 AND region IN (eu) → `region IN (eu)` failed: the event has no attribute 'eu'; if you mean a text, put it in quotes: 'eu'
        'eu' = zone → `'eu' = zone` failed: the event has no attribute 'zone'
        zone = 'eu' → `zone = 'eu'` failed: the event has no attribute 'zone'
        data.x = 1 → `data.x = 1` failed: the event has no data.x
        1 / (n - 5) = 1 → `1 / (n - 5) = 1` failed: 1 / (n - 5) divides by zero
    ";
    let origin = origin();
    let subject = Subject::new(&event, &origin, 1);
    for row in rows(table) {
        assert_eq!(filter(row[0]).explain(&subject).unwrap().to_string(), row[1]);
    }
    assert_eq!(filter("n = 5").explain(&subject), None);
}

#[test]
fn a_mismatch_shows_a_number_of_the_body_as_it_is_written() {
    let long = "1234567890".repeat(4);
    for (number, is_exact) in [("1e999999999", false), (long.as_str(), false), ("1.5E3", true)] {
        let (event, origin) = (event(&[], format!(r#"{{"n": {number}}}"#)), origin());
        let subject = Subject::new(&event, &origin, 1);
        let mismatch = filter("data.n < 0").explain(&subject).unwrap();
        assert_eq!(mismatch.to_string(), format!("`data.n < 0` is not true: data.n is {number}"));
        let json = serde_json::to_value(&mismatch.values[0].1).unwrap();
        assert_eq!(json.as_str(), (!is_exact).then_some(number));
        let failed = filter("NOT data.n").explain(&subject).unwrap().to_string();
        assert!(failed.contains(&format!("data.n is {number},")), "{failed}");
    }
}

#[test]
fn an_expression_with_the_same_tree_takes_the_existing_text() {
    let table = r#"
        region='eu' and data.total>99.5 → region = 'eu' AND data.total > 99.5 → same
        (lower(a) <> "x") → LOWER(a) != 'x' → same
        data['a'][0] not in (1,2) or b like 'c%' → data.a[0] NOT IN (1, 2) OR b LIKE 'c%' → same
        a = 'x y' → a = 'x  y' → other
        a = 'eu' → a = 'EU' → other
        a = 1 → a = '1' → other
        a / 2 = 1 → a / 2.0 = 1 → other
        a + 1 > 0 → a - 1 > 0 → other
        a < 1 → a <= 1 → other
        a AND b → a OR b → other
        a AND (b OR c) → a AND b OR c → other
        a IN (1) → a IN (1, 2) → other
        a IN (1) → a NOT IN (1) → other
        a LIKE 'b%' → a LIKE 'b_' → other
        data.a → data.A → other
        EXISTS a → a → other
        LOWER(a) = b → UPPER(a) = b → other
    "#;
    for row in rows(table) {
        let asked = Subscription::default().with_filter(Some(row[0]));
        let expected = if row[2] == "same" { row[1] } else { row[0] };
        assert_eq!(with_existing_text(asked, Some(row[1])).filter(), Some(expected));
    }
    assert_eq!(with_existing_text(Subscription::default(), Some("a")).filter(), None);
}

#[test]
fn a_list_of_the_body_is_searched_by_value() {
    let body = r#"{"tags": ["caf\u00e9", "a\/b", "7", 2.50, 1e2, true, null, ["x"], {"y": 1}],
        "none": [], "name": "café"}"#;
    let table = r#"
        'café' IN data.tags AND "a/b" in DATA['tags'] AND region IN data.tags
        'caf' IN data.tags → false
        'caf' NOT IN data.tags AND 'x' IN data.tags[7]
        2.5 IN data.tags AND 100 IN data.tags AND TRUE IN data.tags AND '7' IN data.tags
        7 IN data.tags OR '2.50' IN data.tags OR 1 IN data.tags OR FALSE IN data.tags → false
        'x' IN data.tags OR '["x"]' IN data.tags OR 'null' IN data.tags → false
        1 IN data.none → false
        'café' IN data.name → cast
        'a' NOT IN data.absent → missingAttribute
        absent IN data.tags → missingAttribute
    "#;
    check_results(&event(&[("region", text("café"))], body), table);
    check_results(&event(&[], "[1]"), "1 IN data");
    check_results(&event(&[], "text"), "1 IN data → missingAttribute");
}

#[test]
fn a_missing_name_is_found_in_a_large_body_and_among_kept_headers() {
    let body = format!(r#"{{"note": "{}", "total": 1}}"#, "x".repeat(100_000));
    let (event, origin) = (event(&[("xkind", text("a"))], body), origin());
    for (expression, said) in [("total > 0", "data.total"), ("header['X-Kind'] = 'a'", "xkind")] {
        let error = filter(expression).evaluate(&Subject::new(&event, &origin, 1)).error.unwrap();
        assert!(error.to_string().ends_with(&format!("but it has {said}")), "{error}");
    }
}
