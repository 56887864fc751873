//! The requests that are in progress to one node, and the callers that wait for the responses.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use swarm_proto::v1;
use tokio::sync::oneshot;

/// Maximum number of requests to one node at a time. A node handles that many concurrently.
const MAX_OPEN: usize = 16;

#[derive(Debug, Default)]
pub struct SessionQuestions(Mutex<Questions>);

#[derive(Debug, Default)]
struct Questions {
    /// The number of the last request.
    last: u64,
    unsent: VecDeque<v1::Question>,
    /// By the number of the request.
    callers: BTreeMap<u64, oneshot::Sender<v1::Answer>>,
    is_closed: bool,
}

/// Why a request cannot be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotSent {
    /// The session has ended.
    Closed,
    /// Too many other requests are open.
    Busy,
}

impl SessionQuestions {
    /// Queues a request and gives it a number.
    pub fn add(&self, question: v1::Question) -> Result<OpenQuestion<'_>, NotSent> {
        let mut questions = self.0.lock();
        if questions.is_closed {
            return Err(NotSent::Closed);
        }
        if questions.callers.len() >= MAX_OPEN {
            return Err(NotSent::Busy);
        }
        questions.last += 1;
        let number = questions.last;
        let (caller, answer) = oneshot::channel();
        questions.callers.insert(number, caller);
        questions.unsent.push_back(v1::Question { number, ..question });
        Ok(OpenQuestion { questions: self, number, answer })
    }

    /// The next request to send.
    pub fn next(&self) -> Option<v1::Question> {
        self.0.lock().unsent.pop_front()
    }

    /// Gives a response to its caller. Ignores responses that nobody waits for anymore.
    pub fn answer(&self, answer: v1::Answer) {
        if let Some(caller) = self.0.lock().callers.remove(&answer.number) {
            let _ = caller.send(answer);
        }
    }

    /// Ends all requests, because the session has ended.
    pub fn close(&self) {
        *self.0.lock() = Questions { is_closed: true, ..Questions::default() };
    }
}

/// A request that waits for its response. Dropping it cancels the request.
#[derive(Debug)]
pub struct OpenQuestion<'a> {
    questions: &'a SessionQuestions,
    number: u64,
    answer: oneshot::Receiver<v1::Answer>,
}

impl OpenQuestion<'_> {
    /// `None`: the session has ended.
    pub async fn answer(&mut self) -> Option<v1::Answer> {
        (&mut self.answer).await.ok()
    }
}

impl Drop for OpenQuestion<'_> {
    fn drop(&mut self) {
        let mut questions = self.questions.0.lock();
        questions.callers.remove(&self.number);
        questions.unsent.retain(|question| question.number != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(number: u64, error: &str) -> v1::Answer {
        v1::Answer { number, error: error.into(), ..v1::Answer::default() }
    }

    #[tokio::test]
    async fn each_caller_gets_the_response_to_its_request() {
        let questions = SessionQuestions::default();
        let [mut one, mut two] = [(); 2].map(|()| questions.add(v1::Question::default()).unwrap());
        let sent = [questions.next().unwrap().number, questions.next().unwrap().number];
        assert_eq!(questions.next(), None);
        questions.answer(answer(sent[1], "two"));
        questions.answer(answer(sent[0], "one"));
        questions.answer(answer(sent[0], "again"));
        questions.answer(answer(99, "nobody asked"));
        assert_eq!(one.answer().await.unwrap().error, "one");
        assert_eq!(two.answer().await.unwrap().error, "two");
    }

    /// I18
    #[tokio::test]
    async fn open_requests_are_limited_and_canceled_ones_do_not_count() {
        let questions = SessionQuestions::default();
        let mut open: Vec<_> =
            (0..MAX_OPEN).map(|_| questions.add(v1::Question::default()).unwrap()).collect();
        assert_eq!(questions.add(v1::Question::default()).unwrap_err(), NotSent::Busy);
        open.truncate(1);
        assert_eq!(questions.next().unwrap().number, 1, "only this one is still wanted");
        assert_eq!(questions.next(), None);
        drop(questions.add(v1::Question::default()).unwrap());
        questions.close();
        assert_eq!(open[0].answer().await, None);
        assert_eq!(questions.add(v1::Question::default()).unwrap_err(), NotSent::Closed);
    }
}
