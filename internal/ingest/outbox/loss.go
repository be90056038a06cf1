package outbox

import (
	"context"
	"math"
	"time"

	"github.com/spexio/spex/internal/report/settle"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A table that has lost a round has also lost the deletions of its rows. So the rows whose commits have survived are back, and all other
// steps of the lost rounds are undone.

const (
	// aftermath is how long after a loss was noticed other services may still act on the lost commits.
	aftermath = settle.Quiet
	// maxOpen bounds memo.Open.
	maxOpen = 16
)

// A commitState says whether a table has the commits of the steps that Spex has got under its name.
type commitState string

const (
	commitsKept commitState = "kept"
	// commitsInDoubt: a new server has all rounds, and may still lack rows that were committed after the last of them.
	commitsInDoubt commitState = "in doubt"
	// commitsLost: the table lacks a round whose rows may have reached Spex.
	commitsLost commitState = "lost"
	// commitsUnrelated: the table has replaced another one, so the rounds of the two say nothing about each other.
	commitsUnrelated commitState = "unrelated"
)

// A diagnosis says what has happened to a table since Spex stored its memo.
type diagnosis struct {
	commits commitState
	// destination is where the table has delivered to under this name. It is empty for a new table.
	destination string
	// mayBeCopy is set if another copy of the relay has written the memo, for a table that differs. That table may still be in use.
	mayBeCopy bool
}

// diagnose compares a table with the memo under its name. own is the row of the relay that holds the lease.
func diagnose(own label, table identity, m memo) diagnosis {
	d := diagnosis{commits: commitsKept, destination: own.destination}
	switch {
	case m.isForeignTo(table, own.holder):
		d.commits, d.destination = commitsUnrelated, ""
	case own.destination == "": // the table has no round that it could have lost
	case own.round < m.Round:
		d.commits = commitsLost
	case m.Server != "" && m.Server != own.server:
		d.commits = commitsInDoubt
	}
	differs := d.commits == commitsLost || m.Table.ID != table.ID
	d.mayBeCopy = differs && m.Holder != "" && m.Holder != own.holder
	return d
}

// A loss has the fields of typesv1.CommitLoss that a memo keeps.
type loss struct {
	Kept uint64 `json:"kept"`
	Last uint64 `json:"last"`
	From int64  `json:"from"`
	Time int64  `json:"time"`
}

func (t *trail) describe(l loss) *typesv1.CommitLoss {
	return &typesv1.CommitLoss{Source: t.name, Outbox: t.outbox(), KeptRound: l.Kept, LastRound: l.Last, Time: l.Time}
}

// tellLoss has Spex mark the steps of the rounds after one. It can be repeated until a row is deleted.
func (t *trail) tellLoss(ctx context.Context, kept uint64, namespace string) error {
	if err := t.sink.WentBack(ctx); err != nil {
		return err
	}
	l := t.lossAfter(kept, t.sink.Outlook().Now)
	if err := t.exemptRows(ctx, l, namespace); err != nil {
		return err
	}
	if err := t.sink.MarkLost(ctx, t.describe(l), nil); err != nil {
		return err
	}
	t.memo.Last = l
	t.openLoss(l)
	return nil
}

// suspectLoss is for commitsInDoubt. The relay cannot tell whether a failover was synchronous, and a restarted PostgreSQL looks like a
// new server too.
func (t *trail) suspectLoss(kept uint64) {
	t.openLoss(t.lossAfter(kept, t.sink.Outlook().Now))
}

func (t *trail) lossAfter(kept uint64, now time.Time) loss {
	l := loss{Kept: kept, Last: t.memo.Round, Time: now.UnixNano()}
	l.From = max(t.memo.Stored, t.stored.Load(), time.UnixMilli(int64(kept)).Add(-Delay).UnixNano(), 1)
	return l
}

// openLoss leaves the unread rows of a loss to closeLoss.
func (t *trail) openLoss(l loss) {
	if open := t.memo.Open; len(open) == maxOpen {
		l.From, t.memo.Open = open[maxOpen-1].From, open[:maxOpen-1]
	}
	t.memo.Open = append(t.memo.Open, l)
}

// exemptRows names the rows that may be back. They lie before those that are new.
func (t *trail) exemptRows(ctx context.Context, l loss, namespace string) error {
	for after := int64(0); ; {
		page, err := t.session.read(ctx, after, math.MaxInt64, namespace)
		if err != nil {
			return err
		}
		var kept []*spexv1.KeptRow
		allNew := true
		for i := range page {
			w := &page[i]
			isNew := w.created.After(time.Unix(0, t.memo.Newest))
			if !isNew && w.malformed == nil {
				kept = append(kept, &spexv1.KeptRow{Id: w.Step.Id, RequestId: w.Step.RequestId})
			}
			after, allNew = w.n, allNew && isNew
		}
		if len(kept) > 0 {
			err = t.sink.MarkLost(ctx, t.describe(l), kept)
		}
		if err != nil || allNew {
			return err
		}
	}
}

// closeLoss has Spex infer the unread rows of the first open loss, once all sources have delivered its aftermath.
func (t *trail) closeLoss(ctx context.Context) error {
	if len(t.memo.Open) == 0 {
		return nil
	}
	outlook := t.sink.Outlook()
	if first := &t.memo.Open[0]; time.Unix(0, first.Time).After(outlook.Now.Add(settle.Longest)) { // a clock was far ahead
		first.Time = outlook.Now.UnixNano()
	}
	l, stored := t.memo.Open[0], t.stored.Load()
	if others := outlook.Others; others != nil {
		stored = min(stored, others.GetStoredUntil())
	}
	until := l.Time + int64(aftermath)
	if stored < until {
		return nil
	}
	unread := t.describe(l)
	unread.Unread = &typesv1.UnreadRows{From: l.From, Until: until, Actions: t.memo.likelyActions()}
	if err := t.sink.MarkLost(ctx, unread, nil); err != nil {
		return err
	}
	t.memo.Open = t.memo.Open[1:]
	return t.keep(ctx)
}

// leave ends the work of this copy. If it was paused, its last steps may have arrived after another copy has told of their loss.
func (t *trail) leave(ctx context.Context) error {
	t.round.Store(0)
	if t.memo.Holder != t.holder {
		return nil
	}
	now, err := recall(ctx, t.options.Memory)
	if err == nil && now.Last != t.memo.Last {
		err = t.sink.MarkLost(ctx, t.describe(now.Last), nil)
	}
	if err == nil {
		t.memo = memo{}
	}
	return err
}
