//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// openStories is how many stories the writers have under way before they begin no other.
	openStories = 24
	// shopPause is how long a writer rests after a transaction, unless it is to finish.
	shopPause = 40 * time.Millisecond
)

// shopOrders say what the writers of the shop may do.
type shopOrders struct {
	// stories is how many they may have begun.
	stories int
	// closed stops all transactions, and noShipping those that ship.
	closed, noShipping bool
	// finish makes them hurry, and go on with the parked stories.
	finish bool
	// refunded is the present name of refundedColumn.
	refunded string
}

// shopWriters play stories on several connections. Each transaction is committed once, whatever happens to the database.
type shopWriters struct {
	t   *testing.T
	url string

	mu              sync.Mutex
	orders          shopOrders
	teller          *storyteller
	waiting, parked []*story
	count           shopCounts
}

// shopCounts say how far the writers are.
type shopCounts struct {
	// begun and parked count the stories of all time. unfinished leaves out races that have not started.
	begun, parked, unfinished int
	// taken and committed count transactions, and shipping those under way that ship.
	taken, committed, shipping int
}

func startShopWriters(t *testing.T, url string, seed uint64) *shopWriters {
	w := &shopWriters{t: t, url: url, teller: &storyteller{Rand: rand.New(rand.NewPCG(seed, 0))}, orders: shopOrders{refunded: "amount"}}
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for i := range uint64(4) {
		writers.Go(func() { w.write(ctx, rand.New(rand.NewPCG(seed, 1+i))) })
	}
	t.Cleanup(func() {
		cancel()
		writers.Wait()
	})
	return w
}

// tell changes the orders. Transactions that are under way go on.
func (w *shopWriters) tell(change func(*shopOrders)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.orders)
}

func (w *shopWriters) state() (shopOrders, shopCounts) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.orders, w.count
}

func (w *shopWriters) counts() shopCounts {
	_, count := w.state()
	return count
}

// take returns a story whose next transaction may run, or nil, and a number for that transaction.
func (w *shopWriters) take(luck *rand.Rand) (*story, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.orders.closed {
		return nil, 0
	}
	if w.orders.finish {
		w.waiting, w.parked = append(w.waiting, w.parked...), nil
	}
	var free []*story
	for _, s := range w.waiting {
		if !w.orders.noShipping || !s.transactions[0].ships {
			free = append(free, s)
		}
	}
	if len(free) < openStories && w.count.begun < w.orders.stories {
		w.waiting = append(w.waiting, w.teller.next())
		w.count.begun++
		w.count.unfinished++
	}
	if len(free) == 0 {
		return nil, 0
	}
	s := free[luck.IntN(len(free))]
	w.waiting = slices.DeleteFunc(w.waiting, func(other *story) bool { return other == s })
	if w.count.taken++; s.transactions[0].ships {
		w.count.shipping++
	}
	return s, w.count.taken
}

// advance takes back a story whose next transaction is committed.
func (w *shopWriters) advance(s *story) {
	w.mu.Lock()
	defer w.mu.Unlock()
	done := s.transactions[0]
	if w.count.committed++; done.ships {
		w.count.shipping--
	}
	switch s.transactions = s.transactions[1:]; {
	case done.parks:
		w.parked = append(w.parked, s)
		w.count.parked++
	case len(s.transactions) > 0:
		w.waiting = append(w.waiting, s)
	default:
		w.waiting = append(w.waiting, s.races...)
		w.count.unfinished += len(s.races) - 1
	}
}

func (w *shopWriters) write(ctx context.Context, luck *rand.Rand) {
	var conn *pgconn.PgConn
	hangUp := func() {
		if conn != nil {
			_ = conn.Close(ctx) // the server may be gone
			conn = nil
		}
	}
	defer hangUp()
	try := func(sql string) (err error) {
		if conn == nil {
			if conn, err = pgconn.Connect(ctx, w.url); err != nil {
				return err
			}
		}
		orders, _ := w.state()
		if _, err = conn.Exec(ctx, strings.ReplaceAll(sql, refundedColumn, orders.refunded)).ReadAll(); err != nil {
			hangUp()
		}
		return err
	}
	for ctx.Err() == nil {
		s, number := w.take(luck)
		if s == nil {
			wait(5 * time.Millisecond)
			continue
		}
		// The sleep lets transactions commit in another order than that of their changes.
		sql := fmt.Sprintf("begin; insert into commits (number) values (%d); %s; select pg_sleep(%d / 1000.0); commit",
			number, strings.Join(s.transactions[0].statements, "; "), luck.IntN(20))
		for err := try(sql); err != nil && ctx.Err() == nil; err = try(sql) {
			if refused := new(pgconn.PgError); errors.As(err, &refused) {
				if refused.ConstraintName == "commits_pkey" {
					break // only the answer to the commit was lost
				}
				// A crash, a deadlock and the renamed column pass.
				if !strings.HasPrefix(refused.Code, "57") && refused.Code != "40P01" && refused.Code != "42703" {
					w.t.Errorf("%s: %v", sql, err)
					return
				}
			}
			wait(50 * time.Millisecond)
		}
		w.advance(s)
		if orders, _ := w.state(); !orders.finish {
			wait(shopPause)
		}
	}
}
