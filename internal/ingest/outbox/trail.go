package outbox

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/source"
)

// The step of the relay's own row is ownText, the destination, roundText and the round.
const (
	ownText   = "Keep this row. spex ingest delivers to "
	roundText = ", round "
)

// A label is what the relay's own row says. Only the holder is set until a relay has begun its work.
type label struct {
	holder, destination string
	round               uint64
}

func labelOf(id, step string) label {
	destination, round, _ := strings.Cut(strings.TrimPrefix(step, ownText), roundText)
	return label{holder: id, destination: destination, round: uint64(numberOf(round))}
}

// A trail notices that the table or Spex has lost its past. The relay's own row names the destination, and counts the rounds of the lease
// in which rows were delivered. Spex keeps that count in a memo, so a row with a lower count comes from a backup of the database.
//
// It is for the goroutine of the lease.
type trail struct {
	session     *session
	sink        source.Receiver
	memory      source.Memory
	destination source.Destination
	// answered returns a number that grows when Spex has taken rows, and counted is its value at the last round.
	answered func() int64
	counted  int64
	// round is the count that this copy has written last, or 0 if another copy has worked since. kept is the count in the memo.
	round, kept uint64
}

// errOtherNamespace ends a relay that would take the rows away from the namespace that checks them.
var errOtherNamespace = errors.New("the outbox belongs to another namespace")

func (t *trail) checkNamespace(own label) error {
	if t.destination.Since(own.destination) != source.Elsewhere {
		return nil
	}
	return fmt.Errorf("%w: its rows have gone to the cluster and namespace %s. Correct --namespace, or move the outbox with 'DELETE FROM %s WHERE n = %d'",
		errOtherNamespace, own.destination, t.session.name, ownRow)
}

// goesOn reports whether the row is as this copy has left it.
func (t *trail) goesOn(own label) bool {
	return t.round != 0 && own.round >= t.round && own.destination == t.destination.String()
}

// resume begins the work of the holder. Spex hears of a gap first, since the row is the only trace of it.
func (t *trail) resume(ctx context.Context, own label) error {
	memos, err := t.memory.Recall(ctx)
	if err != nil {
		return err
	}
	known := t.round
	for _, memo := range memos {
		known = max(known, memo.Revision)
	}
	switch {
	case own.destination != t.destination.String():
		err = t.sink.Resume(ctx, own.destination, len(memos) > 0)
	case own.round < known:
		err = t.sink.WentBack(ctx)
	}
	if err != nil {
		return err
	}
	if err := t.write(ctx, own.holder, max(own.round, known)+1); err != nil {
		return err
	}
	return t.keep(ctx)
}

// advance counts a round if rows were delivered. It does not wait out an outage of Spex.
func (t *trail) advance(ctx context.Context, holder string) error {
	if answered := t.answered(); answered != t.counted {
		if err := t.write(ctx, holder, t.round+1); err != nil {
			return err
		}
		t.counted = answered
	}
	if t.kept < t.round && t.sink.Reaches() {
		brief, cancel := context.WithTimeout(ctx, tendEvery/2)
		defer cancel()
		_ = t.keep(brief) // the next round tries again
	}
	return nil
}

// write changes the row, unless another copy has taken the lease. The memo must never be ahead of the row, so write reads the result.
func (t *trail) write(ctx context.Context, holder string, round uint64) error {
	s := t.session
	text := ownText + t.destination.String() + roundText + strconv.FormatUint(round, 10)
	_, err := s.run(ctx, "update %s set step = %s where n = %d and id = %s", s.quoted, s.literal(text), ownRow, s.literal(holder))
	if err != nil {
		return err
	}
	own, _, err := s.label(ctx)
	if err == nil && own.round == round {
		t.round = round
	}
	return err
}

func (t *trail) keep(ctx context.Context) error {
	if t.round == 0 {
		return nil
	}
	err := t.memory.Keep(ctx, source.Memo{Key: "table", Revision: t.round, Content: []byte(t.session.name)})
	if err != nil && !errors.Is(err, source.ErrSuperseded) {
		return err
	}
	t.kept = t.round
	return nil
}
