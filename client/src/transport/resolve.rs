//! Dials a name that stands for several nodes, such as a headless service.
//!
//! A node that hangs, or has no cluster yet, still accepts connections. So the choice among the
//! addresses of a name is made above the handshake, while the name is resolved below TLS, which
//! needs it for the certificate. A task-local value connects the two through any [`Dialer`].
//!
//! [`Dialer`]: super::Dialer

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use super::resolver;
use crate::runtime::Runtime;

/// The most addresses of one name that are dialled.
const ADDRESSES_MAX: usize = 16;
/// How long an attempt runs alone before the next one begins beside it.
pub const STAGGER: Duration = Duration::from_millis(100);

/// The name that the first attempt of a dial resolved, and its addresses.
type Resolved = Arc<OnceLock<(String, Vec<SocketAddr>)>>;

tokio::task_local! {
    /// Within an attempt of [`dial_each`]: the addresses, and which of them it takes.
    static TURN: (Resolved, usize);
}

/// The addresses to dial for `HOST:PORT`. Within [`dial_each`] that is one address.
pub(super) async fn lookup(addr: &str) -> io::Result<Vec<SocketAddr>> {
    if let Some(one) = address_of_turn(addr) {
        return Ok(vec![one]);
    }
    let mut all = resolver::addresses(addr).await?;
    all.truncate(ADDRESSES_MAX);
    let _ = TURN.try_with(|(resolved, _)| resolved.set((addr.into(), all.clone())));
    Ok(address_of_turn(addr).map_or(all, |one| vec![one]))
}

fn address_of_turn(addr: &str) -> Option<SocketAddr> {
    let chosen = TURN.try_with(|(resolved, turn)| {
        let (_, all) = resolved.get().filter(|(name, _)| name == addr)?;
        all.get(turn.checked_rem(all.len())?).copied()
    });
    chosen.ok().flatten()
}

/// Makes `attempt`, a dial with its handshake, for each address of the name that it dials, from the
/// address at `first` on. Returns the first success, or else the error with the highest `rank`.
pub async fn dial_each<T, E, F: Future<Output = Result<T, E>>>(
    env: &impl Runtime,
    first: usize,
    attempt: impl Fn() -> F,
    rank: fn(&E) -> u8,
) -> Result<T, E> {
    let resolved = Resolved::default();
    let count = || resolved.get().map_or(1, |(_, all)| all.len());
    let turn = |step: usize| TURN.scope((resolved.clone(), first.wrapping_add(step)), attempt());
    first_success(env, count, turn, rank).await
}

/// Makes `count()` attempts, but at least one, each when the one before has failed or has taken
/// [`STAGGER`]. An attempt may raise the count.
pub(crate) async fn first_success<T, E, F: Future<Output = Result<T, E>>>(
    env: &impl Runtime,
    count: impl Fn() -> usize,
    attempt: impl Fn(usize) -> F,
    rank: fn(&E) -> u8,
) -> Result<T, E> {
    let mut running = FuturesUnordered::from_iter([attempt(0)]);
    let (mut begun, mut pause, mut best) = (1, None, None::<E>);
    poll_fn(|cx| {
        loop {
            let has_failed = match running.poll_next_unpin(cx) {
                Poll::Ready(Some(Ok(connected))) => return Poll::Ready(Ok(connected)),
                Poll::Ready(Some(Err(error))) => {
                    let kept = best.take().filter(|best| rank(best) >= rank(&error));
                    let error = kept.unwrap_or(error);
                    if running.is_empty() && begun >= count() {
                        return Poll::Ready(Err(error));
                    }
                    best = Some(error);
                    true
                }
                _ => false,
            };
            let mut has_waited = || {
                pause.get_or_insert_with(|| env.sleep(STAGGER).boxed()).poll_unpin(cx).is_ready()
            };
            if begun < count() && (has_failed || has_waited()) {
                running.push(attempt(begun));
                (begun, pause) = (begun + 1, None);
            } else if !has_failed {
                return Poll::Pending;
            }
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::TokioRuntime;

    /// Dials a name whose nodes behave as their letters say: `w` welcomes, `h` hangs, `e` is empty and
    /// refuses, `d` is dead. Returns the node that welcomed, or the letter of the error.
    async fn dial(letters: &str, first: usize) -> Result<u16, u8> {
        let all = (0..letters.len() as u16).map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let attempt = || async {
            let _ = TURN.with(|(resolved, _)| resolved.set(("n:1".into(), all.clone().collect())));
            let [address] = lookup("n:1").await.unwrap()[..] else { panic!("not one address") };
            match letters.as_bytes()[usize::from(address.port())] {
                b'w' => Ok(address.port()),
                b'h' => std::future::pending().await,
                letter => Err(letter),
            }
        };
        dial_each(&TokioRuntime::new(), first, attempt, |letter| *letter).await
    }

    #[tokio::test]
    async fn no_address_of_a_name_hides_the_others() {
        for (letters, first, wanted) in [
            ("www", 0, Ok(0)),
            ("www", 4, Ok(1)),
            ("hw", 0, Ok(1)),
            ("edhw", 0, Ok(3)),
            ("whe", 1, Ok(0)),
            ("d", 0, Err(b'd')),
            ("ded", 0, Err(b'e')),
        ] {
            assert_eq!(dial(letters, first).await, wanted, "{letters} from {first}");
        }
    }
}
