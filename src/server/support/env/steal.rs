//! CPU steal time: time in which a virtual CPU was runnable but its host ran another guest
//! (`proc_stat(5)`).

/// CPU time counters since boot, summed over all CPUs, in ticks.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Ticks {
    all: u64,
    idle: u64,
    stolen: u64,
}

impl Ticks {
    /// Reads the counters; `None` on systems without `/proc/stat`.
    pub fn now() -> Option<Ticks> {
        Ticks::of(&std::fs::read_to_string("/proc/stat").ok()?)
    }

    /// Parses the first line of `/proc/stat`. Fields after the eighth are included in the first
    /// two.
    fn of(stat: &str) -> Option<Ticks> {
        Ticks::of_fields(stat.strip_prefix("cpu ")?)
    }

    /// The sum over the processors with these numbers, or over all if `stat` lists none of them.
    pub(super) fn of_cpus(stat: &str, cpus: &[usize]) -> Option<Ticks> {
        let chosen = stat.lines().filter_map(|line| {
            let (number, fields) = line.strip_prefix("cpu")?.split_once(' ')?;
            cpus.contains(&number.parse().ok()?).then(|| Ticks::of_fields(fields))?
        });
        let add = |a: Ticks, b: Ticks| Ticks {
            all: a.all.saturating_add(b.all),
            idle: a.idle.saturating_add(b.idle),
            stolen: a.stolen.saturating_add(b.stolen),
        };
        chosen.reduce(add).or_else(|| Ticks::of(stat))
    }

    fn of_fields(fields: &str) -> Option<Ticks> {
        let numbers = fields.split_whitespace().take(8).map(str::parse);
        let numbers: Vec<u64> = numbers.collect::<Result<_, _>>().ok()?;
        let [_, _, _, idle, io_wait, _, _, stolen] = numbers[..] else { return None };
        let all = numbers.into_iter().try_fold(0, u64::checked_add)?;
        Some(Ticks { all, idle: idle + io_wait, stolen })
    }

    /// Non-idle time, steal included, as a percentage of all CPU time since `before`.
    pub(super) fn busy_since(self, before: Ticks) -> Option<f64> {
        let all = self.all.checked_sub(before.all).filter(|all| *all > 0)?;
        Some(100.0 * all.saturating_sub(self.idle.saturating_sub(before.idle)) as f64 / all as f64)
    }

    /// Steal as a percentage of all CPU time since `before`; `None` if no time has passed.
    pub fn steal_since(self, before: Ticks) -> Option<f64> {
        let all = self.all.checked_sub(before.all).filter(|all| *all > 0)?;
        Some(100.0 * self.stolen.saturating_sub(before.stolen) as f64 / all as f64)
    }

    /// Steal as a percentage of non-idle CPU time since `before`.
    pub fn steal_of_work_since(self, before: Ticks) -> Option<f64> {
        let working = |ticks: Ticks| Ticks { all: ticks.all - ticks.idle, idle: 0, ..ticks };
        working(self).steal_since(working(before))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_is_a_share_of_the_time_between_two_moments() {
        let before = Ticks::of("cpu  10 0 10 70 0 0 0 10 5 0\ncpu0 1 1 1 1 1 1 1 1 1 1").unwrap();
        let after = Ticks::of("cpu  40 0 30 150 20 0 0 60 50 0").unwrap();
        assert_eq!(after.steal_since(before), Some(25.0));
        assert_eq!(after.steal_of_work_since(before), Some(50.0));
        assert_eq!(after.steal_since(after), None);
        assert_eq!(Ticks::of("cpu  1 2 3 4"), None);
    }

    #[test]
    fn only_the_chosen_processors_count() {
        let stat = "cpu  10 0 0 10 0 0 0 0\ncpu0 9 0 0 1 0 0 0 0\ncpu1 1 0 0 9 0 0 0 0\nintr 5";
        let boot = Ticks { all: 0, idle: 0, stolen: 0 };
        for (cpus, busy) in [(&[0][..], 90.0), (&[1], 10.0), (&[0, 1], 50.0), (&[7], 50.0)] {
            assert_eq!(Ticks::of_cpus(stat, cpus).unwrap().busy_since(boot), Some(busy));
        }
    }
}
