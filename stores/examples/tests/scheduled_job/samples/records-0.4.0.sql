-- The rows of two jobs named `report`, at the Unix time 1800000000. This file never changes.
INSERT INTO mainstay.idempotency VALUES
    -- The nightly job, at 02:00, is complete.
    ('\x97700b02e46a7edc3095333692b5130178cdb9c5b4009d782e2d66d366ff942a',
        '\x97700b02e46a7edc3095333692b5130178cdb9c5b4009d782e2d66d366ff942a',
        '\x00000000000000000000000000000001', 1, NULL, now() + interval '100 days',
        NULL, 'by_handler'),
    -- The leader of the hourly job was lost during its run.
    ('\x8b444ae23069353c0d98871361e533585fb9207cd5dc200d7bb5ddf1d407e355',
        '\x8b444ae23069353c0d98871361e533585fb9207cd5dc200d7bb5ddf1d407e355',
        '\x00000000000000000000000000000001', 1, now() + interval '1 second',
        now() + interval '100 hours', NULL, NULL);
