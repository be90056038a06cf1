package outbox

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// The step of the relay's own row is ownText, the destination, roundText and the round.
const (
	ownText   = "Keep this row. spex ingest delivers to "
	roundText = ", round "
)

// checkMemoEvery is how often a relay makes sure that the name of the source is still its own.
const checkMemoEvery = 5 * time.Second

// A label is what the relay's own row says, and which server has said so. It has no destination until a relay has begun its work.
type label struct {
	holder, text, server string
	destination          string
	round                uint64
	// writes is set only by session.label.
	writes source.TakesWrites
}

// labelOf takes the id and the step of the row, and dialect.server.
func labelOf(columns []string) label {
	destination, round, _ := strings.Cut(strings.TrimPrefix(columns[1], ownText), roundText)
	return label{holder: columns[0], text: columns[1], server: columns[2], destination: destination, round: uint64(numberOf(round))}
}

// A trail notices that the table or Spex has lost its past. The relay reads rows, writes a new round into its own row, tells Spex that
// round in the memo, and only then sends the rows. A replica gets commits in their order. So a table that has the round of the memo has
// the commit of each step in Spex.
//
// It is for the goroutine of the reader, except for its atomic fields.
type trail struct {
	namer
	memo memo
	// checked is when checkMemo has last asked Spex.
	checked time.Time
	// round is the one that this copy has written last, or 0 if it has to resume.
	round atomic.Uint64
	// server has the label.server of that round.
	server atomic.Value
	// stored is a time before all rows that are not stored yet.
	stored atomic.Int64
	// unsettled is the beginning of the first open loss, or 0.
	unsettled atomic.Int64
}

var (
	// errOvertaken ends a pass. The next one finds out what has happened.
	errOvertaken = errors.New("the table or its server has changed meanwhile")
	errRival     = errors.New("another relay delivers a copy of this database under the same name: stop that relay, or set --outbox-name")
)

// outbox returns typesv1.Reading.Outbox.
func (t *trail) outbox() uint32 { return source.DatabaseOf("", t.name) }

// goesOn reports whether the row and its server are as this copy has left them.
func (t *trail) goesOn(own label) bool {
	sameRound := own.round != 0 && own.round == t.round.Load()
	return sameRound && own.server == t.server.Load() && own.destination == t.options.Destination.String()
}

// resume begins the work of the holder. Spex hears of a gap first, since the row is the only trace of it.
func (t *trail) resume(ctx context.Context, namespace string) (err error) {
	if err := t.leave(ctx); err != nil {
		return err
	}
	if t.memo, err = t.find(ctx); err != nil {
		return err
	}
	own, _, err := t.session.label(ctx) // after the memo, which is never ahead of it
	if err != nil {
		return err
	}
	if own.holder != t.holder {
		return errOvertaken
	}
	found := diagnose(own, t.table, t.memo)
	if found.mayBeCopy {
		if err := t.checkAlone(ctx); err != nil {
			return err
		}
	}
	if found.destination != t.options.Destination.String() {
		if err := t.sink.Resume(ctx, found.destination, t.memo.found); err != nil {
			return err
		}
	}
	switch found.commits {
	case commitsLost:
		if err := t.tellLoss(ctx, own.round, namespace); err != nil {
			return err
		}
	case commitsInDoubt:
		t.suspectLoss(own.round)
	case commitsUnrelated:
		t.options.Log.Warn("this database replaces another one under its name. If both are in use, give each its own --outbox-name", "source", t.name)
		t.memo.Round = own.round // the table must not seem to have lost the rounds of the other one
	}
	t.memo.Table, t.memo.Holder, t.memo.Server = t.table, t.holder, own.server
	if err := t.keep(ctx); err != nil {
		return err
	}
	_, err = t.write(ctx, own)
	return err
}

// checkAlone fails if the table only seems to have lost its past, since the memo is that of a copy which is still being read.
func (t *trail) checkAlone(ctx context.Context) error {
	hasRival, err := t.sink.HasRival(ctx)
	if err != nil || !hasRival {
		return err
	}
	return cmp.Or(t.sink.Copied(ctx), errRival)
}

// checkMemo fails with errOvertaken if another database has taken the name over while this relay was cut off. The next round would
// notice that too, but until then an idle relay would move the watermark of the other database.
func (t *trail) checkMemo(ctx context.Context) error {
	if time.Since(t.checked) < checkMemoEvery {
		return nil
	}
	t.checked = time.Now()
	ctx, cancel := context.WithTimeout(ctx, tendEvery)
	defer cancel()
	stored, err := recall(ctx, t.options.Memory)
	if err != nil || stored.revision <= t.memo.revision { // the watermark reports an outage
		return nil
	}
	t.round.Store(0)
	return errOvertaken
}

// write begins a round, if the row and its server are still those of a label. The round tells Spex where to look for its steps.
func (t *trail) write(ctx context.Context, before label) (label, error) {
	s := t.session
	round := max(before.round, t.memo.Round, t.memo.revision, uint64(max(t.sink.Outlook().Now.UnixMilli(), 0))) + 1
	text := ownText + t.options.Destination.String() + roundText + strconv.FormatUint(round, 10)
	_, err := s.run(ctx, "update %s set step = %s where n = %d and id = %s and step = %s",
		s.quoted, s.literal(text), ownRow, s.literal(t.holder), s.literal(before.text))
	if err != nil {
		return label{}, err
	}
	own, _, err := s.label(ctx)
	if err != nil {
		return label{}, err
	}
	if own.text != text || own.holder != t.holder || own.server != before.server {
		return label{}, errOvertaken
	}
	t.server.Store(own.server)
	t.round.Store(round)
	return own, nil
}

// announce tells Spex of the last round, which has some pages.
func (t *trail) announce(ctx context.Context, pages [][]row) *announcement {
	for _, page := range pages {
		t.memo.note(page)
	}
	t.memo.Round = t.round.Load()
	a := &announcement{done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.err = t.keep(ctx)
	}()
	return a
}

// An announcement is a memo on its way. The trail must not be used until it has arrived.
type announcement struct {
	done chan struct{}
	err  error
}

// await may be called by any goroutine.
func (a *announcement) await() error {
	<-a.done
	return a.err
}

func (t *trail) keep(ctx context.Context) error {
	t.memo.Stored = cmp.Or(t.stored.Load(), t.memo.Stored)
	if err := t.memo.keep(ctx, t.options.Memory); err != nil {
		t.round.Store(0)
		return err
	}
	var unsettled int64
	if len(t.memo.Open) > 0 {
		unsettled = t.memo.Open[0].From
	}
	t.unsettled.Store(unsettled)
	return nil
}
