//! Returns the beginning of a stream as one page, for clients that cannot read streams.

use futures_util::{Stream, TryStreamExt as _};
use tonic::Status;

use super::validate;

/// Of one page.
pub(super) const ITEMS_MAX: usize = 1_000;
/// A page ends with the message that brings it to so many bytes: gRPC clients take 4 MiB unless they are told otherwise.
const LEN: usize = 1024 * 1024;

/// Answers the `limit` of a page, and leaves that of the stream which shows whether another follows.
pub(super) fn ask_one_more(asked: &mut u32) -> Result<usize, Status> {
    let limit = if *asked == 0 { ITEMS_MAX } else { *asked as usize };
    if limit > ITEMS_MAX {
        return Err(validate::too_much("limit", limit, ITEMS_MAX, "per page"));
    }
    *asked = limit as u32 + 1;
    Ok(limit)
}

/// The first items of a stream, and whether it has more.
pub(super) async fn of<M: prost::Message, T>(
    mut stream: impl Stream<Item = Result<M, Status>> + Unpin,
    limit: usize,
    items: impl Fn(M) -> Vec<T>,
) -> Result<(Vec<T>, bool), Status> {
    let mut page = Vec::new();
    let mut len = 0;
    while let Some(message) = stream.try_next().await? {
        if len >= LEN {
            return Ok((page, true));
        }
        len += message.encoded_len();
        page.extend(items(message));
        if page.len() > limit {
            page.truncate(limit);
            return Ok((page, true));
        }
    }
    Ok((page, false))
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    async fn page(messages: &[&str], limit: usize) -> (usize, bool) {
        let messages = stream::iter(messages.iter().map(|text| Ok((*text).to_owned())));
        let (items, has_more) =
            of(messages, limit, |text| text.split(',').map(drop).collect()).await.expect("read");
        (items.len(), has_more)
    }

    #[tokio::test]
    async fn a_page_ends_at_its_limit_or_its_size_and_says_whether_more_follows() {
        assert_eq!(page(&["a,b", "c"], 3).await, (3, false));
        assert_eq!(page(&["a,b", "c,d"], 3).await, (3, true));
        let large = "x".repeat(LEN);
        assert_eq!(page(&[&large], 3).await, (1, false));
        assert_eq!(page(&[&large, "a"], 3).await, (1, true));
    }
}
