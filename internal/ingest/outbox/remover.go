package outbox

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// maxPages bounds the pages that wait for Spex or for their removal.
	maxPages = 20
	// maxReason bounds the characters of a reason.
	maxReason = 1000
)

// A remover takes the rows of answered pages out of the backlog, in the order of the pages. Its methods are for one goroutine.
type remover struct {
	pages chan []row
	// added, answered and removed count pages. changed fires when one of the last two has grown.
	added             int64
	answered, removed atomic.Int64
	changed           signal.Broadcast
	// stop ends the remover, and waits for that.
	stop func()
}

func startRemover(ctx context.Context, s *session, h *health) *remover {
	ctx, cancel := context.WithCancel(ctx)
	r := &remover{pages: make(chan []row, maxPages)}
	var running sync.WaitGroup
	running.Go(func() { r.run(ctx, s, h) })
	r.stop = func() {
		cancel()
		running.Wait()
		s.close()
	}
	return r
}

// add returns the mark for a page that was put into the sink.
func (r *remover) add(ctx context.Context, page []row) (stored func(), err error) {
	select {
	case r.pages <- page:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	r.added++
	number := r.added
	return func() {
		r.answered.Store(number)
		r.changed.Fire()
	}, nil
}

// await returns when all pages are removed.
func (r *remover) await(ctx context.Context) error { return r.reach(ctx, &r.removed, r.added) }

func (r *remover) reach(ctx context.Context, count *atomic.Int64, want int64) error {
	for {
		changed := r.changed.Changed()
		if count.Load() >= want {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *remover) run(ctx context.Context, s *session, h *health) {
	for r.reach(ctx, &r.answered, r.removed.Load()+1) == nil {
		page := <-r.pages
		for {
			err := s.remove(ctx, page)
			h.note(&h.removing, err)
			if err == nil {
				break
			}
			if signal.Sleep(ctx, tendEvery) != nil {
				return
			}
		}
		r.removed.Add(1)
		r.changed.Fire()
	}
}

// remove deletes the rows that Spex has stored, and gives the refused ones their reasons. A table that has lost their round keeps them:
// they prove which commits have survived.
func (s *session) remove(ctx context.Context, page []row) error {
	if own, _, err := s.label(ctx); err != nil || own.round < page[0].round.number {
		return err
	}
	var stored, refused []*row
	var reasons strings.Builder
	for i := range page {
		w := &page[i]
		if w.stays {
			continue
		}
		if w.Refusal == "" {
			stored = append(stored, w)
			continue
		}
		refused = append(refused, w)
		fmt.Fprintf(&reasons, " when %d then %s", w.n, s.literal(storable(w.Refusal)))
	}
	if len(refused) > 0 {
		if _, err := s.run(ctx, "update %s %s set refused = case n%s end where %s", s.quoted, s.byKey, &reasons, s.among(refused)); err != nil {
			return err
		}
	}
	if len(stored) == 0 {
		return nil
	}
	_, err := s.run(ctx, "%s from %s as o %s where %s", s.deleteRows, s.quoted, s.byKey, s.among(stored))
	return err
}

// among returns the condition for some rows. After a truncation or a restore, other rows have their numbers.
func (s *session) among(rows []*row) string {
	numbers, ids := make([]int64, len(rows)), make([]string, len(rows))
	for i, w := range rows {
		numbers[i], ids[i] = w.n, s.literal(w.id)
	}
	return s.covering(numbers) + " and id in (" + strings.Join(ids, ",") + ")"
}

// storable returns a reason in printable ASCII, which every encoding of a database has.
func storable(reason string) string {
	var out strings.Builder
	for _, c := range reason {
		switch {
		case out.Len() >= maxReason:
			return out.String() + "..."
		case c == '\u00a0': // protojson varies its messages with it
			out.WriteByte(' ')
		case c < ' ' || c > '~':
			fmt.Fprintf(&out, `\u%04x`, c)
		default:
			out.WriteRune(c)
		}
	}
	return out.String()
}
