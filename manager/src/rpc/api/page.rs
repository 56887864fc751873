//! Limits the size of one page of a list.

use tonic::Status;

/// A page ends after the object with which it reaches this size.
const PAGE_BYTES: usize = 1 << 20;

pub struct PageBudget {
    bytes_left: usize,
}

impl PageBudget {
    /// Clients of older releases ask for no `page`, and get the whole list.
    pub fn new(page: Option<&str>) -> Self {
        Self { bytes_left: if page.is_some() { PAGE_BYTES } else { usize::MAX } }
    }

    pub fn spend(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    pub fn is_spent(&self) -> bool {
        self.bytes_left == 0
    }
}

pub fn invalid_page() -> Status {
    Status::invalid_argument("invalid page: expected the next_page of a response to the same request")
}
