//! Fingerprints that show whether two requests are the same.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, Request, Uri};

use crate::idempotency::{Fingerprint, Hasher};

use super::multipart::Multipart;

/// The method, URI and headers of a request, from which its fingerprint is computed.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestFields<'a> {
    method: &'a Method,
    uri: &'a Uri,
    headers: &'a HeaderMap,
}

impl<'a> RequestFields<'a> {
    pub(super) fn of<B>(request: &'a Request<B>) -> Self {
        Self {
            method: request.method(),
            uri: request.uri(),
            headers: request.headers(),
        }
    }

    /// Returns the fingerprint of the request. The boundary of a multipart body does not count.
    pub(super) fn fingerprint(self, body: &[u8]) -> Fingerprint {
        let form = self.multipart();
        let form = form.and_then(|form| form.hash(self.hash("http multipart"), body));
        form.map_or_else(|| self.fingerprint_all_bytes(body), Fingerprint::hashed)
    }

    /// Returns the fingerprint of all bytes. It must never change, because stores contain such
    /// fingerprints.
    pub(super) fn fingerprint_all_bytes(self, body: &[u8]) -> Fingerprint {
        // The body is hashed last, so any number of content types before it is unambiguous.
        let kinds = self.headers.get_all(CONTENT_TYPE).into_iter();
        let hash = kinds.fold(self.hash("http"), |hash, kind| hash.part(kind.as_bytes()));
        Fingerprint::hashed(hash.part(body))
    }

    pub(super) fn is_multipart(self) -> bool {
        self.multipart().is_some()
    }

    fn multipart(self) -> Option<Multipart> {
        let mut kinds = self.headers.get_all(CONTENT_TYPE).into_iter();
        let kind = kinds.next().filter(|_| kinds.next().is_none())?;
        Multipart::read(kind.as_bytes())
    }

    fn hash(self, purpose: &'static str) -> Hasher {
        let target = self.uri.path_and_query();
        let target = target.map_or("", |target| target.as_str());
        let hash = Hasher::new(purpose).part(self.method.as_str().as_bytes());
        hash.part(target.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores keep fingerprints across releases. With another hash, every duplicate of an older
    /// request would be rejected.
    #[test]
    fn fingerprint_never_changes() {
        let request = Request::post("/charges?a=1").header(CONTENT_TYPE, "application/json");
        let request = request.body(()).unwrap();
        let fields = RequestFields::of(&request);
        let fingerprint = fields.fingerprint(b"{\"cents\":500}");
        assert_eq!(
            fingerprint,
            fields.fingerprint_all_bytes(b"{\"cents\":500}")
        );
        let digits = fingerprint
            .as_bytes()
            .iter()
            .map(|byte| format!("{byte:02x}"));
        assert_eq!(
            digits.collect::<String>(),
            "c3685caf10686d17f1f6cd3f5061ec7cc5477ba2a0cf9125ee97eb3b983b8ea1"
        );
    }
}
