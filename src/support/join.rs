//! Runs futures concurrently within one task.
//!
//! These functions behave like their namesakes in `futures_util`, whose large scheduler would be compiled again for each
//! type of future. Here, the scheduler sees only trait objects.

use std::pin::Pin;

use futures_util::future::{self, BoxFuture, MaybeDone, TryMaybeDone};

type Erased<'a, T> = &'a mut (dyn Future<Output = T> + Send + Unpin);

/// Waits for all futures, and returns their outputs in the same order.
pub(crate) fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut slots = Vec::new();
    for future in futures {
        slots.push(MaybeDone::<BoxFuture<'a, T>>::Future(Box::pin(future)));
    }
    Box::pin(complete(slots))
}

async fn complete<T: Send>(mut slots: Vec<MaybeDone<BoxFuture<'_, T>>>) -> Vec<T> {
    let mut erased = Vec::<Erased<'_, ()>>::with_capacity(slots.len());
    for slot in &mut slots {
        erased.push(slot);
    }
    future::join_all(erased).await;
    slots.iter_mut().filter_map(|slot| Pin::new(slot).take_output()).collect()
}

/// Like [`join_all`], but an error cancels the remaining futures.
pub(crate) fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let mut slots = Vec::new();
    for future in futures {
        slots.push(TryMaybeDone::<BoxFuture<'a, Result<T, E>>>::Future(Box::pin(future)));
    }
    Box::pin(try_complete(slots))
}

async fn try_complete<T: Send, E: Send>(
    mut slots: Vec<TryMaybeDone<BoxFuture<'_, Result<T, E>>>>,
) -> Result<Vec<T>, E> {
    let mut erased = Vec::<Erased<'_, Result<(), E>>>::with_capacity(slots.len());
    for slot in &mut slots {
        erased.push(slot);
    }
    future::try_join_all(erased).await?;
    Ok(slots.iter_mut().filter_map(|slot| Pin::new(slot).take_output()).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    async fn after(seconds: u64) -> Result<u64, u64> {
        sleep(Duration::from_secs(seconds)).await;
        if seconds == 1 { Err(seconds) } else { Ok(seconds) }
    }

    #[tokio::test(start_paused = true)]
    async fn futures_run_concurrently_and_their_outputs_keep_their_order() {
        let start = Instant::now();
        assert_eq!(join_all([3, 1, 2].map(after)).await, [Ok(3), Err(1), Ok(2)]);
        assert_eq!(try_join_all((2..=100).rev().map(after)).await, Ok((2..=100).rev().collect()));
        assert_eq!(try_join_all([3, 1, 2].map(after)).await, Err(1));
        assert_eq!(start.elapsed().as_secs(), 3 + 100 + 1);
    }
}
