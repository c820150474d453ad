//! The cost of a call: one request, and its tokens.

/// A quantity that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dimension {
    /// The number of calls.
    Requests,
    /// Input and output tokens together.
    Tokens,
    /// The tokens of requests.
    InputTokens,
    /// The tokens of responses.
    OutputTokens,
}

impl Dimension {
    pub(crate) const ALL: [Self; 4] = [
        Self::Requests,
        Self::Tokens,
        Self::InputTokens,
        Self::OutputTokens,
    ];

    /// Returns the name of the setting with the limits of this dimension.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Tokens => "tokens",
            Self::InputTokens => "input_tokens",
            Self::OutputTokens => "output_tokens",
        }
    }

    /// Returns the units that a call with these tokens costs.
    pub(super) fn cost(self, tokens: Tokens) -> f64 {
        let (input, output) = (f64::from(tokens.input), f64::from(tokens.output));
        match self {
            Self::Requests => 1.0,
            Self::Tokens => input + output,
            Self::InputTokens => input,
            Self::OutputTokens => output,
        }
    }
}

/// The tokens of one call, or other units that the service counts, such as characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    input: u32,
    output: u32,
}

impl Tokens {
    /// Creates a count of the tokens in a request (`input`) and in its response (`output`).
    pub const fn new(input: u32, output: u32) -> Self {
        Self { input, output }
    }
}

/// Finds the tokens of a call in its request or in its response.
///
/// Implemented for functions that return [`Tokens`] or `Option<Tokens>`.
pub trait CountTokens<Message> {
    /// Returns the tokens, or `None` if they are unknown.
    fn count(&self, message: &Message) -> Option<Tokens>;
}

impl<Message, F, T> CountTokens<Message> for F
where
    F: Fn(&Message) -> T,
    T: Into<Option<Tokens>>,
{
    fn count(&self, message: &Message) -> Option<Tokens> {
        self(message).into()
    }
}

/// The default: finds no tokens.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoTokens;

impl<Message> CountTokens<Message> for NoTokens {
    fn count(&self, _message: &Message) -> Option<Tokens> {
        None
    }
}
