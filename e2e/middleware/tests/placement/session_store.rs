//! A session store that can fail, and handlers that keep a cart in the session.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use axum::http::StatusCode;
use tokio::time::sleep;
use tower_sessions::session::{Id, Record};
use tower_sessions::{MemoryStore, Session, SessionManagerLayer, SessionStore, session_store};

use crate::app::WORK;

/// A store with one existing session.
#[derive(Clone, Debug)]
pub struct Sessions {
    store: MemoryStore,
    id: Id,
    fails_to_save: Arc<AtomicBool>,
}

impl Sessions {
    pub async fn new() -> Self {
        let store = MemoryStore::default();
        let session = Session::new(None, Arc::new(store.clone()), None);
        session.save().await.unwrap();
        Self {
            store,
            id: session.id().unwrap(),
            fails_to_save: Arc::default(),
        }
    }

    pub fn layer(&self) -> SessionManagerLayer<Self> {
        SessionManagerLayer::new(self.clone())
    }

    /// Returns the `Cookie` header of the session.
    pub fn cookie(&self) -> String {
        format!("id={}", self.id)
    }

    /// Switches to the session in `cookie`, because a login changes the id.
    pub fn follow(&mut self, cookie: &str) {
        self.id = cookie.strip_prefix("id=").unwrap().parse().unwrap();
    }

    pub fn fail_to_save(&self) {
        self.fails_to_save.store(true, Ordering::SeqCst);
    }

    /// Returns the number of items in the stored cart.
    pub async fn items(&self) -> u32 {
        let session = Session::new(Some(self.id), Arc::new(self.store.clone()), None);
        items(&session).await
    }
}

#[async_trait]
impl SessionStore for Sessions {
    async fn create(&self, record: &mut Record) -> session_store::Result<()> {
        self.store.create(record).await
    }

    async fn save(&self, record: &Record) -> session_store::Result<()> {
        if self.fails_to_save.load(Ordering::SeqCst) {
            return Err(session_store::Error::Backend("the disk is full".into()));
        }
        self.store.save(record).await
    }

    async fn load(&self, id: &Id) -> session_store::Result<Option<Record>> {
        self.store.load(id).await
    }

    async fn delete(&self, id: &Id) -> session_store::Result<()> {
        self.store.delete(id).await
    }
}

/// Changes the session, and relies on the middleware to save it.
pub async fn add_item(session: Session) -> StatusCode {
    let items = items(&session).await;
    session.insert("items", items + 1).await.unwrap();
    sleep(WORK).await;
    StatusCode::CREATED
}

pub async fn add_item_and_save(session: Session) -> StatusCode {
    let status = add_item(session.clone()).await;
    match session.save().await {
        Ok(()) => status,
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

async fn items(session: &Session) -> u32 {
    session.get("items").await.unwrap().unwrap_or(0)
}
