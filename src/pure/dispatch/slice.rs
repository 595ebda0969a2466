//! How much of a backlog the dispatcher works on before other clients get a turn.

/// The size of a slice of long work. Only tests have another than the default.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Slice {
    /// The events that work such as indexing or expiry visits. That takes about a millisecond, and a
    /// request of another client may wait for several slices.
    pub steps: usize,
}

impl Slice {
    pub const DEFAULT: Slice = Slice { steps: 1024 };

    /// The events that a search for the next deliveries or discards visits. Its steps are shorter, and it has to
    /// keep up with whole batches of consumers and publishers.
    pub fn search_steps(self) -> usize {
        16 * self.steps
    }
}
