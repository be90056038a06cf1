package ingest

// sourceKeysHelp describes jsonl.Config and kafka.Config for those who write a mapping.
const sourceKeysHelp = `
The keys of the source jsonl:

  file             a path from the working directory, a pattern such as logs/app-*.json,
                   or "-" for standard input
  follow           true waits for more lines. Without it, the input may also be gzip,
                   UTF-16, a JSON array or indented objects
  rotated          with follow: a pattern for the rotated files, such as old/app.log.*
  state_dir        remembers what was read (default: spex/ingest in $XDG_STATE_HOME, or
                   in ~/.local/state)
  skip_duplicates  true counts identical lines once, even if they are two real events
  max_line_bytes   a longer line is a bad record (default 1 MiB, at most 64 MiB)

The keys of the source kafka:

  brokers, topics  lists of addresses and of names, without patterns
  envelope         json (default), cloudevents, debezium or flattened
  group            the consumer group (default: spex-NAME)
  since            where a new group, a dry run or --read-again begins: 2026-01-02 or
                   RFC 3339 (default: the oldest record)
  session_timeout  how long the partitions of a dead copy stay unread (default 15s)
  tls              ca, cert, key and server_name; {} trusts the system's authorities
  sasl             mechanism (PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512), username or
                   username_env, and password_env or password_file
  types            for Debezium without schemas, the type of each encoded column:
                   Decimal(SCALE), VariableScaleDecimal, Timestamp, MicroTimestamp,
                   NanoTimestamp, Date, Time, MicroTime, NanoTime or Json
  max_stall        for Debezium without heartbeats, how far a silent connector is behind
                   at most, such as 1m. In a longer stall, deadlines can seem missed

A record from Kafka may have up to 4 MiB. e._kafka has its topic, partition, offset, key and
headers. Its timestamp is the event time, unless the envelope or the mapping gives one.
With cloudevents, e is the event, as in e.subject, e.type and e.data.

With flattened, e is the row with its added fields, such as e.__op. Keep the prefix __, and
put op, snapshot, name, db, source.ts_ms and table into the connector's add.fields. Add these
fields too, so that changes have the order of their log, and a repeated one counts once:

  PostgreSQL       lsn, source.ts_us
  MySQL, MariaDB   gtid, file, pos, row, server_id, transaction.id
  SQL Server       commit_lsn, change_lsn, event_serial_no
  MongoDB          ord, and collection instead of table

Changes from other databases need an event_id in the mapping. Those from MongoDB need it only
in transactions, or with flattened.`
