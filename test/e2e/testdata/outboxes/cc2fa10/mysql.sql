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
(-2, 'cf100d3c-9d4f-4cd1-9439-f6ba482bff58', '2017-01-04 04:18:06.600714', 'Keep this row. It tells this outbox from others. ', NULL),
(-1, 'd0dea718-d013-44cd-8163-95676dfd200c', '2017-01-04 04:18:06.948035', 'Keep this row. spex ingest delivers to 5c76164f-c71d-48b6-999e-3057911cad8c/default, round 1799036287047', NULL),
(2, 'd74c6198-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:06.239587', '{"id":"mended","action":"pay","data":{"amount":"5"},"state":["paid"]}', 'the step is not valid JSON for a TransitionRequest: proto: (line 1:53): unknown field "state": did you mean "to_state"?'),
(3, 'd74cba3a-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:06.241857', 'no JSON', 'the step is not valid JSON for a TransitionRequest: proto: syntax error (line 1:1): invalid value no'),
(4, 'd74cc769-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:06.242192', '{"id":"early","spec":"gift","begins":true}', 'there is no specification "gift" in the namespace "default": apply it first'),
(5, 'd74cd584-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:06.242553', '{"id":"early","action":"pay","data":{"amount":"5"}}', 'there is no instance "early" in the namespace "default": initialise it first'),
(6, 'd74ce5d2-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:06.242971', '{"id":"early","action":"ship"}', 'not applied, because an earlier step of the same instance failed: there is no instance "early" in the namespace "default": initialise it first'),
(7, 'd7d23acf-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.116784', '{"id":"sent","spec":"order","begins":true}', NULL),
(8, 'd7d23ddc-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.116849', '{"id":"sent","action":"pay","data":{"amount":"5"}}', NULL),
(9, 'd7fd5e25-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.399493', '{"id":"sent","action":"ship"}', NULL),
(10, 'd7fd68c9-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.399755', '{"id":"waits","spec":"order","begins":true}', NULL),
(11, 'd7fd6f81-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.399926', '{"id":"waits","action":"pay","data":{"amount":"5"}}', NULL),
(12, 'd7fe1dd7-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.404397', '{"id":"free","spec":"order","begins":true}', NULL),
(13, 'd7fe2b86-07f5-11f2-9e2a-02fc00000001', '2017-01-04 04:18:07.404743', '{"id":"free","action":"pay","data":{"amount":0}}', NULL);
