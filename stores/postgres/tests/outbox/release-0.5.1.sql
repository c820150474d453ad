-- The rows after a failure with a requested delay: `settled_at` has the end of that delay.
UPDATE outbox_messages SET attempts = 7, error = 'limited', settled_at = now() + interval '30 min'
WHERE key = 'limited';
UPDATE outbox_queues SET due = now() + interval '3 hours' WHERE key = 'limited';
