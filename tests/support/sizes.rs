//! Lets the nightly run use larger inputs than `cargo test`.

/// Chooses the size of an input, or the number of random cases. The nightly run sets `OMBAK_TEST_FULL_SIZE`.
pub(crate) fn sized<T>(quick: T, full: T) -> T {
    if std::env::var_os("OMBAK_TEST_FULL_SIZE").is_some() { full } else { quick }
}
