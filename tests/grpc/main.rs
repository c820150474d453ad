//! Tests the layers set up for gRPC, with handmade responses and with tonic, on a paused clock.

mod alerts;
mod bulkhead;
mod cached_method;
mod empty_stream;
mod error_pages;
mod fixtures;
mod header_table;
mod http_stack;
mod margin;
mod max_time;
mod paused_server;
mod rejections;
mod resets;
mod retry;
mod retry_codes;
mod single_layers;
mod stalled_channel;
mod statuses;
mod streams;
mod telemetry_receiver;
mod time_left;
mod tonic_stack;
mod uploads;
mod whole_calls;
