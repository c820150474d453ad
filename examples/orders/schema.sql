-- Each start sends this file in one message, so PostgreSQL runs it as one transaction.

-- Hides the notices that the tables exist already.
SET LOCAL client_min_messages = warning;
-- Another replica may need long to build an index.
SET LOCAL statement_timeout = 0;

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

-- `CREATE INDEX` locks the table even if the index exists. It would wait for a vacuum, and all
-- bookings would wait behind it.
DO $$ BEGIN
    IF to_regclass('orders_by_day') IS NULL THEN
        CREATE INDEX IF NOT EXISTS orders_by_day ON orders (day);
    END IF;
END $$;

-- The leader's job keeps these sums up to date.
CREATE TABLE IF NOT EXISTS sales (day date PRIMARY KEY, cents bigint NOT NULL);
