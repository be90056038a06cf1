package outbox

import (
	"context"
	"math"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// pageRows is how many rows a statement reads or deletes. MariaDB does not look up a list of 1,000 by the key.
	pageRows = 500
	// pollEvery is the pause between two passes. It grows up to slowestPoll if the search for rows is slow, as behind many refused rows.
	pollEvery, slowestPoll = 200 * time.Millisecond, 5 * time.Second
)

// A reader puts the rows into the sink. A dry run has no health, lease and remover.
type reader struct {
	session   *session
	sink      source.Receiver
	namespace string
	// database is that of source.Record.
	database uint32
	recent   recentInstances

	health  *health
	lease   *lease
	remover *remover
}

// look reads the rows that wait, and leaves them where they are.
func (r *reader) look(ctx context.Context) error {
	for after := int64(0); ; {
		page, err := r.read(ctx, after, math.MaxInt64)
		if err != nil || len(page) == 0 {
			return err
		}
		if err := r.put(ctx, page); err != nil {
			return err
		}
		after = page[len(page)-1].n
	}
}

// follow makes one pass after another. It returns the error of ctx or of the sink.
func (r *reader) follow(ctx context.Context) error {
	for {
		pause := pollEvery
		if r.lease.held.Load() {
			began := time.Now()
			waiting, err := r.session.backlog(ctx)
			pause = min(max(pollEvery, 3*time.Since(began)), slowestPoll)
			if err != nil || waiting.first == 0 {
				r.health.note(&r.health.reading, err)
			} else if err := r.pass(ctx, waiting); err != nil {
				return err
			}
		}
		if err := signal.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// pass delivers the rows of a backlog. The next pass begins at the lowest number again, and so finds a row that was committed late. That
// row is not overtaken: whatever follows from it is inserted after its commit, and so has a number beyond this backlog.
func (r *reader) pass(ctx context.Context, waiting backlog) error {
	for after := waiting.first - 1; after < waiting.last && r.lease.held.Load(); {
		page, err := r.read(ctx, after, waiting.last)
		r.health.note(&r.health.reading, err)
		if len(page) == 0 {
			break
		}
		after = page[len(page)-1].n
		busiest := r.recent.note(page, r.remover.added+1, r.remover.removed.Load())
		if err := r.put(ctx, page); err != nil {
			return err
		}
		stored, err := r.remover.add(ctx, page)
		if err != nil {
			return err
		}
		r.sink.Mark(stored)
		// An instance remembers 1,024 request ids. These must cover all its rows that come again after a kill.
		if busiest > pageRows {
			if err := r.drain(ctx); err != nil {
				return err
			}
		}
	}
	return r.drain(ctx)
}

// drain returns when all rows that were put are deleted or kept aside.
func (r *reader) drain(ctx context.Context) error {
	if err := r.sink.Flush(ctx); err != nil {
		return err
	}
	return r.remover.await(ctx)
}

// read returns a page of the waiting rows between two numbers.
func (r *reader) read(ctx context.Context, after, last int64) ([]row, error) {
	s := r.session
	found, err := s.run(ctx, "select n, id, %s, left(step, %d) from %s where n > %d and n <= %d and refused is null order by n limit %d",
		s.micros("created_at"), usualStep, s.quoted, after, last, pageRows)
	if err != nil {
		return nil, err
	}
	page := make([]row, len(found))
	for i, columns := range found {
		w, text := &page[i], columns[3]
		w.n, w.id, w.created = numberOf(columns[0]), columns[1], timeOf(columns[2])
		if len(text) >= usualStep {
			whole, err := s.run(ctx, "select left(step, %d) from %s where n = %d and id = %s", maxStep+1, s.quoted, w.n, s.literal(w.id))
			if err != nil || len(whole) == 0 { // the next pass finds out whether the row is gone
				return nil, err
			}
			text = whole[0][0]
		}
		w.decode(text, r.namespace)
		w.beginning = columns[3]
	}
	return page, nil
}

// put hands a page to the sink. The marks of malformed steps go first, so that no later step is accused.
func (r *reader) put(ctx context.Context, page []row) error {
	var missing []*spexv1.TransitionRequest
	for i := range page {
		if w := &page[i]; w.malformed != nil && w.Step != nil {
			missing = append(missing, w.Step)
		}
	}
	if err := r.sink.Missing(ctx, missing); err != nil {
		return err
	}
	prefix := r.session.name + ", n="
	for i := range page {
		w := &page[i]
		record := source.Record{Place: source.Place{Prefix: prefix, Number: w.n}, Err: w.malformed}
		if w.malformed == nil {
			record.Ready, record.JSON = &w.Ready, w.beginning
		} else {
			record.Marked = w.Step.GetId()
		}
		if !w.order.IsZero() {
			record.Database, record.Time = r.database, w.order
		}
		if err := r.sink.Put(ctx, record); err != nil {
			return err
		}
	}
	return nil
}
