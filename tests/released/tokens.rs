//! Token files.

use mainstay::coordination::{FencingToken, Incarnation, NodeId, Owner, TokenRecord};

/// The number of terms in each file: none, a few, and as many as fit.
pub(crate) const FILES: [(&str, u64); 3] = [("new", 0), ("some", 3), ("full", 63)];

/// The name of the store, which is part of its file.
pub(crate) const NAME: &str = "orders";

/// Returns the record of a term. Every third one has no owner.
pub(crate) fn term(number: u64) -> Option<TokenRecord> {
    let owner = Owner {
        node: NodeId(2),
        incarnation: Incarnation(u128::MAX - u128::from(number)),
    };
    Some(TokenRecord {
        token: FencingToken::from_number(number)?,
        owner: (!number.is_multiple_of(3)).then_some(owner),
    })
}
