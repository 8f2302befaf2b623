//! [`Unanswered`], a map for numbered requests whose responses arrive mostly in order.

use std::collections::VecDeque;

/// Values by request number, kept in order in one buffer. With many requests, that is cheaper than a map.
///
/// A request takes up room in the buffer until it and all earlier requests are answered. So the caller must eventually
/// call [`Self::answer`] for every request.
#[derive(Debug)]
pub struct Unanswered<T> {
    requests: VecDeque<(u64, Option<T>)>,
    len: usize,
}

impl<T> Default for Unanswered<T> {
    fn default() -> Self {
        Self { requests: VecDeque::new(), len: 0 }
    }
}

impl<T> Unanswered<T> {
    /// Adds a request, whose number must be higher than all before it.
    pub fn push(&mut self, number: u64, value: T) {
        debug_assert!(self.requests.back().is_none_or(|(last, _)| *last < number));
        self.requests.push_back((number, Some(value)));
        self.len += 1;
    }

    pub fn get_mut(&mut self, number: u64) -> Option<&mut T> {
        self.place(number)?.as_mut()
    }

    /// Removes a request and returns its value. Returns `None` if it is unknown or was already removed.
    pub fn answer(&mut self, number: u64) -> Option<T> {
        let value = self.place(number)?.take()?;
        self.len -= 1;
        while self.requests.pop_front_if(|(_, value)| value.is_none()).is_some() {}
        Some(value)
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn place(&mut self, number: u64) -> Option<&mut Option<T>> {
        let at = match self.requests.front()? {
            (first, _) if *first == number => 0,
            _ => self.requests.binary_search_by_key(&number, |(number, _)| *number).ok()?,
        };
        Some(&mut self.requests[at].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_answered_once_in_any_order_and_then_takes_no_room() {
        let mut all = Unanswered::default();
        [2, 3, 7].into_iter().for_each(|number| all.push(number, number * 10));
        assert_eq!([3, 3, 4].map(|number| all.answer(number)), [Some(30), None, None]);
        assert_eq!((all.len(), all.get_mut(7).copied()), (2, Some(70)));
        assert_eq!([7, 2, 2].map(|number| all.answer(number)), [Some(70), Some(20), None]);
        assert!(all.is_empty() && all.requests.is_empty());
    }
}
