//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// walletSpec keeps a short history, so that totals cannot come from it.
const walletSpec = `name: wallet
model: specification
history_limit: 4
transitions:
  - [open, load, open]
  - [open, spend, open]
  - [open, reserve, open]
  - [open, settle, open]
data: {amount: number, ticket: text, ttl: duration}
rules:
  - {name: covered, action: spend, require: sum.spend.amount + data.amount <= sum.load.amount}
  - {name: settled, action: reserve, per: [ticket], expect: settle, within: data.ttl}
`

// wallets is a load whose totals and deadlines are known exactly. Each wallet is loaded with 0.30 and spends it in three steps,
// one of which is held and one repeated. Of its two reservations, one is soon overdue and one stays open.
type wallets struct {
	t     *testing.T
	begun atomic.Uint64
}

func walletID(n uint64) string { return fmt.Sprint("wallet-", n) }

// fill reports the steps of one more wallet.
func (w *wallets) fill(c *client.Client) {
	ctx, id := w.t.Context(), walletID(w.begun.Add(1))
	step := func(action, request string, data map[string]string, more ...client.StepOption) *client.StepResponse {
		resp, err := c.Transition(ctx, id, action, "open", append(more, client.WithRequestID(request), client.WithData(data))...)
		if err != nil {
			w.t.Errorf("%s of %s: %v", request, id, err)
		}
		return resp
	}
	if _, err := c.Init(ctx, "wallet", id); err != nil {
		w.t.Errorf("%s: %v", id, err)
	}
	dime := map[string]string{"amount": "0.10"}
	if resp := step("spend", "early", dime, client.WithAfter("load")); resp.GetHeld() == nil {
		w.t.Errorf("the step before its cause is not held: %v", resp)
	}
	step("load", "load", map[string]string{"amount": "0.30"})
	step("reserve", "short", map[string]string{"ticket": "short", "ttl": "300ms"})
	step("spend", "twice", dime)
	step("reserve", "long", map[string]string{"ticket": "long", "ttl": "1h"})
	step("spend", "twice", dime)
	step("spend", "last", dime)
}

// check settles the open reservation of each wallet, overdraws it by a cent, and compares what the rules have counted.
func (w *wallets) check(c *client.Client) {
	w.t.Helper()
	ctx, n := w.t.Context(), w.begun.Load()
	var work sync.WaitGroup
	for i := range n {
		work.Go(func() {
			id := walletID(i + 1)
			if _, err := c.Transition(ctx, id, "settle", "open", client.WithData(map[string]string{"ticket": "long"})); err != nil {
				w.t.Errorf("%s: %v", id, err)
			}
			resp, err := c.Transition(ctx, id, "spend", "open", client.WithData(map[string]string{"amount": "0.01"}))
			if deviation := (*client.DeviationError)(nil); !errors.As(err, &deviation) || resp.GetSeq() != 9 ||
				len(resp.GetFindings()) != 1 || !slices.Equal(resp.GetFindings()[0].GetValues(), []string{"0.3", "0.01", "0.3"}) {
				w.t.Errorf("%s is overdrawn by step 9, with 0.3 + 0.01 <= 0.3; got %v, %v", id, resp, err)
			}
		})
	}
	work.Wait()
	type counts struct{ passed, broken, overdue, withdrawn, unchecked uint64 }
	want := map[string]counts{"covered": {passed: 3 * n, broken: n}, "settled": {passed: n, overdue: n}}
	for begin := time.Now(); ; wait(100 * time.Millisecond) {
		list, err := c.Deviations(ctx, "wallet", 0)
		got := map[string]counts{}
		for _, r := range list.GetRules() {
			n := r.GetCounts()
			got[r.GetRule().GetName()] = counts{n.GetPassed(), n.GetBroken(), n.GetOverdue(), n.GetWithdrawn(), n.GetUnchecked()}
		}
		if err == nil && got["covered"] == want["covered"] && got["settled"] == want["settled"] {
			return
		}
		if time.Since(begin) > 30*time.Second {
			w.t.Fatalf("the rules have counted %+v (%v), want %+v", got, err, want)
		}
	}
}

// TestRulesAreExactAcrossKillsAndARestore kills the busiest node and then all nodes while wallets are filled, and restores
// a backup into another number of shards.
func TestRulesAreExactAcrossKillsAndARestore(t *testing.T) {
	t.Parallel()
	s := startServers(t, 3, "--shards", "4")
	applyText(t, s, walletSpec+"cause_timeout: 10m\n")
	w, c := &wallets{t: t}, s.dial()
	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	for range 4 {
		work.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				w.fill(c)
				wait(20 * time.Millisecond)
			}
		})
	}
	// Fresh wallets have deadlines that pass while the nodes are down.
	awaitWallets := func() {
		for goal := w.begun.Load() + 12; w.begun.Load() < goal && !t.Failed(); {
			wait(10 * time.Millisecond)
		}
	}
	for _, victims := range [][]*node{{s.busiest()}, s.nodes} {
		awaitWallets()
		for _, nd := range victims {
			s.kill(nd)
		}
		for _, nd := range victims {
			s.start(nd)
		}
		for _, nd := range victims {
			s.awaitReady(nd, time.Minute)
		}
	}
	awaitWallets()
	stop()
	work.Wait()
	backups := filepath.Join(t.TempDir(), "backups")
	s.spex("backup", "create", backups)
	w.check(c)
	s.awaitAgreement(time.Minute)

	restored := startServers(t, 1, "--shards", "3")
	restored.spex("restore", backups, "--nothing-lost")
	w.check(restored.dial())
	t.Logf("%d wallets", w.begun.Load())
}
