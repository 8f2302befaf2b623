//! Buffers the bytes that wait to be written to one terminal. Empty buffers return to the shard's pool.
//!
//! The payload of a large message is not copied, so all its subscribers together hold it once.

use std::{collections::VecDeque, io};

use bytes::{Buf, Bytes, BytesMut};

/// The maximum total capacity of the buffers that a shard keeps for reuse.
const POOL_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A buffer that grew beyond this is freed rather than kept.
const POOLED_CAPACITY_MAX: usize = 512 * 1024;
/// A pooled buffer counts as at least this large, which bounds the number of buffers in the pool.
const POOLED_COST_MIN: usize = 4 * 1024;

/// The unwritten output of a connection. It holds no allocation while it is empty.
#[derive(Debug, Default)]
pub(crate) struct OutBuffer(Option<Box<Output>>);

#[derive(Debug, Default)]
struct Output {
    /// The output that precedes `tail`: large payloads, which are shared with other connections, and the
    /// bytes before each of them. No element is empty.
    ahead: VecDeque<Bytes>,
    ahead_len: usize,
    tail: BytesMut,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Written {
    All,
    Blocked,
}

/// A shard's empty buffers. They are pooled because a fan-out needs one briefly for each of many connections.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    #[expect(clippy::vec_box, reason = "connections hold the boxes, which are reused too")]
    buffers: Vec<Box<Output>>,
    bytes: usize,
}

impl BufferPool {
    fn take(&mut self) -> Box<Output> {
        self.buffers.pop().inspect(|output| self.bytes -= cost(&output.tail)).unwrap_or_default()
    }

    fn put(&mut self, mut output: Box<Output>) {
        if output.ahead_len > 0 {
            return;
        }
        let buffer = &mut output.tail;
        buffer.clear();
        // Reclaims the part that was already written, so that `capacity` returns the size of the whole allocation.
        let _ = buffer.try_reclaim(buffer.capacity() + 1);
        if buffer.capacity() <= POOLED_CAPACITY_MAX && self.bytes + cost(buffer) <= POOL_BYTES_MAX {
            self.bytes += cost(buffer);
            self.buffers.push(output);
        }
    }
}

fn cost(buffer: &BytesMut) -> usize {
    buffer.capacity().max(POOLED_COST_MIN)
}

impl Output {
    #[inline]
    fn len(&self) -> usize {
        self.ahead_len + self.tail.len()
    }

    /// Returns the next bytes to write, which are empty only if there is no output.
    #[inline]
    fn front(&self) -> &[u8] {
        match self.ahead.front() {
            Some(first) => first,
            None => &self.tail,
        }
    }

    /// Removes some or all of [`Self::front`].
    #[inline]
    fn advance(&mut self, count: usize) {
        let Some(first) = self.ahead.front_mut() else { return self.tail.advance(count) };
        first.advance(count);
        self.ahead_len -= count;
        if first.is_empty() {
            self.ahead.pop_front();
        }
    }
}

impl OutBuffer {
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |output| output.len())
    }

    /// Returns the number of unwritten bytes after the last shared payload, or all of them if there is no such payload.
    pub(crate) fn tail_len(&self) -> usize {
        self.0.as_ref().map_or(0, |output| output.tail.len())
    }

    #[inline]
    pub(crate) fn tail(&mut self, pool: &mut BufferPool) -> &mut BytesMut {
        &mut self.0.get_or_insert_with(|| pool.take()).tail
    }

    /// Appends a payload without copying it.
    #[cold]
    pub(crate) fn share(&mut self, pool: &mut BufferPool, payload: Bytes) {
        let output = self.0.get_or_insert_with(|| pool.take());
        let before = std::mem::take(&mut output.tail).freeze();
        output.ahead_len += before.len() + payload.len();
        output.ahead.extend([before, payload].into_iter().filter(|bytes| !bytes.is_empty()));
    }

    /// Writes until the buffer is empty or the socket blocks. Returns which happened, and the number of bytes written.
    pub(crate) fn write(
        &mut self,
        pool: &mut BufferPool,
        mut write: impl FnMut(&[u8]) -> io::Result<usize>,
    ) -> io::Result<(Written, usize)> {
        let Some(output) = &mut self.0 else { return Ok((Written::All, 0)) };
        let before = output.len();
        while !output.front().is_empty() {
            match write(output.front()) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => output.advance(n),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    return Ok((Written::Blocked, before - output.len()));
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        self.free(pool);
        Ok((Written::All, before))
    }

    /// Discards the output, and offers the buffer to the pool.
    pub(crate) fn free(&mut self, pool: &mut BufferPool) {
        if let Some(output) = self.0.take() {
            pool.put(output);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_leave_in_order_over_partial_writes_and_an_empty_buffer_holds_no_memory() {
        let (mut out, mut pool) = (OutBuffer::default(), BufferPool::default());
        let mut sent = Vec::new();
        let mut expected = Vec::new();
        for round in 0..100u8 {
            out.tail(&mut pool).extend_from_slice(&[round; 10]);
            expected.extend_from_slice(&[round; 10]);
            let mut budget = 7;
            let written = out.write(&mut pool, |bytes| {
                if budget == 0 {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                let n = bytes.len().min(budget);
                budget -= n;
                sent.extend_from_slice(&bytes[..n]);
                Ok(n)
            });
            assert_eq!(written.unwrap(), (Written::Blocked, 7));
        }
        let (all, _) = out
            .write(&mut pool, |bytes| {
                sent.extend_from_slice(bytes);
                Ok(bytes.len())
            })
            .unwrap();
        assert_eq!(all, Written::All);
        assert_eq!(sent, expected);
        assert!(out.0.is_none());
    }

    #[test]
    fn a_large_buffer_is_not_pooled_after_it_was_written() {
        let (mut out, mut pool) = (OutBuffer::default(), BufferPool::default());
        out.tail(&mut pool).resize(POOLED_CAPACITY_MAX + 1, 0);
        out.write(&mut pool, |bytes| Ok(bytes.len())).unwrap();
        assert!(pool.buffers.is_empty());
    }

    #[test]
    fn a_socket_that_takes_nothing_is_an_error_not_a_loop() {
        let (mut out, mut pool) = (OutBuffer::default(), BufferPool::default());
        out.tail(&mut pool).extend_from_slice(&[1]);
        assert!(out.write(&mut pool, |_| Ok(0)).is_err());
    }

    #[test]
    fn a_shared_payload_leaves_in_its_place_without_a_copy() {
        let (mut out, mut pool) = (OutBuffer::default(), BufferPool::default());
        let payload = Bytes::from(b"payload".to_vec());
        out.tail(&mut pool).extend_from_slice(b"head ");
        out.share(&mut pool, payload.clone());
        out.tail(&mut pool).extend_from_slice(b" next");
        assert_eq!((out.len(), out.tail_len(), payload.is_unique()), (17, 5, false));
        let mut sent = Vec::new();
        let written = out.write(&mut pool, |bytes| {
            let count = bytes.len().min(3);
            sent.extend_from_slice(&bytes[..count]);
            Ok(count)
        });
        assert_eq!(written.unwrap(), (Written::All, 17));
        assert_eq!(sent, b"head payload next");
        assert!(payload.is_unique());
    }

    #[test]
    fn an_unwritten_payload_does_not_reach_the_next_connection() {
        let (mut out, mut pool) = (OutBuffer::default(), BufferPool::default());
        out.share(&mut pool, Bytes::from_static(b"payload"));
        out.free(&mut pool);
        out.tail(&mut pool).extend_from_slice(b"next");
        assert_eq!(out.len(), 4);
    }
}
