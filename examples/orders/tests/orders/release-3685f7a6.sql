-- Rows that the example of 0.1.3 has written. Both customers have used the idempotency key `1`.

-- A booked order, whose saga and key are forgotten.
INSERT INTO orders (id, customer, item, cents)
VALUES ('7d645a75ec71f3eaccbc246e3a9f3e3b14aa1ef8518a8647c8d052f90d6942ee', 'ada', 'tea', 450);

-- A paid order that cannot be booked, because its item has a NUL.
INSERT INTO mainstay.sagas
    (name, id, version, fingerprint, revision, status, claims, step, reason, data, due)
VALUES (
    'checkout', '9ca5af5e98df989c07c387684579beac3c1d355d514fea750fd87555def23e46', 1,
    '55fa734c39305dea5183e74b45d5f204', 2821758568345107639, 'running', 0, 'book',
    'error returned from database: invalid byte sequence for encoding "UTF8": 0x00',
    convert_to('{"format":1,"steps":["reserve","charge","book"],"undoing":null,"unsure":true,'
        '"failures":3,"failing_millis":3607,'
        '"earlier":{"$trace":["00-ee3c089ac50d58b916102361fd9f52c0-61d0b73276125bcc-01",""]},'
        '"state":{"customer":"bob","item":"te\u0000a","cents":450}}', 'UTF8'),
    now()
);
