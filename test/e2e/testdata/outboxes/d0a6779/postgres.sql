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
(-2, '72cbd048-bbf3-4f4b-8bd5-2a48622f7f56', '2017-01-09 15:47:56.9931+05:45', 'Keep this row. It tells this outbox from others. ', NULL),
(-1, 'cf9d40df-b4c1-4723-a41e-c49c0c7f6e4c', '2017-01-09 15:47:57.574477+05:45', 'Keep this row. spex ingest delivers to 2712aebd-f6b4-4dcc-8319-6303beb4af02/default, round 1799488977517', NULL),
(2, '314fc429-23ea-42bb-a1a8-2a77e2a6c8c9', '2017-01-09 15:47:56.734528+05:45', '{"id":"mended","action":"pay","data":{"amount":"5"},"state":["paid"]}', 'the step is not valid JSON for a TransitionRequest: proto: (line 1:53): unknown field "state": did you mean "to_state"?'),
(3, 'fca80ec9-8d35-431b-a288-77955fd66882', '2017-01-09 15:47:56.73488+05:45', 'no JSON', 'the step is not valid JSON for a TransitionRequest: proto: syntax error (line 1:1): invalid value no'),
(4, '98ef7081-aa76-47f2-8140-ec4964574957', '2017-01-09 15:47:56.735152+05:45', '{"id":"early","spec":"gift","begins":true}', 'there is no specification "gift" in the namespace "default": apply it first'),
(5, 'd51e7035-4067-41bd-ad5d-1bba4147c31f', '2017-01-09 15:47:56.735361+05:45', '{"id":"early","action":"pay","data":{"amount":"5"}}', 'there is no instance "early" in the namespace "default": initialise it first'),
(6, 'b5646697-ae4b-4ef9-a4c0-20159a656de7', '2017-01-09 15:47:56.735627+05:45', '{"id":"early","action":"ship"}', 'not applied, because an earlier step of the same instance failed: there is no instance "early" in the namespace "default": initialise it first'),
(7, '172fc493-5db2-4fe8-a26e-3df9133d30de', '2017-01-09 15:47:57.81253+05:45', '{"id":"sent","spec":"order","begins":true}', NULL),
(8, '2c955271-1d9d-479b-b82e-0c72116a73cf', '2017-01-09 15:47:57.812612+05:45', '{"id":"sent","action":"pay","data":{"amount":"5"}}', NULL),
(9, '12baa89e-c326-4b33-b34f-16424562029f', '2017-01-09 15:47:58.05913+05:45', '{"id":"sent","action":"ship"}', NULL),
(10, '16cc5ec4-cc30-42ed-8b88-bc5eeb82f366', '2017-01-09 15:47:58.063711+05:45', '{"id":"waits","spec":"order","begins":true}', NULL),
(11, '51576c1f-bfb2-48ea-9c87-a3097284ad75', '2017-01-09 15:47:58.074392+05:45', '{"id":"waits","action":"pay","data":{"amount":"5"}}', NULL),
(12, 'd2dcce9f-74ed-4aa9-b6a3-f86783b0becd', '2017-01-09 15:47:58.081469+05:45', '{"id":"free","spec":"order","begins":true}', NULL),
(13, '80d61fcc-7a91-457d-aad6-c2804cba4ef4', '2017-01-09 15:47:58.087253+05:45', '{"id":"free","action":"pay","data":{"amount":0}}', NULL);
SELECT setval('spex_outbox_n_seq', max(n)) FROM spex_outbox;
