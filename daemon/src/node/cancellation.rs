//! Lets `leave` cancel a running join, and gives the current step a few seconds to complete.

use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Time for the current step to complete after a cancellation. Without the manager's response, this host would not know what must be
/// undone.
const FINISH_STEP: Duration = Duration::from_secs(3);

/// Cancels a join. All clones share one state.
#[derive(Clone, Default)]
pub struct JoinCancellation(CancellationToken);

impl JoinCancellation {
    pub fn cancel(&self) {
        self.0.cancel();
    }

    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled()
    }

    pub async fn cancelled(&self) {
        self.0.cancelled().await;
    }

    /// Runs one step of a join. After a cancellation the step has 3 s left.
    ///
    /// # Errors
    /// The step's own error, or `Cancelled` if the step did not complete in time.
    pub async fn run_step<T>(&self, step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let too_late = async {
            self.cancelled().await;
            tokio::time::sleep(FINISH_STEP).await;
        };
        tokio::select! {
            done = step => done,
            () = too_late => Err(Status::cancelled("the join was cancelled")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[tokio::test]
    async fn canceled_join_gives_its_step_time_to_complete() {
        let cancellation = JoinCancellation::default();
        let soon = tokio::time::timeout(
            FINISH_STEP / 100,
            cancellation.run_step(std::future::pending::<Result<(), _>>()),
        );
        assert!(soon.await.is_err(), "the step ended although the join was not cancelled");
        cancellation.cancel();
        let nearly_done = async {
            tokio::time::sleep(FINISH_STEP / 100).await;
            Ok(())
        };
        assert!(cancellation.run_step(nearly_done).await.is_ok());
        let cut = cancellation.run_step(std::future::pending::<Result<(), _>>()).await.unwrap_err();
        assert_eq!(cut.code(), Code::Cancelled);
    }
}
