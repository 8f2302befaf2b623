//! Buffers the bytes that wait to be written to one terminal. Empty buffers return to the shard's pool.

use std::io;

use bytes::{Buf, BytesMut};

/// The capacity of all buffers that a shard keeps for reuse; beyond, they are freed.
const POOL_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A buffer that grew beyond this is freed rather than kept.
const POOLED_CAPACITY_MAX: usize = 512 * 1024;
/// A pooled buffer counts as at least this large, which bounds their number.
const POOLED_COST_MIN: usize = 4 * 1024;

/// What could not be written yet. Holds no memory while empty: an idle terminal costs nothing here.
#[derive(Debug, Default)]
pub(crate) struct OutBuffer(Option<Box<BytesMut>>);

/// What a write achieved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// Nothing is left.
    All,
    /// The socket takes no more for now.
    Blocked,
}

/// Empty buffers of one shard: a fan-out touches many connections for an instant each.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    #[expect(clippy::vec_box, reason = "connections hold the boxes, which are reused too")]
    buffers: Vec<Box<BytesMut>>,
    bytes: usize,
}

impl BufferPool {
    fn take(&mut self) -> Box<BytesMut> {
        self.buffers.pop().inspect(|buffer| self.bytes -= cost(buffer)).unwrap_or_default()
    }

    fn put(&mut self, mut buffer: Box<BytesMut>) {
        buffer.clear();
        // Regains the front that was written, if any, so that the capacity is that of the allocation.
        let _ = buffer.try_reclaim(buffer.capacity() + 1);
        if buffer.capacity() <= POOLED_CAPACITY_MAX && self.bytes + cost(&buffer) <= POOL_BYTES_MAX {
            self.bytes += cost(&buffer);
            self.buffers.push(buffer);
        }
    }
}

fn cost(buffer: &BytesMut) -> usize {
    buffer.capacity().max(POOLED_COST_MIN)
}

impl OutBuffer {
    /// Bytes that wait.
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |buffer| buffer.len())
    }

    /// The buffer to append to.
    #[inline]
    pub(crate) fn tail(&mut self, pool: &mut BufferPool) -> &mut BytesMut {
        self.0.get_or_insert_with(|| pool.take())
    }

    /// Writes until everything is written or the socket blocks; with the count of bytes written.
    pub(crate) fn write(
        &mut self,
        pool: &mut BufferPool,
        mut write: impl FnMut(&[u8]) -> io::Result<usize>,
    ) -> io::Result<(Written, usize)> {
        let Some(buffer) = &mut self.0 else { return Ok((Written::All, 0)) };
        let before = buffer.len();
        while !buffer.is_empty() {
            match write(buffer) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => buffer.advance(n),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    return Ok((Written::Blocked, before - buffer.len()));
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        self.free(pool);
        Ok((Written::All, before))
    }

    /// Drops what waits.
    pub(crate) fn free(&mut self, pool: &mut BufferPool) {
        if let Some(buffer) = self.0.take() {
            pool.put(buffer);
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
}
