//go:build e2e && linux

package postgres

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/pgtest"
)

const (
	readerRole   = "create role reader login replication password 'secret'; grant select on t to reader;"
	roleReadOnly = "alter role reader set default_transaction_read_only = on;"
)

func (f *fixture) logInAsReader() { f.url = strings.Replace(f.url, "postgres@", "reader:secret@", 1) }

// makeReadOnly sets the default of the whole server.
func (f *fixture) makeReadOnly() {
	f.sql("alter system set default_transaction_read_only = on")
	f.sql("select pg_reload_conf()")
	f.awaitSQL("current_setting('default_transaction_read_only')::bool")
}

func TestWhetherAServerTakesWrites(t *testing.T) {
	const databaseReadOnly = "alter database DB set default_transaction_read_only = true;"
	const exempt = "create role shop; alter role shop set default_transaction_read_only = off;"
	for name, tt := range map[string]struct {
		sql              string
		serverIsReadOnly bool
		// open is the answer on a connection from before the change, and fresh that on a new one.
		open, fresh source.TakesWrites
	}{
		"as it comes":                   {"", false, source.WritesYes, source.WritesYes},
		"the server":                    {"", true, source.WritesNo, source.WritesNo},
		"the database":                  {databaseReadOnly, false, source.WritesNo, source.WritesNo},
		"another database":              {"alter database postgres set default_transaction_read_only = on", false, source.WritesYes, source.WritesYes},
		"another role":                  {"create role auditor; alter role auditor set default_transaction_read_only = on", false, source.WritesYes, source.WritesYes},
		"the own role":                  {roleReadOnly, false, source.WritesYes, source.WritesMaybe},
		"the own role and the server":   {roleReadOnly, true, source.WritesNo, source.WritesMaybe},
		"all roles but one":             {exempt + databaseReadOnly, false, source.WritesNo, source.WritesNo},
		"the own role and the database": {roleReadOnly + databaseReadOnly, false, source.WritesNo, source.WritesNo},
		"all roles but the own":         {"alter role reader set default_transaction_read_only = off", true, source.WritesNo, source.WritesMaybe},
		"a needless exemption":          {exempt, false, source.WritesYes, source.WritesYes},
		"a subscriber": {
			"create subscription s connection 'dbname=none' publication p with (connect = false); alter subscription s enable",
			true, source.WritesMaybe, source.WritesMaybe,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, ownServer(t), plainTable+readerRole)
			f.logInAsReader()
			connect := func() *pgconn.PgConn {
				conn, err := pgconn.Connect(t.Context(), f.url)
				must(t, err)
				t.Cleanup(func() { hangUp(conn) })
				return conn
			}
			writes := func(conn *pgconn.PgConn) source.TakesWrites {
				found, err := standingOf(t.Context(), conn)
				must(t, err)
				return found.writes
			}
			open := connect()
			f.sql(strings.ReplaceAll(tt.sql, "DB", f.name))
			if tt.serverIsReadOnly {
				f.makeReadOnly()
			}
			await(t, "the open connection to say "+string(tt.open), func() bool { return writes(open) == tt.open })
			if got := writes(connect()); got != tt.fresh {
				t.Errorf("a new connection says %s, want %s", got, tt.fresh)
			}
		})
	}
}

func TestTheRestOfTheSlotIsReadFromAReadOnlyServer(t *testing.T) {
	f := newFixture(t, ownServer(t), threeRows)
	f.poll = time.Second
	r := f.start()
	f.settle()
	f.setRoom(0)
	f.sql("update t set state = 'b'")
	f.makeReadOnly()
	await(t, "the outage", func() bool { return errors.Is(r.now().Err, source.ErrReadOnly) })
	f.setRoom(-1)
	f.wantHistories("map[1:~a b 2:~a b 3:~a b]")

	f.sql("alter system reset default_transaction_read_only")
	f.sql("select pg_reload_conf()")
	await(t, "the end of the outage", func() bool { return r.now().Err == nil })
	if r.now().Gaps != 0 {
		t.Errorf("the status is %+v", r.now())
	}
}

func TestOnlyAServerThatWasNeverKnownToTakeWritesIsReadWhileReadOnly(t *testing.T) {
	const exempt = "create role shop; alter role shop set default_transaction_read_only = off;"
	for name, tt := range map[string]struct {
		sql string
		// ranBefore is set if a run has read the server while it was writable, and isReleased if that run has noted nothing of it.
		ranBefore, isReleased bool
		reads                 bool
	}{
		"a new mapping":                        {},
		"a new mapping, and an exempt role":    {sql: exempt, reads: true},
		"a restart after a switchover":         {sql: exempt, ranBefore: true},
		"a mapping that v0.7.0 has been using": {ranBefore: true, isReleased: true, reads: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, ownServer(t), threeRows+tt.sql)
			if tt.ranBefore {
				r := f.start()
				f.settle()
				r.stop()
			}
			if tt.isReleased {
				for key, m := range f.memos {
					m.Content = bytes.Replace(m.Content, []byte(`"TookWrites":true,`), nil, 1)
					f.memos[key] = m
				}
			}
			f.makeReadOnly()
			r := f.start()
			if !tt.reads {
				await(t, "the refusal", func() bool { return errors.Is(r.now().Err, source.ErrReadOnly) })
				return
			}
			f.settle()
			f.awaitLog("cannot see whether this server takes writes")
			f.sql("begin read write; update t set state = 'b' where id = 1; commit")
			f.wantHistories("map[1:~a b 2:~a 3:~a]")
			if outage := r.outage.Load(); outage != nil {
				t.Errorf("the source was not read: %s", *outage)
			}
		})
	}
}

func TestAQuietServerThatMayBeReadOnlyIsListed(t *testing.T) {
	f := newFixture(t, ownServer(t, "autovacuum=off"), threeRows+readerRole+roleReadOnly)
	f.logInAsReader()
	f.quiet = time.Second
	r := f.start()
	f.settle()
	await(t, "the note", func() bool { return r.now().Unread == noteQuiet })
	await(t, "writes to end it", func() bool {
		f.sql("update t set state = state where id = 1")
		return r.now().Unread == ""
	})
	f.makeReadOnly()
	await(t, "the note about a former primary", func() bool { return r.now().Unread == noteQuiet })
}

func TestAQuietServerThatTakesWritesIsNotListed(t *testing.T) {
	f := newFixture(t, ownServer(t), threeRows)
	f.quiet = time.Second
	r := f.start()
	f.settle()
	f.sql("select pg_sleep(2)")
	if status := r.now(); status.Unread != "" {
		t.Errorf("the status is %+v", status)
	}
}

func TestTheSlotOfAReadOnlyServerCanBeDropped(t *testing.T) {
	f := newFixture(t, ownServer(t), threeRows)
	r := f.start()
	f.settle()
	r.stop()
	f.makeReadOnly()
	_, err := f.dropSlot()
	must(t, err)
	if slots := f.slotNames(); slots != "" {
		t.Errorf("%s is left", slots)
	}
}

// In each case the connections stay open, and the former primary stays up.
func TestASwitchoverIsFollowed(t *testing.T) {
	for name, tt := range map[string]struct{ roleIsReadOnly, namesBothHosts bool }{
		"one name":                        {},
		"two hosts":                       {namesBothHosts: true},
		"one name, and a read-only role":  {roleIsReadOnly: true},
		"two hosts, and a read-only role": {roleIsReadOnly: true, namesBothHosts: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, ownServer(t), threeRows+readerRole)
			if tt.roleIsReadOnly {
				f.sql(roleReadOnly)
			}
			standby, err := f.server.Standby()
			must(t, err)
			t.Cleanup(standby.Close)
			f.logInAsReader()
			var named atomic.Pointer[pgtest.Server]
			named.Store(f.server)
			if tt.namesBothHosts {
				f.url = strings.Replace(f.url, "/"+f.name, ",127.0.0.1:"+standby.Port+"/"+f.name, 1)
			} else {
				f.intercept(func(client net.Conn) { forward(client, named.Load()) })
			}
			r := f.start()
			f.settle()
			if outage := r.outage.Load(); outage != nil {
				t.Fatalf("before the switchover: %s", *outage)
			}

			f.makeReadOnly()
			f.server = standby
			f.sql("select pg_promote()")
			named.Store(standby)
			f.settle()
			f.sql("update t set state = 'b' where id = 1")
			f.wantHistories("map[1:~a b 2:~a 3:~a]")
			if r.now().Gaps != 1 {
				t.Errorf("the status is %+v, want the gap of the lost slot", r.now())
			}
		})
	}
}

// forward passes a connection on until one side ends it.
func forward(client net.Conn, to *pgtest.Server) {
	server, err := net.Dial("tcp", "127.0.0.1:"+to.Port)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	}()
	_, _ = io.Copy(client, server)
}
