package outbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func waitingRow(n int64, id string) *row {
	return &row{n: n, created: time.Unix(0, n), Ready: source.Ready{Step: &spexv1.TransitionRequest{Id: id, Adopt: n%2 == 0}}}
}

// Instances begin at any moment, while polls and sweeps take turns. Each row is delivered, and none before an earlier one of its instance.
func TestWaitingRowsKeepTheirOrder(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 2))
		var room waitingRoom
		var table []*row
		var last, swept int64
		begun, delivered := map[string]bool{"known": true}, map[string]int64{}
		pass := func(after, through int64) {
			table = slices.DeleteFunc(table, func(w *row) bool {
				if w.n <= after || w.n > through || !room.admits(w) {
					return false
				}
				id := w.Step.Id
				if !begun[id] {
					begun[id] = random.IntN(5) == 0
					room.add(w)
					return false
				}
				if delivered[id] > w.n {
					t.Fatalf("seed %d: row %d has passed row %d", seed, delivered[id], w.n)
				}
				delivered[id] = w.n
				return true
			})
		}
		for poll := 0; poll < 30 || len(table) > 0; poll++ {
			final := random.Int64N(last + 1)
			if poll < 30 {
				table = append(table, waitingRow(last+1, fmt.Sprint(random.IntN(6))), waitingRow(last+2, fmt.Sprint(poll/3)), waitingRow(last+3, "known"))
				last += 3
			}
			next := min(swept+random.Int64N(12), room.floor)
			pass(swept, next)
			if swept = next; swept == room.floor {
				room.endSweep()
				swept = 0
			}
			room.beginPoll(final)
			pass(room.floor, last)
			room.endPoll()
			floor, oldest, adopting := room.below()
			unknown := func(w *row) bool { return w.n <= floor && (w.n < oldest || w.Step.Adopt && w.n < adopting) }
			if delivered["known"] != last || slices.ContainsFunc(table, unknown) || poll > 5000 {
				t.Fatalf("seed %d, poll %d: delivered %v of %d, and %d rows wait since %d", seed, poll, delivered, last, len(table), oldest)
			}
		}
	}
}

func TestWaitersAreBounded(t *testing.T) {
	var ws waiters
	for n := int64(maxWaiters + 10); n > 0; n-- {
		ws.add(waitingRow(n, fmt.Sprint(n)))
	}
	if len(ws.instances) != maxWaiters || ws.oldest != 1 || ws.adopting != 2 {
		t.Errorf("%d instances wait since %d and %d", len(ws.instances), ws.oldest, ws.adopting)
	}
}
