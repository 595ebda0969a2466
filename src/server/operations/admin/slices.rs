//! Lets other tasks run during a loop over the thousands of changes that one request can have.

/// The changes that are handled without a pause. One takes up to about 20 µs.
const SLICE_CHANGES: usize = 128;

/// Yields if a slice ends before the item with this index.
pub(super) async fn pause_before(index: usize) {
    if index > 0 && index.is_multiple_of(SLICE_CHANGES) {
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_loop_pauses_only_between_its_slices() {
        let pauses =
            (0..3 * SLICE_CHANGES).filter(|index| pause_before(*index).now_or_never().is_none());
        assert_eq!(Vec::from_iter(pauses), [SLICE_CHANGES, 2 * SLICE_CHANGES]);
    }
}
