//! The queue of connections that their shard has to poll. A connection's waker adds it to the queue.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Wake, Waker},
};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Connections by their slots, in the order they were called, each at most once.
///
/// One task serves them all: a task for each would cost every connection another 256 bytes.
#[derive(Debug, Default)]
pub(crate) struct ReadyList {
    calls: Mutex<Calls>,
    news: Notify,
}

#[derive(Debug, Default)]
struct Calls {
    slots: VecDeque<u32>,
    /// Which slots are in there.
    listed: Vec<bool>,
}

/// Calls one connection.
struct Call {
    slot: u32,
    list: Arc<ReadyList>,
}

impl ReadyList {
    /// What calls the connection in `slot`. If it is gone, another may be looked at in vain.
    pub(super) fn waker(self: &Arc<Self>, slot: u32) -> Waker {
        Waker::from(Arc::new(Call { slot, list: Arc::clone(self) }))
    }

    /// Moves up to `most` slots into `slots`, which is empty.
    pub(super) fn take(&self, most: usize, slots: &mut Vec<u32>) {
        let Calls { slots: called, listed } = &mut *self.calls();
        slots.extend(called.drain(..called.len().min(most)));
        slots.iter().for_each(|slot| listed[*slot as usize] = false);
    }

    /// Waits until the list is not empty.
    pub(super) async fn wait(&self) {
        while self.is_empty() {
            self.news.notified().await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.calls().slots.is_empty()
    }

    fn push(&self, slot: u32) {
        let Calls { slots, listed } = &mut *self.calls();
        let at = slot as usize;
        if listed.len() <= at {
            listed.resize(at + 1, false);
        }
        if std::mem::replace(&mut listed[at], true) {
            return;
        }
        slots.push_back(slot);
        if slots.len() == 1 {
            self.news.notify_one();
        }
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock()
    }
}

impl Wake for Call {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.list.push(self.slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn taken(list: &ReadyList, most: usize) -> Vec<u32> {
        let mut slots = Vec::new();
        list.wait().await;
        list.take(most, &mut slots);
        slots
    }

    #[tokio::test]
    async fn connections_come_in_the_order_they_were_called_and_once_however_often_they_were() {
        let list = Arc::new(ReadyList::default());
        let wakers: Vec<_> = (0..4).map(|slot| list.waker(slot)).collect();
        for slot in [2, 0, 2, 3, 0] {
            wakers[slot].wake_by_ref();
        }
        assert_eq!(taken(&list, 2).await, [2, 0]);
        wakers[2].wake_by_ref();
        assert_eq!(taken(&list, 9).await, [3, 2]);
        assert!(list.is_empty());
    }

    #[tokio::test]
    async fn whoever_waits_is_told_of_the_next_call_from_another_thread_too() {
        let list = Arc::new(ReadyList::default());
        let waker = list.waker(7);
        let (slots, ()) = tokio::join!(taken(&list, 1), async {
            tokio::task::yield_now().await;
            std::thread::spawn(move || waker.wake()).join().expect("called");
        });
        assert_eq!(slots, [7]);
    }
}
