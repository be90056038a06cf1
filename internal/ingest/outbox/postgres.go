package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/postgres"
)

// The step is text, since jsonb would fail the service's transaction for a malformed step. A vacuum that shortens the file would block inserts.
// The column n is no identity, which Rails leaves out of schema.rb. Unlike an identity, a serial column needs a right on its sequence.
// Both are one statement, since some drivers run no more at a time.
var postgresSQL = dialect{
	create: `DO $$ BEGIN
CREATE TABLE %[1]s (
  n          bigserial PRIMARY KEY,
  id         uuid NOT NULL DEFAULT gen_random_uuid(),
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  step       text,
  refused    text
) WITH (vacuum_truncate = false);
-- Whoever may insert needs the next number. This gives no access to the table.
EXECUTE 'GRANT USAGE ON SEQUENCE ' || pg_get_serial_sequence('%[1]s', 'n') || ' TO PUBLIC';
END $$;
`,
	quote:       `"`,
	now:         "statement_timestamp()",
	unlessThere: "on conflict do nothing",
	deleteRows:  "delete",
	covering:    func(n []int64) string { return fmt.Sprintf("n between %d and %d", n[0], n[len(n)-1]) },
	micros:      postgresMicros,
	literal:     func(text string) string { return "E'" + postgresEscapes.Replace(text) + "'" },

	server:       postgresMicros("pg_postmaster_start_time()"),
	installation: "(select system_identifier from pg_control_system())",
	takesWrites:  postgres.TakesWritesSQL,
	stopsWriters: true,

	findWriters: func(table string) string {
		return fmt.Sprintf(`select %s, l.virtualtransaction from pg_database d
			left join pg_locks l on l.database = d.oid and l.relation = '%s'::regclass and l.mode = 'RowExclusiveLock'
			where d.datname = current_database()`, postgresMicros("statement_timestamp()"), table)
	},
	findCache: `select seqrelid::regclass from pg_sequence where seqcache > 1 and seqrelid in (
		select pg_get_serial_sequence('%[1]s', 'n')::regclass::oid union
		select refobjid from pg_depend join pg_attrdef a on classid = 'pg_attrdef'::regclass and objid = a.oid where adrelid = '%[1]s'::regclass)`,
}

var postgresEscapes = strings.NewReplacer(`\`, `\\`, `'`, `''`)

func postgresMicros(time string) string {
	return fmt.Sprintf("(case when %[1]s between '1970-01-01' and '9999-01-01' then (extract(epoch from %[1]s) * 1000000)::bigint end)", time)
}

// postgresSettings go with each statement, since a pooler shares the session with services. A serializable reader could fail their
// transactions. The statistics of an outbox are never right, so the planner is told to use the key.
const postgresSettings = `set transaction isolation level read committed; set local statement_timeout = '30s';
set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off; `

func postgresTable(variable, url string) (Table, error) {
	config, err := postgres.ParseURL(variable, url)
	if err != nil {
		return Table{}, err
	}
	config.RuntimeParams["client_encoding"] = "UTF8"
	config.RuntimeParams["application_name"] = cmp.Or(config.RuntimeParams["application_name"], "spex_ingest")
	connect := func(ctx context.Context) (connection, error) {
		conn, err := postgres.Connect(ctx, config.Copy())
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusesParameter(refusal) {
			return nil, mistake{refusal, correctParameter}
		}
		return postgresConnection{conn}, explainPostgres(err)
	}
	hasMoved := func(ctx context.Context, open connection) bool {
		plain, ok := open.(postgresConnection)
		if !ok { // a brief connection follows by itself
			return false
		}
		moved, _ := postgres.HasMoved(ctx, config, plain.conn, tendEvery) // the next statement meets the error
		return moved
	}
	return Table{dialect: &postgresSQL, database: cmp.Or(config.Database, config.User), connect: connect, hasMoved: hasMoved}, nil
}

// refusesParameter reports whether a login has failed for an unknown setting, a bad value, or a setting that no session may change.
func refusesParameter(refusal *pgconn.PgError) bool {
	if refusal.Code == "08P01" { // PgBouncer has one code for all its errors
		return strings.HasPrefix(refusal.Message, "unsupported startup parameter")
	}
	return refusal.Code == "42704" || refusal.Code == "22023" || refusal.Code == "55P02"
}

type postgresConnection struct{ conn *pgconn.PgConn }

// run sends one message, whose statements are one transaction. It prepares nothing.
func (c postgresConnection) run(ctx context.Context, statement string) (rows [][]string, err error) {
	settings := postgresSettings
	// Such a database holds any bytes, and cuts a text within a character. It would refuse to send the result as UTF-8.
	if c.conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
		settings += "set local client_encoding = 'SQL_ASCII'; "
	}
	results := c.conn.Exec(ctx, settings+statement)
	for results.NextResult() {
		result := results.ResultReader()
		for result.NextRow() {
			rows = append(rows, texts(result.Values()))
		}
		_, _ = result.Close() // results has the error too
	}
	return rows, explainPostgres(results.Close())
}

func (c postgresConnection) close() {
	ctx, cancel := context.WithTimeout(context.Background(), stopPatience)
	defer cancel()
	_ = c.conn.Close(ctx) // nothing is open
}

// postgresAdvice has the advice for the codes of mistakes.
var postgresAdvice = map[string]string{
	"28000": correctURL, "28P01": correctURL, "3D000": correctURL,
	"3F000": createTable, "42P01": createTable, "42703": createTable, "42883": createTable,
	"42501": grantRights,
}

func explainPostgres(err error) error {
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && postgresAdvice[refusal.Code] != "" {
		return mistake{refusal, postgresAdvice[refusal.Code]}
	}
	return err
}
