-- Rows of the tables that fa59e563 has added, and calls of its functions as its processes make them.
-- It follows versions 1 and 2 of the migrations. This file never changes.
INSERT INTO mainstay.idempotency VALUES
    -- The lease has ended in this table, and was renewed in the other.
    (decode(repeat('01', 32), 'hex'), decode(repeat('f0', 32), 'hex'),
        decode(repeat('aa', 16), 'hex'), 1, now() - interval '1 hour', now() + interval '1 day',
        NULL, NULL);
INSERT INTO mainstay.idempotency_renewals VALUES
    (decode(repeat('01', 32), 'hex'), decode(repeat('aa', 16), 'hex'),
        now() + interval '1 hour', now() + interval '1 day');
-- Calls
SELECT mainstay.finish(decode(repeat('02', 32), 'hex'), decode(repeat('f0', 32), 'hex'),
    decode(repeat('aa', 16), 'hex'), NULL, 'too_large', 86400000000, 5000);

INSERT INTO mainstay.leases VALUES ('held', 41, NULL, 7, now() + interval '1 hour')
    ON CONFLICT DO NOTHING;
SELECT mainstay.fence('held', 41, 5000);

SELECT mainstay.stage('billing', 'orders', 'order-7', 'first', '{x}', '{"\\x00ff"}');
SELECT mainstay.stage('billing', 'orders', 'order-7', 'second');
SELECT mainstay.stage('billing', 'orders', NULL, 'without a key');
SELECT mainstay.stage('other', 'orders', NULL, 'of another outbox');
