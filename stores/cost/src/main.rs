//! Places orders for `measure.py`.
//!
//! `place_orders SERVER DATABASE sqlx|deadpool shared|unshared|plain direct|MILLISECONDS`
//!
//! `shared` calls `Database::shared_connections`, `unshared` does not, and `plain` is one `INSERT`.
//!
//! Each line of the input has a number of orders, and a number of customers that place them. The
//! reply has the seconds that they took, and the packets that were sent to the server so far.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use mainstay_postgres::Database;
use mainstay_postgres_cost::{Books, Shop, order_id};
use mainstay_store_tests::{Distance, Route};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tower::BoxError;

#[derive(Clone)]
enum Way<B> {
    Safe(Arc<Shop<B>>),
    Plain(B),
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [server, database, driver, way, distance] = &arguments[..] else {
        return Err(
            "usage: SERVER DATABASE sqlx|deadpool shared|unshared|plain direct|MILLISECONDS".into(),
        );
    };
    let server = server.parse()?;
    let route = route(server, distance).await?;
    let server = route.as_ref().map_or(server, Route::address);
    match driver.as_str() {
        "sqlx" => serve(sqlx::PgPool::pool_for(server, database)?, way, route).await,
        "deadpool" => {
            let pool = deadpool_postgres::Pool::pool_for(server, database)?;
            serve(pool, way, route).await
        }
        _ => Err(format!("the driver is {driver}; use sqlx or deadpool").into()),
    }
}

async fn route(server: SocketAddr, distance: &str) -> Result<Option<Route>, BoxError> {
    if distance == "direct" {
        return Ok(None);
    }
    let distance = Distance {
        round_trip: Duration::from_millis(distance.parse()?),
        login: Duration::ZERO,
    };
    Ok(Some(Route::new(server, distance).await))
}

async fn serve<B: Books>(books: B, way: &str, route: Option<Route>) -> Result<(), BoxError> {
    let way = match way {
        "shared" => Way::Safe(Arc::new(Shop::open(books).await?)),
        "unshared" => {
            let database = Database::new(books.clone()).prepared();
            Way::Safe(Arc::new(Shop::with_database(books, database).await?))
        }
        "plain" => {
            books.create_table().await?;
            Way::Plain(books)
        }
        _ => return Err(format!("the way is {way}; use shared, unshared or plain").into()),
    };
    let mut lines = BufReader::new(stdin()).lines();
    let mut placed = 0;
    while let Some(line) = lines.next_line().await? {
        let (orders, customers) = line.split_once(' ').ok_or("a line needs two numbers")?;
        let orders = orders.parse()?;
        let began = Instant::now();
        place(&way, orders, customers.parse()?).await?;
        placed += orders;
        if let Way::Safe(shop) = &way {
            shop.delivered(placed).await?;
        }
        let packets = route.as_ref().map_or(0, Route::requests);
        println!("{} {packets}", began.elapsed().as_secs_f64());
    }
    Ok(())
}

async fn place<B: Books>(way: &Way<B>, orders: usize, customers: usize) -> Result<(), BoxError> {
    let begun = Arc::new(AtomicUsize::new(0));
    let mut tasks = JoinSet::new();
    for _ in 0..customers {
        let way = way.clone();
        let begun = Arc::clone(&begun);
        tasks.spawn(async move {
            while begun.fetch_add(1, Relaxed) < orders {
                match &way {
                    Way::Safe(shop) => shop.order().await?,
                    Way::Plain(books) => books.insert(&order_id(), "tea").await?,
                }
            }
            Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect()
}
