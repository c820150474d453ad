CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY);
INSERT INTO accounts VALUES ('acme') ON CONFLICT DO NOTHING;

-- `payment` is unique, because the broker can redeliver a message after its key has expired.
CREATE TABLE IF NOT EXISTS entries (
    id bigserial PRIMARY KEY,
    payment text NOT NULL UNIQUE,
    account text NOT NULL REFERENCES accounts,
    cents bigint NOT NULL CHECK (cents > 0),
    trace_id text
);
