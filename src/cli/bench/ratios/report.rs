//! The result of a benchmark of ratios. Its JSON is a stable interface.

use serde::Serialize;

use crate::support::output;

/// All comparisons of a run.
#[derive(Debug, Serialize)]
pub struct Report {
    pub kind: &'static str,
    pub rounds: u32,
    /// CPU steal by the virtual machine's host, in percent.
    pub steal_percent: Option<f64>,
    pub rows: Vec<Comparison>,
}

/// One quantity, measured on two sides.
#[derive(Debug, Serialize)]
pub struct Comparison {
    pub name: &'static str,
    pub unit: &'static str,
    pub baseline: Side,
    pub measured: Side,
    /// The median of `measured` over that of `baseline`.
    pub ratio: f64,
    /// The ratio that the project aims for; empty if it has no aim.
    pub aim: &'static str,
}

/// The measurements of one side.
#[derive(Debug, Serialize)]
pub struct Side {
    pub label: String,
    pub median: f64,
    /// In the order of the rounds.
    pub values: Vec<f64>,
}

impl Side {
    fn new(label: &str, values: Vec<f64>) -> Side {
        let mut sorted = values.clone();
        sorted.sort_by(f64::total_cmp);
        let at = |place: usize| sorted.get(place).copied().unwrap_or_default();
        let median = (at(sorted.len().saturating_sub(1) / 2) + at(sorted.len() / 2)) / 2.0;
        Side { label: label.into(), median, values }
    }

    /// The label, the median and the range.
    fn text(&self) -> String {
        let short = |value: f64| match value < 100.0 {
            true => format!("{value:.1}"),
            false => output::count(value as u64),
        };
        let mut text = format!("{}: {}", self.label, short(self.median));
        if let [first, _, ..] = self.values[..] {
            let ends =
                |pick: fn(f64, f64) -> f64| short(self.values.iter().copied().fold(first, pick));
            text += &format!(" ({} to {})", ends(f64::min), ends(f64::max));
        }
        text
    }
}

impl Comparison {
    /// Compares the second side with the first.
    pub fn new(
        (name, unit, aim): (&'static str, &'static str, &'static str),
        labels: [&str; 2],
        [baseline, measured]: [Vec<f64>; 2],
    ) -> Comparison {
        let (baseline, measured) = (Side::new(labels[0], baseline), Side::new(labels[1], measured));
        let ratio = measured.median / baseline.median;
        Comparison { name, unit, baseline, measured, ratio, aim }
    }
}

impl Report {
    /// The report as text.
    pub fn table(&self) -> String {
        let mut table = output::table(&["row", "unit", "baseline", "measured", "ratio", "aim"]);
        for row in &self.rows {
            let (baseline, measured) = (row.baseline.text(), row.measured.text());
            let ratio = format!("{:.2}", row.ratio);
            table.add_row([row.name, row.unit, &baseline, &measured, &ratio, row.aim]);
        }
        let steal = self.steal_percent.map(|steal| format!("; CPU steal {steal:.0} %"));
        let (rounds, steal) = (self.rounds, steal.unwrap_or_default());
        format!("{table}\n\nmedians of {rounds} round(s), with the lowest and highest{steal}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_that_of_the_medians() {
        let values = [vec![900.0, 100.0, 200.0], vec![60.0, 1.0, 500.0, 40.0]];
        let row = Comparison::new(("row", "ms", ""), ["a", "b"], values);
        assert_eq!(row.ratio, 0.25);
        assert_eq!(row.measured.text(), "b: 50.0 (1.0 to 500)");
    }
}
