SET LOCAL client_min_messages = warning;

-- Replicas start at the same time, and `IF NOT EXISTS` alone fails then.
SELECT pg_advisory_xact_lock(hashtextextended('orders schema', 0));

-- The booked orders. A row keeps a late duplicate from being charged or refunded, so never delete one
-- while a customer could still send its idempotency key.
CREATE TABLE IF NOT EXISTS orders (
    id text PRIMARY KEY,
    customer text NOT NULL,
    item text NOT NULL,
    cents bigint NOT NULL,
    day date NOT NULL DEFAULT current_date
);
CREATE INDEX IF NOT EXISTS orders_by_day ON orders (day);

-- The leader's job keeps these sums up to date.
CREATE TABLE IF NOT EXISTS sales (day date PRIMARY KEY, cents bigint NOT NULL);
