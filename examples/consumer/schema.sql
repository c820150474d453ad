CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY);
INSERT INTO accounts VALUES ('acme') ON CONFLICT DO NOTHING;

-- `payment` is not unique, so that a payment that ran twice would show.
CREATE TABLE IF NOT EXISTS entries (
    id bigserial PRIMARY KEY,
    payment text NOT NULL,
    account text NOT NULL REFERENCES accounts,
    cents bigint NOT NULL CHECK (cents > 0),
    trace_id text
);
