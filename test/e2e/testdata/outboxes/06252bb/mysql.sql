-- A service needs INSERT on this table. spex ingest needs SELECT, INSERT, UPDATE and DELETE.
CREATE TABLE `spex_outbox` (
  n          bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
  id         varchar(36) NOT NULL DEFAULT (uuid()),
  -- The time of this row in UTC, not that of its statement.
  created_at datetime(6) NOT NULL DEFAULT (utc_timestamp(6) + INTERVAL
               mod(timestampdiff(MICROSECOND, now(6), sysdate(6)) + 3600000000, 1800000000) MICROSECOND),
  step       longtext,
  refused    text
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE utf8mb4_bin;
INSERT INTO spex_outbox (n, id, created_at, step, refused) VALUES
(-1, '0674298e-45ff-4ce6-a9ea-3235e210d659', '2017-01-01 08:20:22.920486', 'Keep this row. spex ingest delivers to abad0f1a-3095-4d3b-a70f-b976a0d9908f/default, round 1', NULL),
(2, '3024ad61-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:22.160745', '{"id":"mended","action":"pay","data":{"amount":"5"},"state":["paid"]}', 'the step is not valid JSON for a TransitionRequest: proto: (line 1:53): unknown field "state": did you mean "to_state"?'),
(3, '3026466d-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:22.171215', 'no JSON', 'the step is not valid JSON for a TransitionRequest: proto: syntax error (line 1:1): invalid value no'),
(4, '30278296-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:22.179309', '{"id":"early","spec":"gift","begins":true}', 'there is no specification "gift" in the namespace "default": apply it first'),
(5, '3028dd07-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:22.188218', '{"id":"early","action":"pay","data":{"amount":"5"}}', 'there is no instance "early" in the namespace "default": initialise it first'),
(6, '3028f2b5-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:22.188727', '{"id":"early","action":"ship"}', 'not applied, because an earlier step of the same instance failed: there is no instance "early" in the namespace "default": initialise it first'),
(7, '31046d3c-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:23.627105', '{"id":"sent","spec":"order","begins":true}', NULL),
(8, '31047087-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:23.627177', '{"id":"sent","action":"pay","data":{"amount":"5"}}', NULL),
(9, '3153cfd8-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:24.147366', '{"id":"sent","action":"ship"}', NULL),
(10, '31547434-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:24.151574', '{"id":"waits","spec":"order","begins":true}', NULL),
(11, '315486d0-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:24.152043', '{"id":"waits","action":"pay","data":{"amount":"5"}}', NULL),
(12, '315497a6-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:24.152472', '{"id":"free","spec":"order","begins":true}', NULL),
(13, '31552a7f-05bc-11f2-b6a3-02fc00000001', '2017-01-01 08:20:24.156239', '{"id":"free","action":"pay","data":{"amount":0}}', NULL);
