package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
)

// tuning has the numbers that tests change.
type tuning struct {
	// poll is the time between two confirmations, two looks at the slot, and two attempts.
	poll time.Duration
	// recheck is the time between two checks of the catalog while the source runs.
	recheck time.Duration
	// tend is the time between two looks at the outline, and two updates of the memo.
	tend time.Duration
	// save is the time until the progress of a snapshot is first saved. It doubles five times.
	save time.Duration
	// silence is how long a connection may carry nothing while the server has no work for it.
	silence time.Duration
	// quiet is how long a server that may be read-only can go without a write, and still count as the primary.
	quiet time.Duration
	// pages is how many pages of a table one query reads.
	pages uint32
	// warnAt is the size of the kept WAL, in bytes, at which the warnings begin.
	warnAt int64
}

// reader is the source. It outlasts its sessions.
type reader struct {
	Config
	source.Options
	tuning
	url *pgconn.Config
	// tlsSettings has the parameters of the connection string that a printed one keeps.
	tlsSettings []string
	lines       lines
	// warned has the warnings of the checks that are in the log, and unread is that of the last setup.
	warned sync.Map
	unread atomic.Value
	rivals rivals

	// connected is set once the database has passed the checks. From then on a refused login is an outage.
	connected bool
	// stoodBy is set once it has passed them while another copy worked.
	stoodBy bool
	// hadSlot is set once this run has had a slot, and gap from the loss of one until the next has its name.
	hadSlot, gap bool
	gaps         atomic.Int64
	gapReason    atomic.Value
	// id stands for this process in memos. lastKeeper is that of its last session.
	id         string
	lastKeeper *keeper
	// refusesReadOnly is set once a read-only server counts as a former primary: as a rule, when the database has taken writes.
	refusesReadOnly atomic.Bool
	// restored is when Spex was found to have lost steps, until the slot is dropped for that.
	restored time.Time
	// inSession is set once the present attempt has passed the checks, and advanced once it has made progress.
	inSession bool
	advanced  atomic.Bool
}

// New returns the source for a mapping. It does not connect.
func New(c Config, o source.Options) (source.Source, error) {
	s, err := newReader(c, o.Name, o.Getenv)
	if err != nil {
		return nil, err
	}
	s.Options, s.id = o, rand.Text()
	return s, nil
}

func newReader(c Config, name string, getenv func(string) string) (*reader, error) {
	c, err := c.withDefaults(name)
	if err != nil {
		return nil, err
	}
	url, err := parseURL(c.URLEnv, getenv(c.URLEnv))
	if err != nil {
		return nil, err
	}
	return &reader{Config: c, url: url, tlsSettings: tlsSettingsOf(getenv(c.URLEnv)), tuning: tuning{poll: time.Second, recheck: time.Minute, tend: 5 * time.Second,
		save: time.Second, silence: answerTime, quiet: 5 * time.Minute, pages: 64, warnAt: 1 << 30}}, nil
}

// Resync implements source.Resyncer.
func (s *reader) Resync() { s.restored = time.Now() }

// Read implements source.Source. It never returns nil.
func (s *reader) Read(ctx context.Context, sink source.Sink) error {
	defer func() {
		if s.hadSlot && !s.ReadOnly {
			s.Log.Warn("the replication slot stays, and keeps WAL on the database's disk until the next start; to stop for good, run 'spex ingest drop-slot'", "slot", s.Slot)
		}
	}()
	var last error
	var pauses backoff
	for {
		s.inSession = false
		err := s.attempt(ctx, sink)
		if f, ok := errors.AsType[fatal](err); ok {
			return f.error
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, compares := errors.AsType[hidden](err); compares {
			pauses = backoff{}
			continue
		}
		if _, ok := errors.AsType[unmet](err); ok && last != nil && last.Error() != err.Error() {
			s.Log.Warn(err.Error()) // the sink logs only the beginning of an outage
		}
		if last = err; codeOf(err) == codeInUse { // by a copy whose end the server has not noticed yet
			s.report(sink, source.Status{Standby: true})
		} else {
			s.report(sink, source.Status{Err: err})
		}
		if s.advanced.Swap(false) {
			pauses = backoff{}
		}
		costly := s.inSession && !s.ReadOnly && codeOf(err) != codeInUse
		if err := signal.Sleep(ctx, pauses.next(s.poll, costly)); err != nil {
			return err
		}
	}
}

// warnOnce logs a warning unless this run has done so. It may be called concurrently.
func (s *reader) warnOnce(text string) {
	if _, said := s.warned.LoadOrStore(text, true); !said {
		s.Log.Warn(text)
	}
}

func (s *reader) report(sink source.Sink, status source.Status) {
	if status.Err != nil && !utf8.ValidString(status.Err.Error()) { // the errors of a stream are in the encoding of the database
		status.Err = errors.New(strings.ToValidUTF8(status.Err.Error(), "?"))
	}
	status.Gaps = int(s.gaps.Load())
	unread, _ := s.unread.Load().(string)
	status.Unread = strings.TrimSpace(status.Unread + " " + unread)
	if s.rivals.found.Load() && !status.Standby {
		status.Unread = strings.TrimSpace(noteRival + " " + status.Unread)
	}
	status.GapReason, _ = s.gapReason.Load().(string)
	sink.Report(status)
}

// attempt connects, waits for its turn, and reads until something fails.
func (s *reader) attempt(ctx context.Context, sink source.Sink) error {
	conn, err := s.connect(ctx, false)
	if err != nil {
		return err
	}
	defer hangUp(conn)
	d := &db{conn: conn}
	var primary standing
	if !s.ReadOnly {
		if primary, err = s.awaitTurn(ctx, d, sink); err != nil {
			return err
		}
	}
	found, err := s.check(ctx, d, !s.connected)
	if err != nil {
		return err
	}
	if !s.connected {
		s.connected = true
		s.warnAtStart(found)
	}
	s.inSession = true
	s.doWithout(found)
	ses := &session{reader: s, setup: found, db: d, primary: primary, sink: sink, run: ctx}
	// The session must end with this connection, even while it waits for Spex: the lock is
	// gone, and a server that shuts down waits for those who still read its WAL.
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		cancel(ses.watch(ctx))
	}()
	cancel(ses.read(ctx))
	<-watched
	ses.closeMemo()
	return context.Cause(ctx)
}

// awaitTurn returns when this copy has the lock on the primary. It stands by only while the database passes the checks: a copy that
// stands by is ready, and so a rolling update stops the one that works.
func (s *reader) awaitTurn(ctx context.Context, d *db, sink source.Sink) (standing, error) {
	var checked time.Time
	for {
		primary, err := s.checkPrimary(ctx, d)
		if err != nil {
			return standing{}, err
		}
		got, err := s.lock(ctx, d)
		if err != nil {
			return standing{}, fmt.Errorf("take the lock of slot %s: %w", s.Slot, err)
		}
		if got {
			return primary, nil
		}
		if time.Since(checked) >= s.recheck {
			if err := s.showMapping(ctx, d); err != nil {
				return standing{}, err
			}
			// Free slots do not count yet: the other copy may hold two for a moment.
			if _, err := s.check(ctx, d, false); err != nil {
				return standing{}, err
			}
			checked, s.stoodBy = time.Now(), true
		}
		if time.Since(s.restored) > answerTime { // the copy that has the lock has noticed it too
			s.restored = time.Time{}
		}
		s.report(sink, source.Status{Standby: true})
		if err := signal.Sleep(ctx, s.poll); err != nil {
			return standing{}, err
		}
	}
}

func (s *reader) warnAtStart(found *setup) {
	if found.KeepSize < 0 && !s.ReadOnly {
		s.Log.Warn("while Spex or this program is down, the replication slot keeps WAL without a limit, and may fill the database's disk; a limit applies to every slot of the server",
			slog.String("slot", s.Slot), slog.String("fix", found.howToLimitSlots()))
	}
}
