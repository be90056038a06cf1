//go:build e2e && linux

package e2e

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/spexio/spex/internal/testkit/mysqltest"
	"github.com/spexio/spex/internal/testkit/pgtest"
)

var outboxSetUps = []string{"postgres", "pgbouncer", "mariadb", "mysql"}

// An outboxServer is the database server of one set-up. Its time zone is not UTC.
type outboxServer struct {
	// Either postgres or mysql is set.
	postgres *pgtest.Server
	mysql    *mysqltest.Server
	// addr is where services and relays connect.
	addr      string
	databases atomic.Int64
}

func startOutboxServer(t testing.TB, setUp string) *outboxServer {
	s := &outboxServer{}
	var err error
	switch setUp {
	case "mariadb":
		err = s.startMySQL(t, mysqltest.MariaDB)
	case "mysql":
		err = s.startMySQL(t, mysqltest.MySQL)
	default:
		err = s.startPostgres(t, setUp == "pgbouncer")
	}
	if errors.Is(err, pgtest.ErrNotInstalled) || errors.Is(err, pgtest.ErrNoPooler) || errors.Is(err, mysqltest.ErrNotInstalled) {
		t.Skip("NOT TESTED:", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// startPrimary starts a server that can have replicas. PostgreSQL can also be the source of a mapping.
func startPrimary(t *testing.T, setUp string) *outboxServer {
	s := &outboxServer{}
	if setUp == "postgres" {
		s.postgres = startPostgres(t, "timezone=Asia/Kathmandu")
		s.addr = "127.0.0.1:" + s.postgres.Port
	} else {
		server, err := mysqltest.NewPrimary(map[string]mysqltest.Product{"mariadb": mysqltest.MariaDB, "mysql": mysqltest.MySQL}[setUp])
		if errors.Is(err, mysqltest.ErrNotInstalled) {
			t.Skip("NOT TESTED:", err)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)
		s.mysql, s.addr = server, server.Addr
	}
	createUser := s.pick("create user relay password 'secret'", "create user relay identified by 'secret'")
	if err := s.script(s.pick("postgres", "mysql"), createUser); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *outboxServer) startMySQL(t testing.TB, product mysqltest.Product, options ...string) error {
	server, err := mysqltest.New(product, append(options, "--default-time-zone=-07:00")...)
	if err != nil {
		return err
	}
	t.Cleanup(server.Close)
	s.mysql, s.addr = server, server.Addr
	return server.Exec("mysql", "create user relay identified by 'secret'")
}

func (s *outboxServer) startPostgres(t testing.TB, pooled bool) error {
	server, err := pgtest.New("timezone=Asia/Kathmandu", "wal_level=replica")
	if err != nil {
		return err
	}
	t.Cleanup(server.Close)
	s.postgres, s.addr = server, "127.0.0.1:"+server.Port
	if pooled {
		pooler, err := server.Pooler("secret", "relay")
		if err != nil {
			return err
		}
		t.Cleanup(pooler.Kill)
		s.addr = pooler.Addr
	}
	_, err = server.Exec("postgres", "create user relay password 'secret'")
	return err
}

// notOnSetUps names the set-ups on which a scenario makes no sense. A pooler has connections of its own to the database.
var notOnSetUps = map[string]string{
	"dev-with-new-database": "pgbouncer", "ended-connections": "pgbouncer", "sql-ascii": "mariadb mysql", "sequence-cache": "mariadb mysql",
}

// pick returns the text for the dialect of the server.
func (s *outboxServer) pick(postgres, mysql string) string {
	if s.postgres != nil {
		return postgres
	}
	return mysql
}

// script runs statements as the superuser, in the client that comes with the server.
func (s *outboxServer) script(database, text string) error {
	if s.mysql != nil {
		return s.mysql.Exec(database, text)
	}
	cmd := exec.Command(filepath.Join(s.postgres.Bin, "psql"), "-X", "-v", "ON_ERROR_STOP=1", s.postgres.URL(database))
	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("psql: %w\n%s", err, out)
	}
	return nil
}

// dump returns a script that puts the tables back as they are now.
func (s *outboxServer) dump(database string) (string, error) {
	if s.mysql != nil {
		return s.mysql.Dump(database)
	}
	out, err := exec.Command(filepath.Join(s.postgres.Bin, "pg_dump"), "--clean", s.postgres.URL(database)).Output()
	return string(out), err
}

func (s *outboxServer) crash() error {
	if s.mysql != nil {
		s.mysql.Kill()
		return nil
	}
	return s.postgres.Stop(syscall.SIGQUIT)
}

func (s *outboxServer) restart() error {
	if s.mysql != nil {
		return s.mysql.Start()
	}
	return s.postgres.Start()
}

// An outboxDatabase has the table that Spex prints. The user of the relay has rights on that table alone.
type outboxDatabase struct {
	*outboxServer
	tb       testing.TB
	name     string
	relayURL string
	// service says how the service connects, and db is such a connection.
	service serviceDatabase
	db      *sql.DB
}

func (s *outboxServer) newDatabase(t testing.TB) *outboxDatabase {
	d := &outboxDatabase{outboxServer: s, tb: t, name: fmt.Sprint("shop", s.databases.Add(1))}
	dialect := s.pick("postgres", "mysql")
	d.relayURL = fmt.Sprintf("%s://relay:secret@%s/%s", dialect, s.addr, d.name)
	source := s.pick("postgres://postgres:secret@%s/%s?default_query_exec_mode=exec", "root@tcp(%s)/%s?interpolateParams=true")
	d.service = serviceDatabase{Driver: s.pick("pgx", "mysql"), Source: fmt.Sprintf(source, s.addr, d.name)}
	d.must(s.script(dialect, "create database "+d.name))
	d.createOutbox("spex_outbox")
	db, err := d.service.open()
	d.must(err)
	t.Cleanup(func() { _ = db.Close() })
	d.db = db
	return d
}

// startReplica returns an asynchronous replica that has all commits so far.
func (d *outboxDatabase) startReplica() *outboxServer {
	if d.mysql != nil {
		replica, err := d.mysql.Replica()
		d.must(err)
		d.tb.Cleanup(replica.Close)
		return &outboxServer{mysql: replica, addr: replica.Addr}
	}
	replica, err := d.postgres.Standby()
	d.must(err)
	d.tb.Cleanup(replica.Close)
	return &outboxServer{postgres: replica, addr: "127.0.0.1:" + replica.Port}
}

// recreate replaces the database by an empty one, with options for CREATE DATABASE.
func (d *outboxDatabase) recreate(options string) {
	d.db.SetMaxIdleConns(0)
	d.must(d.script(d.pick("postgres", "mysql"), fmt.Sprintf("drop database %s; create database %[1]s %s;", d.name, options)))
}

func (d *outboxDatabase) createOutbox(table string) {
	printed, err := exec.Command(binary, "outbox", "sql", d.pick("postgres", "mysql"), "--table", table).Output()
	d.must(err)
	d.must(d.script(d.name, string(printed)+"grant select, insert, update, delete on "+table+" to relay;"))
}

func (d *outboxDatabase) must(err error) {
	d.tb.Helper()
	if err != nil {
		d.tb.Fatal(err)
	}
}

// exec runs a statement, and fails the test if something blocks it.
func (d *outboxDatabase) exec(statement string, args ...any) {
	d.tb.Helper()
	ctx, cancel := context.WithTimeout(d.tb.Context(), outboxPatience)
	defer cancel()
	_, err := d.db.ExecContext(ctx, statement, args...)
	d.must(err)
}

// insert commits each row by itself.
func (d *outboxDatabase) insert(rows ...string) {
	d.tb.Helper()
	for _, row := range rows {
		d.exec(d.service.insertStatement(), row)
	}
}

// uncommitted inserts rows in a transaction, and leaves it open. The rows have no apostrophes or backslashes.
func (d *outboxDatabase) uncommitted(rows ...string) *sql.Tx {
	d.tb.Helper()
	tx, err := d.db.BeginTx(d.tb.Context(), nil)
	d.must(err)
	for some := range slices.Chunk(rows, 1000) {
		_, err := tx.Exec("insert into spex_outbox (step) values ('" + strings.Join(some, "'), ('") + "')")
		d.must(err)
	}
	return tx
}

func (d *outboxDatabase) column(query string) []string {
	d.tb.Helper()
	values, err := d.tryColumn(query)
	d.must(err)
	return values
}

func (d *outboxDatabase) tryColumn(query string) ([]string, error) {
	rows, err := d.db.Query(query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var values []string
	for rows.Next() {
		var value string
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, rows.Err()
}

func (d *outboxDatabase) count(from string) int {
	d.tb.Helper()
	var n int
	d.must(d.db.QueryRow("select count(*) from " + from).Scan(&n))
	return n
}

// waitingRows follows "from" in a query.
const waitingRows = "spex_outbox where n > 0 and refused is null"

func (d *outboxDatabase) empty() bool {
	return len(d.column("select n from "+waitingRows+" order by n desc limit 1")) == 0
}
