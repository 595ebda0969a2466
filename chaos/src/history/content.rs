//! The content that filters read. It follows from an event's id, so a history need not record it.

use aqueduct::types::Value;

use super::EventId;

/// The bit of an event's id that says that the event has content.
pub const WITH_CONTENT: EventId = 1 << 48;

/// The values of `region`.
pub const REGIONS: &[&str] = &["eu", "eu-north", "uk", "us"];
/// The values of `data.customer.tier`.
pub const TIERS: &[&str] = &["gold", "good", "plain"];
/// Numbers are below this.
pub const NUMBERS_BELOW: i64 = 100;

/// The fields and the body of an event. Each value is sometimes missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Content {
    pub region: Option<&'static str>,
    pub weight: Option<i64>,
    /// `None` if the body is not JSON.
    pub data: Option<Data>,
}

/// The values in a JSON body.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Data {
    pub tier: Option<&'static str>,
    /// The whole part of `total`, whose fraction is one half.
    pub total: Option<i64>,
    /// The count of the second item.
    pub count: Option<i64>,
}

impl Content {
    /// The content of the event with this id.
    pub fn of(event: EventId) -> Content {
        if event & WITH_CONTENT == 0 {
            return Content::default();
        }
        let rng = &mut fastrand::Rng::with_seed(xxhash_rust::xxh3::xxh3_64(&event.to_le_bytes()));
        let data = Data { tier: text(rng, TIERS), total: number(rng), count: number(rng) };
        Content { region: text(rng, REGIONS), weight: number(rng), data: mostly(rng, data) }
    }

    /// The fields of the event's header.
    pub fn fields(&self) -> Vec<(String, Value)> {
        let region = self.region.map(|region| ("region".into(), Value::Text(region.into())));
        let weight = self.weight.map(|weight| ("weight".into(), Value::Int(weight)));
        region.into_iter().chain(weight).collect()
    }
}

impl Data {
    /// The members of a JSON object. A missing value is absent, `null`, or beyond an array's end.
    pub(super) fn members(&self) -> String {
        let tier = self.tier.map_or_else(String::new, |tier| format!(r#""tier":"{tier}""#));
        let total = self.total.map_or_else(|| "null".into(), |total| format!("{total}.5"));
        let item = self.count.map_or_else(String::new, |count| format!(r#",{{"count":{count}}}"#));
        format!(r#""customer":{{{tier}}},"total":{total},"items":[{{"count":0}}{item}]"#)
    }
}

fn mostly<T>(rng: &mut fastrand::Rng, value: T) -> Option<T> {
    (rng.u8(..10) > 0).then_some(value)
}

fn text(rng: &mut fastrand::Rng, values: &[&'static str]) -> Option<&'static str> {
    let value = values[rng.usize(..values.len())];
    mostly(rng, value)
}

fn number(rng: &mut fastrand::Rng) -> Option<i64> {
    let value = rng.i64(0..NUMBERS_BELOW);
    mostly(rng, value)
}
