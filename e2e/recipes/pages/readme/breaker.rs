use std::future::ready;
use std::io;

use mainstay::breaker::{BreakerConfig, State};
use mainstay::stack::Stack;
use mainstay::{ConfigError, breaker::Window};

use crate::ms;

/// Makes one attempt for each letter, where `x` fails. Returns the attempt that opens the circuit.
async fn opens_at(results: &str) -> Result<Option<usize>, ConfigError> {
    let config = BreakerConfig::textbook(ms(30_000))
        .failure_ratio(0.5)
        .window(Window::Count { calls: 10 });
    let stack = Stack::plain_client("stock").breaker(config);
    let stack = stack.without_retry().build()?;
    for (attempt, letter) in (1..).zip(results.chars()) {
        let result = || match letter {
            'x' => Err(io::Error::other("down")),
            _ => Ok(()),
        };
        _ = stack.run(|| ready(result())).await;
        if stack.handle().breaker().unwrap().state() == State::Open {
            return Ok(Some(attempt));
        }
    }
    Ok(None)
}

#[tokio::test(start_paused = true)]
async fn circuit_opens_at_a_failure_if_five_of_ten_failed() {
    for (results, expected) in [
        ("xxxxxxxxxx", Some(10)),
        (".x.x.x.x.x", Some(10)),
        // The tenth attempt succeeds, so only the next failure opens the circuit.
        ("x.x.x.x.x.x", Some(11)),
        ("....................xxxxx", Some(25)),
        ("xxxx......xxxx......xxxx", None),
    ] {
        assert_eq!(opens_at(results).await.unwrap(), expected, "{results}");
    }
}
