//! Requests and responses over HTTP: their bodies, the responses for rejections, and whole stacks.

mod body_timeout;
mod client;
mod drain;
mod readers;
mod replay;
mod respond;
mod stack;
