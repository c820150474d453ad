//! The host, the path and the method of a request.

use super::CallContext;

/// The result of [`CallContext::route_parts`], with named fields. By default, each field is empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RouteParts<'a> {
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    pub(crate) method: &'a str,
}

impl<'a> RouteParts<'a> {
    /// Reads the fields of `request` through `context`, which may be a user's own type.
    #[inline]
    pub(crate) fn of<Req>(context: &impl CallContext<Req>, request: &'a Req) -> Self {
        let [host, path, method] = context.route_parts(request);
        Self { host, path, method }
    }
}
