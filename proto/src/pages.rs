//! Reads the lists that managers send in pages.

use crate::v1;

/// A request for a list that comes in pages.
pub trait Paged: Clone {
    type Response: Default;

    fn with_page(self, page: String) -> Self;

    /// Adds a page to the list so far. Returns the token of the next page, which is empty after the last one.
    fn append(list: &mut Self::Response, page: Self::Response) -> String;
}

impl Paged for v1::ListServicesRequest {
    type Response = v1::ListServicesResponse;

    fn with_page(self, page: String) -> Self {
        Self { page: Some(page), ..self }
    }

    fn append(list: &mut Self::Response, page: Self::Response) -> String {
        list.services.extend(page.services);
        page.next_page
    }
}

impl Paged for v1::ListTasksRequest {
    type Response = v1::ListTasksResponse;

    fn with_page(self, page: String) -> Self {
        Self { page: Some(page), ..self }
    }

    fn append(list: &mut Self::Response, page: Self::Response) -> String {
        list.tasks.extend(page.tasks);
        list.templates.extend(page.templates);
        page.next_page
    }
}

impl Paged for v1::GetReleaseRequest {
    type Response = v1::GetReleaseResponse;

    fn with_page(self, page: String) -> Self {
        Self { page: Some(page), ..self }
    }

    fn append(list: &mut Self::Response, page: Self::Response) -> String {
        list.release = list.release.take().or(page.release);
        list.services.extend(page.services);
        list.files.extend(page.files);
        list.networks.extend(page.networks);
        page.next_page
    }
}

/// Calls `fetch` for each page, and returns the whole list.
pub async fn all_pages<R: Paged, E, F: Future<Output = Result<R::Response, E>>>(
    request: R,
    mut fetch: impl FnMut(R) -> F,
) -> Result<R::Response, E> {
    let (mut list, mut page) = (R::Response::default(), String::new());
    loop {
        let response = fetch(request.clone().with_page(page)).await?;
        page = R::append(&mut list, response);
        if page.is_empty() {
            return Ok(list);
        }
    }
}
