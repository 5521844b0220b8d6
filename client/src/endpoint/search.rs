//! Searches that may give up, and the loop that all scans share. "Nothing found" means "none" only if the search is complete.

use std::ops::ControlFlow;

use leasehold_proto::trouble::Trouble;

use super::CallError;

/// The cursor for the next call, which is 0 after the last one, and some keys.
pub(crate) type Page = (u64, Vec<String>);

/// What a search has found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search<T> {
    pub(crate) found: T,
    /// Why there may be more. `None` if the search is complete.
    pub(crate) gap: Option<Trouble>,
}

impl<T> Search<T> {
    /// Notes that there may be more. The first reason stays.
    pub(crate) fn miss(&mut self, gap: impl Into<Trouble>) {
        self.gap.get_or_insert_with(|| gap.into());
    }
}

/// Why a scan has not seen every key.
#[derive(Clone, Debug)]
pub(crate) enum Incomplete {
    /// Its caller has had enough.
    Stopped,
    /// It has made as many calls as it may, which is this number.
    TooManyKeys(u32),
    Failed(CallError),
}

impl From<Incomplete> for Trouble {
    fn from(incomplete: Incomplete) -> Self {
        match incomplete {
            Incomplete::Stopped => "it has too many keys of this kind".into(),
            Incomplete::TooManyKeys(pages) => format!("it has over {pages} thousand keys").as_str().into(),
            Incomplete::Failed(error) => error.trouble(),
        }
    }
}

/// Shows `visit` each key of up to `pages_max` pages, each of which covers about a thousand keys. `read` gets the cursor.
pub(crate) async fn scan<F: Future<Output = Result<Page, CallError>>>(
    pages_max: u32,
    mut read: impl FnMut(u64) -> F,
    mut visit: impl FnMut(&str) -> ControlFlow<()>,
) -> Result<(), Incomplete> {
    let mut cursor = 0;
    for _ in 0..pages_max {
        let (next, keys) = read(cursor).await.map_err(Incomplete::Failed)?;
        if keys.iter().try_for_each(|key| visit(key)).is_break() {
            return Err(Incomplete::Stopped);
        }
        if next == 0 {
            return Ok(());
        }
        cursor = next;
    }
    Err(Incomplete::TooManyKeys(pages_max))
}

/// For a `visit` of [`scan`]: goes on while there is room for more.
pub(crate) const fn go_on_if(has_room: bool) -> ControlFlow<()> {
    if has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans three pages with one key each. The page with the cursor `failing` fails.
    async fn outcome(pages_max: u32, keys_max: usize, failing: u64) -> String {
        let read = async |cursor: u64| {
            if cursor == failing {
                Err(CallError::NoLibrary)
            } else {
                Ok(((cursor + 1) % 3, vec![String::new()]))
            }
        };
        let mut keys = 0;
        let visit = |_: &str| {
            keys += 1;
            go_on_if(keys <= keys_max)
        };
        format!("{:?}", scan(pages_max, read, visit).await)
    }

    #[tokio::test]
    async fn only_a_scan_that_has_shown_every_key_is_complete() {
        assert_eq!(outcome(3, 3, 9).await, "Ok(())");
        assert_eq!(outcome(2, 3, 9).await, "Err(TooManyKeys(2))");
        assert_eq!(outcome(3, 2, 9).await, "Err(Stopped)");
        assert_eq!(outcome(3, 3, 2).await, "Err(Failed(NoLibrary))");
    }
}
