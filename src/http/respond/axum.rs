//! Lets the handlers of axum return rejections.

use std::fmt;

use axum::response::{IntoResponse, Response};
use http::StatusCode;

use crate::error::{Error, Rejection};

use super::{Answer, Answers};

/// Responds as [`RespondLayer::new`](super::RespondLayer::new) does.
impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        StatusCode::answer(Some(&self), &Answers::new("http"))
    }
}

/// Responds as [`RespondLayer::new`](super::RespondLayer::new) does: any error but a rejection is a
/// 500 without details, which is counted and logged.
impl<E: fmt::Display> IntoResponse for Error<E> {
    fn into_response(self) -> Response {
        match self {
            Self::Rejected(rejection) => rejection.into_response(),
            Self::Inner(error) => {
                let answers = Answers::new("http");
                answers.unexpected(&error);
                StatusCode::answer(None, &answers)
            }
        }
    }
}
