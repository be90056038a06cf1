package outbox

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// pageRows is how many rows a statement reads or deletes. MariaDB does not look up a list of 1,000 by the key.
	pageRows = 500
	// pollEvery is the pause between two passes. It grows up to slowestPoll if the search for rows is slow, as behind many refused rows.
	pollEvery, slowestPoll = 200 * time.Millisecond, 5 * time.Second
	// farAhead is how far a busy instance may run ahead of other sources. It is more than two relays need to hear of each other, so they
	// catch up when they take turns.
	farAhead = 10 * time.Second
	// roundPages is how many pages share a round.
	roundPages = 4
	// A sweep takes one page in sweepEvery, or sweepPages in each poll once the other sources have passed its oldest row.
	sweepEvery, sweepPages = 2 * time.Second, 40
)

// A reader puts the rows into the sink. A dry run has no health, lease, trail and remover.
type reader struct {
	session   *session
	sink      source.Receiver
	namespace string
	// database is that of source.Record.
	database uint32
	recent   recentInstances

	health  *health
	lease   *lease
	trail   *trail
	remover *remover

	waiting waitingRoom
	// swept is the last number that the sweep has read, and sweptAt when.
	swept   int64
	sweptAt time.Time
	// aging is a backlog with rows that waited, or zero. It goes below the floor once its writers have ended.
	aging      backlog
	agingSince time.Time
	writers    openWriters
}

// A round has what the rows share that are sent with one number.
type round struct {
	number    uint64
	announced *announcement
	room      *waitingRoom
}

// look reads the rows that wait, and leaves them where they are.
func (r *reader) look(ctx context.Context) error {
	for after := int64(0); ; {
		page, err := r.session.read(ctx, after, math.MaxInt64, r.namespace)
		if err != nil || len(page) == 0 {
			return err
		}
		if err := r.put(ctx, page); err != nil {
			return err
		}
		after = page[len(page)-1].n
	}
}

// follow makes one poll after another. It returns the error of ctx or of the sink.
func (r *reader) follow(ctx context.Context) error {
	for {
		pause, err := r.poll(ctx)
		if failed := r.drain(ctx); failed != nil {
			return failed
		}
		if err != nil {
			r.forgetWaiting()
		}
		r.health.note(&r.health.reading, err)
		if err := signal.Sleep(ctx, max(pause, pollEvery)); err != nil {
			return err
		}
	}
}

func (r *reader) forgetWaiting() {
	r.waiting.clear()
	r.swept, r.aging = 0, backlog{}
}

// poll delivers what has come since the last poll, and returns the pause that the database needs.
func (r *reader) poll(ctx context.Context) (pause time.Duration, err error) {
	if !r.lease.held.Load() {
		r.session.close() // it would stay on a former primary
		return 0, r.trail.leave(ctx)
	}
	if r.trail.round.Load() == 0 {
		r.forgetWaiting()
		if err := r.trail.resume(ctx, r.namespace); err != nil {
			return 0, err
		}
		r.database = r.trail.outbox()
	}
	if err := r.trail.checkMemo(ctx); err != nil {
		return 0, err
	}
	if err := r.sweep(ctx); err != nil {
		return 0, err
	}
	floor, _, _ := r.waiting.below()
	r.waiting.beginPoll(r.finalNumber(ctx, floor))
	began := time.Now()
	fresh, err := r.session.backlog(ctx, floor)
	pause = min(3*time.Since(began), slowestPoll)
	if err != nil {
		return pause, err
	}
	if _, err := r.pass(ctx, fresh, math.MaxInt); err != nil {
		return pause, err
	}
	if youngWait := r.waiting.endPoll(); !youngWait {
		r.aging = backlog{}
	} else if r.aging.last == 0 {
		r.aging, r.agingSince = fresh, began
	}
	return pause, r.trail.closeLoss(ctx)
}

// finalNumber returns how far the floor may rise with the next pass, or 0.
func (r *reader) finalNumber(ctx context.Context, floor int64) (last int64) {
	if r.aging.last != 0 && r.writers.haveEnded(ctx, r.session, floor, r.aging) && time.Since(r.agingSince) >= Delay {
		last, r.aging = r.aging.last, backlog{}
	}
	return last
}

// sweep tries the next rows below the floor again, if they are due.
func (r *reader) sweep(ctx context.Context) error {
	floor, oldest, _ := r.waiting.below()
	pages := 1
	if othersAt(r.sink.Outlook(), oldest) != typesv1.OtherSources_OTHER_SOURCES_BEHIND {
		pages = sweepPages
	}
	if floor == 0 || pages == 1 && time.Since(r.sweptAt) < sweepEvery {
		return nil
	}
	old, err := r.session.backlog(ctx, r.swept)
	if err != nil {
		return err
	}
	old.last = floor
	r.swept, err = r.pass(ctx, old, pages)
	r.sweptAt = time.Now()
	if err == nil && r.swept >= floor {
		r.waiting.endSweep()
		r.swept = 0
	}
	return err
}

// othersAt says whether the other sources have passed a time in Unix nanoseconds.
func othersAt(o source.Outlook, at int64) typesv1.OtherSources {
	switch {
	case o.Others == nil:
		return typesv1.OtherSources_OTHER_SOURCES_UNSPECIFIED
	case o.Others.GetBegunUntil() < at:
		return typesv1.OtherSources_OTHER_SOURCES_BEHIND
	}
	return typesv1.OtherSources_OTHER_SOURCES_PASSED
}

// pass delivers some pages of a backlog, and returns the number that it has reached. The next poll begins at the floor again, and so finds
// a row that was committed late. That row is not overtaken: whatever follows from it is inserted after its commit, and so has a number
// beyond this backlog.
func (r *reader) pass(ctx context.Context, b backlog, limit int) (after int64, err error) {
	if !r.trail.goesOn(b.own) {
		r.trail.round.Store(0)
		return 0, errOvertaken
	}
	if b.first == 0 {
		return b.last, nil
	}
	for after = b.first - 1; after < b.last && limit > 0; {
		var pages [][]row
		for ; after < b.last && limit > 0 && len(pages) < roundPages; limit-- {
			page, err := r.session.read(ctx, after, b.last, r.namespace)
			if err != nil {
				return 0, err
			}
			after = b.last
			if len(page) == pageRows {
				after = page[pageRows-1].n
			}
			if len(page) > 0 {
				pages = append(pages, page)
			}
		}
		if b.own, err = r.deliver(ctx, pages, b.own); err != nil {
			return 0, err
		}
	}
	return after, r.drain(ctx)
}

// deliver sends pages as one round. It takes the label from before they were read, and returns the next one.
func (r *reader) deliver(ctx context.Context, pages [][]row, before label) (own label, err error) {
	if len(pages) == 0 {
		return before, nil
	}
	if own, err = r.trail.write(ctx, before); err != nil {
		return own, err
	}
	r.health.note(&r.health.reading, nil)
	in := &round{own.round, r.trail.announce(ctx, pages), &r.waiting}
	for i := 0; i < len(pages) && err == nil; i++ {
		err = r.send(ctx, pages[i], in)
	}
	return own, cmp.Or(err, in.announced.await())
}

// send hands a page to the sink and to the remover.
func (r *reader) send(ctx context.Context, page []row, in *round) error {
	outlook := r.sink.Outlook()
	for i := range page {
		w := &page[i]
		w.round, w.Turn = in, w
		w.Delivery = source.Delivery{Outbox: r.database, Round: in.number, Others: othersAt(outlook, w.created.UnixNano())}
		if stored := outlook.Others.GetStoredUntil(); outlook.Others != nil && w.created.Add(-farAhead).UnixNano() > stored {
			w.OthersStored = max(stored, 1)
		}
	}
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
		return r.drain(ctx)
	}
	return nil
}

// drain returns when all rows that were put are deleted, kept aside, or left to wait.
func (r *reader) drain(ctx context.Context) error {
	if err := r.sink.Flush(ctx); err != nil {
		return err
	}
	return r.remover.await(ctx)
}

// read returns a page of the waiting rows between two numbers.
func (s *session) read(ctx context.Context, after, last int64, namespace string) ([]row, error) {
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
				return nil, cmp.Or(err, errOvertaken)
			}
			text = whole[0][0]
		}
		w.decode(text, namespace)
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
