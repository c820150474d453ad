//! The tables of the docs: their rows, and the requests of their columns.

use axum::Router;

use crate::clients::{self, MakeClient};
use crate::{servers, ways};

/// Rows that are measured in turns. The first has no layers.
pub struct Table {
    pub name: &'static str,
    pub side: Side,
    pub subjects: fn() -> Vec<Subject>,
    pub loads: &'static [Load],
    /// True if the second row has the best-known crate, to which the others are compared.
    pub compares: bool,
}

/// The side whose cost is measured. The other side has no layers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Server,
    Client,
}

pub struct Subject {
    pub name: &'static str,
    pub server: Router,
    pub client: MakeClient,
}

/// A kind of request.
pub struct Load {
    pub name: &'static str,
    pub path: &'static str,
    pub headers: &'static [(&'static str, &'static str)],
    /// A request with a body is a `PUT`, so that a client may retry it. Others are a `GET`.
    pub body: &'static [u8],
}

const PLAIN: Load = Load {
    name: "no headers",
    path: "/ready",
    headers: &[],
    body: &[],
};

const LARGE: Load = Load {
    name: "large request",
    path: "/upload",
    headers: &[
        ("user-agent", "orders/1.42.0 (linux; x86_64)"),
        ("accept", "application/json"),
        ("accept-encoding", "gzip, br"),
        ("accept-language", "en-US,en;q=0.9"),
        (
            "authorization",
            "Bearer 0123456789abcdef0123456789abcdef0123456789abcdef",
        ),
        ("cache-control", "no-cache"),
        ("cookie", "theme=dark; basket=0123456789abcdef"),
        ("x-request-id", "7b1c2f0e-52a4-4f6b-9d3e-0c8a1f5e6d72"),
        ("x-forwarded-for", "203.0.113.7"),
        ("x-tenant", "example"),
    ],
    body: &[b'x'; 16 * 1024],
};

/// The handler is pending once, so that the server's timers start.
const PENDING: Load = Load {
    name: "handler waits",
    path: "/pending",
    headers: &[],
    body: &[],
};

/// A cache may store the response.
const STORED: Load = Load {
    name: "one call",
    path: "/stored",
    headers: &[],
    body: &[],
};

pub static TABLES: [Table; 7] = [
    Table {
        name: "client",
        side: Side::Client,
        subjects: || of_clients(clients::stacks()),
        loads: &[PLAIN, LARGE],
        compares: true,
    },
    Table {
        name: "server",
        side: Side::Server,
        subjects: || of_servers(servers::stacks()),
        loads: &[PLAIN, LARGE, PENDING],
        compares: true,
    },
    Table {
        name: "client-layers",
        side: Side::Client,
        subjects: || of_clients(clients::layers()),
        loads: &[PLAIN],
        compares: false,
    },
    Table {
        name: "server-layers",
        side: Side::Server,
        subjects: || of_servers(servers::layers()),
        loads: &[PENDING],
        compares: false,
    },
    Table {
        name: "reqwest",
        side: Side::Client,
        subjects: || of_clients(ways::reqwest()),
        loads: &[PLAIN, LARGE],
        compares: true,
    },
    Table {
        name: "local",
        side: Side::Client,
        subjects: || of_clients(ways::local()),
        loads: &[STORED],
        compares: false,
    },
    Table {
        name: "balance",
        side: Side::Client,
        subjects: || of_clients(ways::balancers()),
        loads: &[PLAIN],
        compares: true,
    },
];

impl Table {
    pub fn named(name: &str) -> Option<&'static Self> {
        TABLES.iter().find(|table| table.name == name)
    }
}

fn of_clients(clients: Vec<(&'static str, MakeClient)>) -> Vec<Subject> {
    let subject = |(name, client)| Subject {
        name,
        server: servers::app(),
        client,
    };
    clients.into_iter().map(subject).collect()
}

fn of_servers(servers: Vec<(&'static str, Router)>) -> Vec<Subject> {
    let subject = |(name, server): (_, Router)| Subject {
        name,
        // Applies the layers now. Otherwise axum does so for each connection, and the layers of
        // other crates would share no state.
        server: server.with_state(()),
        client: clients::bare(),
    };
    servers.into_iter().map(subject).collect()
}
