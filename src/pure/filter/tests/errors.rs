//! What is refused at definition, and with which words.

use super::*;
use crate::types::Code;

/// The text under the carets.
fn marked(error: &ParseError) -> String {
    let pointer = error.pointer();
    let (line, carets) = pointer.split_once('\n').unwrap();
    line.chars().zip(carets.chars()).filter(|(_, caret)| *caret == '^').map(|(c, _)| c).collect()
}

/// Checks rows of an expression, the place of its error, and a part of the hint.
fn check_errors(table: &str, is_valid: bool) {
    for row in rows(table) {
        let error = row[0].parse::<Filter>().expect_err(row[0]);
        assert_eq!(marked(&error), row[1], "{}: {error}", row[0]);
        assert!(error.hint().contains(row[2]), "{}: {}", row[0], error.hint());
        assert_eq!(Filter::parse_unchecked(row[0]).is_ok(), is_valid, "{}", row[0]);
    }
}

#[test]
fn a_syntax_error_points_at_the_place_and_suggests_the_fix() {
    let table = r#"
        region == 'eu' → == → write =
        a = 1 && b = 2 → && → AND
        (a = 1 || b = 2) → || → OR
        !urgent → ! → NOT
        n => 5 → => → >=
        region = ‘eu’ → ‘ → straight
        region = 'eu’ → 'eu’ → straight
        region = 'eu → 'eu → end it with '
        region IS NOT NULL → IS → EXISTS
        n BETWEEN 1 AND 5 → BETWEEN → x >= 1 AND x <= 5
        n NOT BETWEEN 1 AND 5 → BETWEEN → x >= 1 AND x <= 5
        EXISTS "region" → "region" → without quotes: region
        `my field` = 1 → ` → fields['Any Name']
        WHERE a = 1 → a → leave out
        city = New York → York → 'New York'
        type = shop::order → :: → 'shop::order'
        region IN ['eu'] → [ → parentheses
        region IN () → ) → a text in quotes
        region IN ('eu' 'uk') → 'uk' → ','
        'vip' IN tags → tags → 'vip' IN data.tags
        data.tags CONTAINS 'vip' → CONTAINS → 'vip' IN data.tags
        a LIKE b → b → quotes
        customer.tier = 1 → customer.tier → data.customer.tier
        body.total = 1 → body.total → data.total
        event.type = 'a' → event.type → event.priority
        $.total > 1 → $ → data.customer.tier
        data.items.0 = 1 → 0 → data.items[0]
        data."unit price" = 1 → "unit price" → data['unit price']
        data.items[*] = 1 → * → 'vip' IN data.tags
        (a = 1 →  → close each
        a = 1) → ) → remove it
        a = 1 AND →  → write a name
        opt-in = TRUE → in → fields[
        data.total > 99,5 → , → write 99.5
        (n > 1,000) → , → thousands
        n = 1, 2 → , → AND or OR
        n = 1.0e99999 → 1.0e99999 → digits
    "#;
    check_errors(table, false);
}

#[test]
fn a_valid_expression_that_cannot_work_as_meant_is_refused() {
    let table = r#"
        "region" = 'eu' → "region" → without quotes: region
        "unit price" > 5 → "unit price" → fields['unit price']
        "data.tier" IN ('a') → "data.tier" → without quotes: data.tier
        "region = 'eu'" → "region = 'eu'" → remove the quotes
        LENGHT(a) > 1 → LENGHT → LENGTH(text)
        contains(a, 'b') → contains → LIKE
        frobnicate() → frobnicate → ABS, BOOL
        LEFT(a) = 'x' → LEFT → LEFT(text, count)
        meta-data = 5 → meta-data → fields['meta-data']
        order-id = 5 → order-id → fields['order-id']
        region = eu-west-1 → eu-west-1 → 'eu-west-1' for a text
        EXISTS order-id → order-id → fields['order-id']
        data.a.unit-price > 1 → data.a.unit-price → data.a['unit-price']
        NOT region = 'eu' → NOT region → NOT (region = 'eu')
        NOT region IN ('eu') → NOT region → NOT (region IN ('eu'))
        NOT 'a' IN data.tags → NOT 'a' → NOT ('a' IN data.tags)
        1 < n < 5 → 1 < n < 5 → AND
        n % 2 IN (0) → 2 IN (0) → parentheses
        region != NULL → NULL → EXISTS
        n > 1e3 → 1e3 → 1.0e3
        n > '99.5' → '99.5' → without quotes: 99.5
        time > '2027-01-01' → '2027-01-01' → LIKE
        region = 'uk' OR 'eu' → 'eu' → region IN ('uk', 'eu')
        n != 1 AND 2 → 2 → n NOT IN (1, 2)
        'uk' OR region = 'eu' → 'uk' → use IN
        n + 1 → n + 1 → compare
    "#;
    check_errors(table, true);
}

#[test]
fn expressions_that_resemble_mistakes_are_taken() {
    let table = r#"
        region = "eu" AND "eu" = region AND "eu" IN (a, b)
        ttl - hop > 0 AND hop-1 > 0 AND data.a-data.b > 0
        NOT (region = 'eu') AND NOT urgent = TRUE AND NOT EXISTS a
        id = n - 1 AND n = m-1 AND id = -1
        a AND b OR c
        a OR (b AND c)
        (n % 2) IN (0) AND n > '5'
        (a OR b) AND c
        partitionkey = 'a' AND fields['key'] = 'b' AND data.key = 'c'
        urgent
        urgent OR TRUE OR 'false'
        note LIKE '%*%' AND note IN ('*') AND CONCAT(a, '*') LIKE 'b'
    "#;
    for row in rows(table) {
        row[0].parse::<Filter>().expect(row[0]);
    }
}

#[test]
fn a_mistake_that_a_cluster_may_have_stored_is_refused_unless_it_is_repeated() {
    let table = r#"
        a OR b AND c → a OR b AND c → parentheses
        a XOR b AND c → a XOR b AND c → parentheses
        'vip' IN (data.tags) → 'vip' IN (data.tags) → 'vip' IN data.tags
        type LIKE 'shop.*' → 'shop.*' → 'shop.%'
        key = c-17 → c-17 → 'c-17'
        subject != 2027-01-31 → 2027-01-31 → '2027-01-31'
        (type NOT LIKE 'shop.*') AND a → 'shop.*' → 'shop.%'
    "#;
    check_errors(table, true);
    for row in rows(table) {
        assert_eq!(check_storable(row[0]), Ok(()));
        let asked = Subscription::default().with_filter(Some(&row[0].replace(' ', "  ")));
        let accepts = |stored| check_unless_stored(&asked, stored).is_ok();
        assert_eq!([Some(row[0]), Some("a"), None].map(accepts), [true, false, false]);
    }
    assert_eq!(marked(&check_storable("a LIKE 'x*' AND a = NULL").unwrap_err()), "NULL");
}

#[test]
fn a_pointer_shows_one_short_line_that_is_safe_for_a_terminal() {
    let error = "a = 1 AND\r\n\t'日本\x1b' == 2\r\nAND b".parse::<Filter>().unwrap_err();
    assert_eq!(error.to_string(), "expected an operator, found '==' (at line 2, column 8)");
    assert_eq!(error.pointer(), format!(" '日本\\u{{1b}}' == 2\n{}^^", " ".repeat(14)));
    let long = format!("{0} && {0}", ["a = 1"; 300].join(" OR ")).parse::<Filter>().unwrap_err();
    assert_eq!(marked(&long), "&&");
    assert!(long.pointer().len() < 200);
}

#[test]
fn check_refuses_with_a_bad_request() {
    let check = |filter| check(&Subscription::default().with_filter(filter));
    assert_eq!([None, Some("a = 1")].map(check), [Ok(()), Ok(())]);
    for (filter, cause) in [(" ", "empty"), ("a == 1", "column 3"), ("f(a)", "no function F")] {
        let rejection = check(Some(filter)).unwrap_err();
        assert_eq!(rejection.code, Code::BadRequest);
        assert!(rejection.message.contains(cause) && !rejection.hint.is_empty(), "{rejection}");
    }
}

#[test]
fn older_nodes_get_no_new_filter_with_a_bare_key() {
    let accepts = |text, stored| {
        let asked = Subscription::default().with_filter(Some(text));
        crate::filter::check_for_older_nodes(&asked, stored).is_ok()
    };
    assert!(!accepts("KEY = 'a'", None) && !accepts("EXISTS key", Some("a")));
    assert!(accepts("key  = 'a'", Some("key = 'a'")));
    assert!(accepts("partitionkey = fields['key'] OR data.key = header['key']", None));
}
