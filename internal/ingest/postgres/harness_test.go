//go:build e2e && linux

package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/pgtest"
)

// shared is the server of all tests that leave its settings alone.
var shared *pgtest.Server

func TestMain(m *testing.M) {
	long.DiskInMemory()
	var err error
	if shared, err = pgtest.New("max_replication_slots=20"); err != nil && !errors.Is(err, pgtest.ErrNotInstalled) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	if shared != nil {
		shared.Close()
	}
	os.Exit(code)
}

// ownServer also lets the test run beside others.
func ownServer(t *testing.T, settings ...string) *pgtest.Server {
	t.Helper()
	t.Parallel()
	s, err := pgtest.New(settings...)
	if errors.Is(err, pgtest.ErrNotInstalled) {
		t.Skip("NOT TESTED:", err)
	}
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); <-time.After(10 * time.Millisecond) {
		if time.Since(began) > 90*time.Second {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// A fixture is a database with a mapping that reads its table t, and what stands for Spex.
type fixture struct {
	*testing.T
	*spex
	server    *pgtest.Server
	name, url string
	config    Config
	readOnly  bool
	// unhurried leaves it to the stream to notice a migration.
	unhurried bool
	seeds     []uint32
	checksum  uint32
	needs     []source.Need
	poll      time.Duration
	silence   time.Duration
	quiet     time.Duration
	comparing source.Comparing
	expected  func(table, column string) source.Expectation
}

var databases atomic.Int32

const (
	plainTable = "create table t (id int primary key, state text);"
	published  = "create publication p for table t with (publish_via_partition_root);"
)

func newFixture(t *testing.T, server *pgtest.Server, sql string) *fixture {
	t.Helper()
	if server == nil {
		t.Skip("NOT TESTED:", pgtest.ErrNotInstalled)
	}
	name := fmt.Sprint("db", databases.Add(1))
	f := &fixture{T: t, spex: &spex{instances: map[string]*instance{}, room: -1}, server: server, name: name, url: server.URL(name),
		config: Config{Tables: []string{"t"}, Publication: "p"}}
	_, err := server.Exec("postgres", "create database "+name)
	must(t, err)
	t.Cleanup(func() {
		if server == shared {
			_, err := DropSlot(context.Background(), Config{Tables: []string{"t"}}, name, func(string) string { return server.URL(name) })
			must(t, err)
		}
		if t.Failed() {
			t.Logf("the log:\n%s", f.logged())
		}
	})
	f.sql(sql)
	return f
}

// sql returns a line for each row.
func (f *fixture) sql(text string) string {
	f.Helper()
	rows, err := f.server.Exec(f.name, text)
	if err != nil {
		f.Fatalf("%s: %v", text, err)
	}
	var lines []string
	for _, row := range rows {
		lines = append(lines, strings.Join(row, " "))
	}
	return strings.Join(lines, "\n")
}

func (f *fixture) awaitSQL(condition string) {
	f.Helper()
	await(f.T, condition, func() bool { return f.sql("select "+condition) == "t" })
}

func (f *fixture) slotNames() string {
	return f.sql("select slot_name from pg_replication_slots where database = current_database()")
}

// settle waits until the slot has its plain name, streams, and is confirmed up to the present. That it is active would not
// do: so it is while the server copies it to that name.
func (f *fixture) settle() {
	f.Helper()
	f.awaitSQL(fmt.Sprintf("exists (select from pg_replication_slots join pg_stat_replication on pid = active_pid "+
		"where slot_name = 'spex_%s' and state = 'streaming' and confirmed_flush_lsn >= '%s')",
		f.name, f.sql("select pg_current_wal_flush_lsn()")))
}

func (f *fixture) awaitLog(text string) {
	f.Helper()
	await(f.T, "the log to say "+text, func() bool { return strings.Contains(f.logged(), text) })
}

// A run is a source at work.
type run struct {
	cancel func()
	done   chan struct{}
	err    error
	status atomic.Pointer[source.Status]
	// outage is the reason of the first one.
	outage atomic.Pointer[string]
}

func (r *run) stop() {
	r.cancel()
	<-r.done
}

func (r *run) now() source.Status { return *cmp.Or(r.status.Load(), &source.Status{}) }

func (r *run) ended() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (f *fixture) start() *run {
	f.Helper()
	url := f.url
	var memory source.Memory
	if !f.forgetful {
		memory = f.spex
	}
	src, err := New(f.config, source.Options{Name: f.name, ReadOnly: f.readOnly, Seeds: f.seeds, Checksum: f.checksum, Memory: memory, Fields: [][]string{{"after", "id"}, {"after", "state"}},
		Needs: f.needs, Expected: f.expected, Comparing: f.comparing, Getenv: func(string) string { return url },
		Log: slog.New(slog.NewTextHandler(f.spex, nil))})
	must(f.T, err)
	src.(*reader).tuning = tuning{poll: cmp.Or(f.poll, 20*time.Millisecond), recheck: 500 * time.Millisecond, silence: cmp.Or(f.silence, time.Minute), pages: 2, warnAt: 8 << 20,
		quiet: cmp.Or(f.quiet, time.Hour)}
	if src.(*reader).tend = 100 * time.Millisecond; f.unhurried {
		src.(*reader).tend, src.(*reader).recheck = time.Hour, time.Hour
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &run{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.err = src.Read(ctx, sink{f.spex, r})
	}()
	f.Cleanup(r.stop)
	return r
}

// failure returns the message of the error with which a run ends.
func (f *fixture) failure(r *run) string {
	f.Helper()
	await(f.T, "the run to end", r.ended)
	return r.err.Error()
}

func (f *fixture) wantText(got string, want ...string) {
	f.Helper()
	for _, w := range want {
		if !strings.Contains(got, w) {
			f.Errorf("%q is missing in:\n%s", w, got)
		}
	}
}

// spex stands for the pipeline and the cluster: the column id names an instance, and state is its state.
type spex struct {
	mu        sync.Mutex // guards all
	records   []source.Record
	instances map[string]*instance
	// room is how many records it takes before it is down, or -1. waiting counts the calls that wait then.
	room, waiting int
	log           strings.Builder
	// memos are kept unless it is forgetful, which leaves what a release without memos left. While it is deaf, it seems to keep them.
	memos           map[string]source.Memo
	forgetful, deaf bool
}

type instance struct {
	position source.Position
	// history has the states, with ~ before those that came without a verdict. It is empty if the instance is gone.
	history []string
}

func past(a, b source.Position) bool {
	return a.Stream != b.Stream || cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Index, b.Index)) > 0
}

func (s *spex) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func locked[T any](s *spex, f func() T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return f()
}

func (s *spex) logged() string { return locked(s, s.log.String) }
func (s *spex) blocked() bool  { return locked(s, func() bool { return s.waiting > 0 }) }
func (s *spex) setRoom(n int)  { locked(s, func() int { s.room = n; return n }) }

func (s *spex) taken() []source.Record {
	return locked(s, func() []source.Record { return slices.Clone(s.records) })
}

func (s *spex) histories() map[string]string {
	return locked(s, func() map[string]string {
		all := map[string]string{}
		for id, in := range s.instances {
			if len(in.history) > 0 {
				all[id] = strings.Join(in.history, " ")
			}
		}
		return all
	})
}

// sink is what one run sees of spex.
type sink struct {
	*spex
	run *run
}

func (s sink) Report(status source.Status) {
	if s.run.status.Store(&status); status.Err != nil {
		s.run.outage.CompareAndSwap(nil, new(status.Err.Error()))
	}
}

func (s sink) Mark(stored func())          { stored() }
func (s sink) Flush(context.Context) error { return nil }

func (s sink) Put(ctx context.Context, r source.Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.room == 0 {
		s.waiting++
		s.mu.Unlock()
		err := signal.Sleep(ctx, 5*time.Millisecond)
		s.mu.Lock()
		if s.waiting--; err != nil {
			return err
		}
	}
	s.room = max(s.room-1, -1)
	s.records = append(s.records, r)
	if r.Doubt == source.InDoubt {
		return nil
	}
	var e struct {
		Before, After *struct{ ID, State json.RawMessage }
	}
	if err := json.Unmarshal([]byte(r.JSON), &e); err != nil {
		return fmt.Errorf("%s: %w", r.JSON, err)
	}
	row := cmp.Or(e.After, e.Before)
	in := cmp.Or(s.instances[string(row.ID)], &instance{})
	if s.instances[string(row.ID)] = in; !past(r.Position, in.position) {
		return nil
	}
	in.position = r.Position
	state, known := strings.Trim(string(row.State), `"`), len(in.history) > 0
	switch {
	case r.Kind == source.Delete:
		in.history = nil
	case known && (r.Kind == source.Snapshot || strings.TrimPrefix(in.history[len(in.history)-1], "~") == state):
	case r.Kind != source.Change || !known && !strings.HasPrefix(r.JSON, `{"op":"c"`):
		in.history = append(in.history, "~"+state)
	default:
		in.history = append(in.history, state)
	}
	return nil
}

// Tally counts the records with the state "bad" as skipped.
func (s sink) Tally() (stored, skipped int64) {
	for _, r := range s.taken() {
		if strings.Contains(r.JSON, `"state":"bad"`) {
			skipped++
		} else {
			stored++
		}
	}
	return stored, skipped
}

func (s sink) Known(context.Context) (bool, error) { return len(s.histories()) > 0, nil }

func (s sink) Sweep(_ context.Context, gone source.Gone) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range s.instances {
		for _, p := range gone.Before {
			if len(in.history) > 0 && p.Stream == in.position.Stream && past(p, in.position) {
				in.history, in.position, n = nil, p, n+1
			}
		}
	}
	return n, nil
}

func (s sink) Sample(context.Context) (map[string]source.Position, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := map[string]source.Position{}
	for _, in := range s.instances {
		if past(in.position, last[in.position.Stream]) {
			last[in.position.Stream] = in.position
		}
	}
	return last, true, nil
}

func (s *spex) Recall(context.Context) ([]source.Memo, error) {
	return locked(s, func() []source.Memo { return slices.Collect(maps.Values(s.memos)) }), nil
}

func (s *spex) Keep(_ context.Context, m source.Memo) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.memos == nil:
		s.memos = map[string]source.Memo{}
	case s.deaf:
		return nil
	case s.memos[m.Key].Revision >= m.Revision:
		return source.ErrSuperseded
	}
	s.memos[m.Key] = m
	return nil
}
