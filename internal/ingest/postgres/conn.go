package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// answerTime is how long a server may take to accept a connection or to answer a short query.
const answerTime = 30 * time.Second

// The error codes of PostgreSQL that need more than another attempt.
const (
	codeNoLogin     = "28000"
	codeBadPassword = "28P01"
	codeNoDatabase  = "3D000"
	codeNoRight     = "42501"
	codeUndefined   = "42704"
	codeBadSetting  = "22023"
	codeInUse       = "55006"
	codeProtocol    = "08P01"
	codeUnsupported = "0A000"
)

// codeOf returns the code of an error of the server, or "".
func codeOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// A fatal error ends the run. Any other is an outage.
type fatal struct{ error }

func (f fatal) Unwrap() error { return f.error }

// connect opens an ordinary connection, or one for replication.
func (s *reader) connect(ctx context.Context, replication bool) (*pgconn.PgConn, error) {
	c := s.url.Copy()
	if replication {
		c.RuntimeParams["replication"] = "database"
		c.RuntimeParams["idle_session_timeout"] = "0" // it waits while a dry run reads the rows
	}
	c.DialFunc = s.lines.dialer(c.DialFunc)
	inputs := map[*pgproto3.Frontend]*sieve{} // each attempt has one
	c.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		input := newSieve(r)
		frontend := pgproto3.NewFrontend(input, w)
		inputs[frontend] = input
		return frontend
	}
	conn, err := Connect(ctx, c)
	if codeOf(err) == codeUnsupported { // the server cannot convert MULE_INTERNAL to UTF-8
		c.RuntimeParams["client_encoding"] = "SQL_ASCII"
		conn, err = Connect(ctx, c)
	}
	code := codeOf(err)
	if err != nil { // pgx gives each attempt a line
		text := strings.NewReplacer("\n\t", " ", "\n", "; ").Replace(err.Error())
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok { // it may follow an attempt with TLS that the server lacks
			text = refusal.Message + " (" + text + ")"
		}
		err = errors.New(text)
	}
	switch {
	case code == codeUndefined || code == codeBadSetting:
		// The server's message quotes the parameter, which may be the tail of a password.
		return nil, fatal{fmt.Errorf("the server refuses a parameter of the connection string in %s, or is older than PostgreSQL 15: its log names the parameter", s.URLEnv)}
	case code == codeProtocol && strings.Contains(err.Error(), "unsupported startup parameter"):
		// Its message quotes the parameter too.
		if err = fmt.Errorf("%s leads to a pooler, such as PgBouncer, which refuses the settings of the session: %s", s.URLEnv, avoidPooler); !s.connected {
			return nil, fatal{err}
		}
		return nil, err
	case !s.connected && (code == codeNoLogin || code == codeBadPassword || code == codeNoDatabase || code == codeNoRight):
		return nil, fatal{fmt.Errorf("%w: correct %s", err, s.URLEnv)}
	case err != nil:
		return nil, err
	}
	conn.CustomData()[sieveKey] = inputs[conn.Frontend()]
	if err := s.prepareSession(ctx, conn); err != nil {
		hangUp(conn)
		return nil, fmt.Errorf("prepare the session: %w", err)
	}
	return conn, nil
}

// prepareSession makes the settings that depend on the server, and has the connection watched.
func (s *reader) prepareSession(ctx context.Context, conn *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	// Servers before 17 lack transaction_timeout, and would refuse it at the login. A pooler, which has process ids of its own, could pass
	// the setting on to the application.
	sql := fmt.Sprintf("select set_config('transaction_timeout', '0', false) where current_setting('transaction_timeout', true) <> '0' and pg_backend_pid() = %d;", conn.PID())
	// Such a database may hold any bytes, and would refuse to send them as UTF-8.
	if conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
		sql += "set client_encoding = 'SQL_ASCII';"
	}
	results, err := conn.Exec(ctx, sql+backendSQL).ReadAll()
	if err != nil {
		return err
	}
	for _, row := range results[len(results)-1].Rows {
		s.lines.add(conn, backend{pid: string(row[0]), began: string(row[1])})
	}
	// Otherwise a backend that waits for a lock outlives a killed process, and keeps its temporary slot.
	sql = fmt.Sprintf("select set_config('client_connection_check_interval', '1s', false) where pg_backend_pid() = %d", conn.PID())
	if err := conn.Exec(ctx, sql).Close(); codeOf(err) != codeBadSetting { // a server on Windows refuses it
		return err
	}
	return nil
}

// armClientCheck goes right before a command of replication that may wait. Only SQL starts the timer of
// client_connection_check_interval, and the timer stops while the connection is idle.
func armClientCheck(ctx context.Context, conn *pgconn.PgConn) error {
	return conn.Exec(ctx, "select").Close()
}

// hangUp closes a connection, and lets it cancel a command that still runs.
func hangUp(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_ = conn.Close(ctx) // the socket is closed in any case
	select {
	case <-conn.CleanupDone():
	case <-ctx.Done():
	}
}

// A db is an ordinary connection for short queries. It may be used concurrently.
type db struct {
	mu      sync.Mutex // guards conn and letters
	conn    *pgconn.PgConn
	letters *alphabet
}

// query returns the rows of a statement, whose columns are named like the fields of T.
func query[T any](ctx context.Context, d *db, sql string, args ...any) ([]T, error) {
	params := make([][]byte, len(args))
	for i, a := range args {
		params[i] = fmt.Append([]byte{}, a)
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	d.mu.Lock()
	defer d.mu.Unlock()
	result := d.conn.ExecParams(ctx, "select row_to_json(q) from ("+sql+") q", params, nil, nil, nil).Read()
	if result.Err != nil {
		return nil, result.Err
	}
	rows := make([]T, len(result.Rows))
	for i, row := range result.Rows {
		if err := json.Unmarshal(row[0], &rows[i]); err != nil {
			return nil, fmt.Errorf("read the server's answer: %w", err)
		}
	}
	return rows, nil
}

// queryRow is query for a statement that always has one row.
func queryRow[T any](ctx context.Context, d *db, sql string, args ...any) (row T, err error) {
	rows, err := query[T](ctx, d, sql, args...)
	if err != nil {
		return row, err
	}
	if len(rows) != 1 {
		return row, fmt.Errorf("the server answered with %d rows instead of one", len(rows))
	}
	return rows[0], nil
}

// identifier quotes a name for SQL.
func identifier(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// literal quotes a text for SQL and for the commands of replication.
func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
