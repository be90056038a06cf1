-- A service needs INSERT on this table. spex ingest needs SELECT, INSERT, UPDATE and DELETE.
DO $$ BEGIN
CREATE TABLE "spex_outbox" (
  n          bigserial PRIMARY KEY,
  id         uuid NOT NULL DEFAULT gen_random_uuid(),
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  step       text,
  refused    text
) WITH (vacuum_truncate = false);
-- Whoever may insert needs the next number. This gives no access to the table.
EXECUTE 'GRANT USAGE ON SEQUENCE ' || pg_get_serial_sequence('"spex_outbox"', 'n') || ' TO PUBLIC';
END $$;
INSERT INTO spex_outbox (n, id, created_at, step, refused) VALUES
(-2, '16400759-0ade-4b3e-8fba-c216e101afb1', '2017-01-04 10:03:09.388919+05:45', 'Keep this row. It tells this outbox from others. ', NULL),
(-1, '1c1e2ffd-5fb5-45b2-a18e-008f357bd53e', '2017-01-04 10:03:09.901667+05:45', 'Keep this row. spex ingest delivers to ee0e16e0-bc74-414a-a158-6e74ca03617b/default, round 1799036289967', NULL),
(2, '7478abf4-87b8-43dc-9d17-b7d4772f366b', '2017-01-04 10:03:08.420487+05:45', '{"id":"mended","action":"pay","data":{"amount":"5"},"state":["paid"]}', 'the step is not valid JSON for a TransitionRequest: proto: (line 1:53): unknown field "state": did you mean "to_state"?'),
(3, 'dbec0731-2f10-46ca-9a4a-6271c018d2f5', '2017-01-04 10:03:08.42622+05:45', 'no JSON', 'the step is not valid JSON for a TransitionRequest: proto: syntax error (line 1:1): invalid value no'),
(4, '340882ae-fd53-4228-aaba-b6fd1c4a5ad6', '2017-01-04 10:03:08.454776+05:45', '{"id":"early","spec":"gift","begins":true}', 'there is no specification "gift" in the namespace "default": apply it first'),
(5, '538498a1-059c-4612-9103-bb6109e44223', '2017-01-04 10:03:08.45521+05:45', '{"id":"early","action":"pay","data":{"amount":"5"}}', 'there is no instance "early" in the namespace "default": initialise it first'),
(6, '355be326-8dab-42b6-9154-1cb28e02ebea', '2017-01-04 10:03:08.464944+05:45', '{"id":"early","action":"ship"}', 'not applied, because an earlier step of the same instance failed: there is no instance "early" in the namespace "default": initialise it first'),
(7, 'e54bd32c-2162-4f2a-87bc-9ee7e3a642cb', '2017-01-04 10:03:10.156748+05:45', '{"id":"sent","spec":"order","begins":true}', NULL),
(8, '73f5a262-0c4f-48bf-8e6e-b07004d75bda', '2017-01-04 10:03:10.156833+05:45', '{"id":"sent","action":"pay","data":{"amount":"5"}}', NULL),
(9, '312f2e92-2ace-4796-93f7-6aef406f0cc7', '2017-01-04 10:03:10.42447+05:45', '{"id":"sent","action":"ship"}', NULL),
(10, '6908873e-d620-45fc-81c8-1562593ffcab', '2017-01-04 10:03:10.424919+05:45', '{"id":"waits","spec":"order","begins":true}', NULL),
(11, '260f78f0-0190-4a8d-a77f-4154b879d8cd', '2017-01-04 10:03:10.425365+05:45', '{"id":"waits","action":"pay","data":{"amount":"5"}}', NULL),
(12, 'c385f360-8877-40d5-92dc-0870edcfd651', '2017-01-04 10:03:10.434707+05:45', '{"id":"free","spec":"order","begins":true}', NULL),
(13, '8b4a699a-9807-4202-aee5-9120edc316a1', '2017-01-04 10:03:10.448746+05:45', '{"id":"free","action":"pay","data":{"amount":0}}', NULL);
SELECT setval('spex_outbox_n_seq', max(n)) FROM spex_outbox;
