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
(-2, '257dc84c-cec1-4714-8b99-f5ab26d22ee3', '2017-01-09 10:02:55.056633', 'Keep this row. It tells this outbox from others. ', NULL),
(-1, 'c30db269-d428-4740-b1a5-93381af5ea7a', '2017-01-09 10:02:55.610924', 'Keep this row. spex ingest delivers to 9773db19-8375-4ac0-b2e1-ec5aaf563439/default, round 1799488975532', NULL),
(2, 'd6ace41d-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:54.747353', '{"id":"mended","action":"pay","data":{"amount":"5"},"state":["paid"]}', 'the step is not valid JSON for a TransitionRequest: proto: (line 1:53): unknown field "state": did you mean "to_state"?'),
(3, 'd6acf9af-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:54.747902', 'no JSON', 'the step is not valid JSON for a TransitionRequest: proto: syntax error (line 1:1): invalid value no'),
(4, 'd6ad5d9a-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:54.750465', '{"id":"early","spec":"gift","begins":true}', 'there is no specification "gift" in the namespace "default": apply it first'),
(5, 'd6ada746-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:54.752350', '{"id":"early","action":"pay","data":{"amount":"5"}}', 'there is no instance "early" in the namespace "default": initialise it first'),
(6, 'd6adb0f1-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:54.752593', '{"id":"early","action":"ship"}', 'not applied, because an earlier step of the same instance failed: there is no instance "early" in the namespace "default": initialise it first'),
(7, 'd7319929-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:55.617069', '{"id":"sent","spec":"order","begins":true}', NULL),
(8, 'd7319ed9-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:55.617203', '{"id":"sent","action":"pay","data":{"amount":"5"}}', NULL),
(9, 'd7724c67-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:56.041087', '{"id":"sent","action":"ship"}', NULL),
(10, 'd7725916-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:56.041404', '{"id":"waits","spec":"order","begins":true}', NULL),
(11, 'd772614f-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:56.041612', '{"id":"waits","action":"pay","data":{"amount":"5"}}', NULL),
(12, 'd7726af8-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:56.041860', '{"id":"free","spec":"order","begins":true}', NULL),
(13, 'd772748a-0c13-11f2-8245-02fc00000001', '2017-01-09 10:02:56.042105', '{"id":"free","action":"pay","data":{"amount":0}}', NULL);
