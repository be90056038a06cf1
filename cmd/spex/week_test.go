package main

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/test/inproc"
)

// week plays a shop against a server whose clock skips the idle time.
type week struct {
	session
	shop  weekShop
	clock *serverClock
	conn  *grpc.ClientConn
	// down is set while the shop cannot reach Spex, and closed once it takes no more orders.
	down, closed bool
	// refused counts the steps that Spex has refused.
	refused int
	// backedUp and restored bound the time whose steps are lost.
	backedUp, restored time.Time
}

func TestAnOrdinaryWeekAccusesNobody(t *testing.T) {
	long.InGate(t)
	t.Chdir(t.TempDir())
	first := weekCode{"pay", "ship", "deliver"}
	w := &week{session: session{T: t}, clock: newServerClock(serverEpoch)}
	w.shop = weekShop{dice: rand.New(rand.NewPCG(seed.First(), 7)), deployed: []weekCode{first}}
	w.startServer()
	w.write("order.yaml", first.specification())
	w.says("spec apply order.yaml", cli.ExitOK)

	w.pass(24)
	w.deploy(weekCode{"pay", "pack", "ship", "deliver"}, "finish")
	w.pass(20)
	w.down = true
	w.pass(9)
	w.awaitDeadlines()
	w.down = false
	w.pass(15)
	w.deploy(weekCode{"pay", "pack", "label", "ship", "deliver"}, "abort")
	w.pass(20)
	w.loseTheCluster()
	w.pass(21)
	w.deploy(weekCode{"check", "pay", "ship", "deliver"}, "finish")
	w.pass(24)
	w.closed = true
	w.pass(20)
	w.judge()
}

func (w *week) startServer() {
	s := startServerOn(w.T, w.clock)
	conn, err := grpc.NewClient(s.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { conn.Close() })
	w.sh, w.conn = newShell(s), conn
}

// pass lets some hours pass.
func (w *week) pass(hours int) {
	for range 2 * hours {
		w.clock.skipped.Add(int64(29 * time.Minute))
		now := w.clock.now()
		w.shop.work(now)
		for i := 0; i < 4 && !w.closed; i++ {
			w.shop.begin(now)
		}
		w.clock.skipped.Add(int64(time.Minute))
		for _, process := range w.shop.dice.Perm(len(w.shop.queues)) {
			w.send(&w.shop.queues[process])
		}
	}
}

// send sends the queue of a process. One step in a hundred is too large, and half of the refused steps are mended and sent again.
func (w *week) send(queue *[]*spexv1.TransitionRequest) {
	steps := *queue
	if w.down || len(steps) == 0 {
		return
	}
	for _, step := range steps {
		if !step.Begins && w.shop.oneIn(100) {
			step.Data["note"] = oversized
		}
	}
	refused := w.deliver(steps)
	*queue = nil
	for _, step := range steps {
		if !refused[step] {
			continue
		}
		w.refused++
		delete(step.Data, "note")
		if w.shop.oneIn(2) {
			*queue = append(*queue, step)
		}
	}
}

// deliver sends steps until each is stored or refused for good, as a client does. The Go client would also shorten their data.
func (w *week) deliver(steps []*spexv1.TransitionRequest) (refused map[*spexv1.TransitionRequest]bool) {
	refused = map[*spexv1.TransitionRequest]bool{}
	inproc.Eventually(w.T, "a final result of each step", func() bool {
		resp, err := spexv1.NewInstanceServiceClient(w.conn).TransitionBatch(w.Context(), &spexv1.TransitionBatchRequest{Transitions: steps})
		if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
			return false
		}
		if err != nil {
			w.Fatal(err)
		}
		var again []*spexv1.TransitionRequest
		for i, result := range resp.Results {
			refused[steps[i]] = result.GetError() != nil
			if isTemporary(client.ResultError(result)) {
				again = append(again, steps[i])
			}
		}
		steps = again
		return len(steps) == 0
	})
	return refused
}

// isTemporary reports whether a client would repeat a call that has failed with err.
func isTemporary(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && e.Temporary()
}

// deploy runs a new release beside the old one for a while, and then finishes or aborts its rollout.
func (w *week) deploy(code weekCode, end string) {
	w.write("order.yaml", code.specification())
	w.says("spec apply --rollout order.yaml", cli.ExitOK)
	old := w.shop.deployed[0]
	w.shop.deployed = []weekCode{old, code}
	w.pass(2)
	w.shop.deployed = []weekCode{code}
	if end == "abort" {
		w.shop.deployed = []weekCode{old}
	}
	w.pass(2)
	w.says("spec rollout "+end+" order", cli.ExitOK)
}

// awaitDeadlines lets the timers catch up with the time that the clock has skipped. A gate waits for them.
func (w *week) awaitDeadlines() { w.sh.mustRun(w.T, cli.ExitNo, "deviations", "--fail-on-deviation") }

func (w *week) loseTheCluster() {
	w.awaitDeadlines()
	w.backedUp = w.clock.now()
	w.says("backup create backups", cli.ExitOK)
	w.pass(2)
	w.down = true
	w.pass(1)
	w.startServer()
	w.says("restore backups", cli.ExitOK)
	w.restored, w.down = w.clock.now(), false
}

// accused returns the instances of the deviations that fail the gate.
func (w *week) accused() map[string]bool {
	w.says("deviations --fail-on-deviation", cli.ExitNo, "under way at a restore", "without a beginning", "Send the missing step",
		"Change what you report")
	accused := map[string]bool{}
	var deviations []struct{ ID, Kind string }
	w.read(&deviations, "deviations")
	for _, d := range deviations {
		var affected struct{ Instances []struct{ ID string } }
		w.read(&affected, "deviations instances "+d.ID)
		if len(affected.Instances) == 0 {
			w.Errorf("a deviation of the kind %s has no instance", d.Kind)
		}
		for _, i := range affected.Instances {
			accused[i.ID] = true
		}
	}
	return accused
}

func (w *week) read(into any, command string) {
	out := w.sh.mustRun(w.T, cli.ExitOK, fields(command+" -o json")...)
	if err := json.Unmarshal([]byte(out), into); err != nil {
		w.Fatalf("spex %s: %v", command, err)
	}
}

func (w *week) judge() {
	accused, stored := w.accused(), map[string]instance.InstanceJSON{}
	var instances []instance.InstanceJSON
	w.read(&instances, "instance list --limit 0")
	for _, i := range instances {
		stored[i.ID] = i
	}
	type shares struct{ Orders, Accused, Unchecked int }
	var correct, faulty, faultyInRestore shares
	for _, o := range w.shop.orders {
		inRestore := o.began.Before(w.restored) && o.ended.Add(8*time.Hour).After(w.backedUp)
		group := &faulty
		if o.fault == "" {
			group = &correct
		} else if inRestore {
			group = &faultyInRestore
		}
		i, known := stored[o.id]
		group.Orders++
		switch {
		case accused[o.id]:
			group.Accused++
		case i.LacksStep, i.OrderUnknown, !known && inRestore:
			group.Unchecked++
			if group == &faulty {
				w.Logf("%s %s, and is unchecked: it lacks %v", o.id, o.fault, i.MissingSteps)
			}
		case o.fault != "":
			w.Errorf("%s %s, and passes in silence", o.id, o.fault)
			w.says("instance get "+o.id, cli.ExitOK)
		}
		if o.fault == "" && (accused[o.id] || i.Conformance == "forbidden") {
			w.Errorf("%s is correct, and is accused", o.id)
			w.says("instance get "+o.id, cli.ExitOK)
		}
	}
	w.Logf("%d steps refused; correct %+v; faulty %+v; faulty during the restore %+v", w.refused, correct, faulty, faultyInRestore)
	if w.refused == 0 || faultyInRestore.Unchecked == 0 {
		w.Error("the week has refused no step, or its restore has hidden no fault")
	}
	if 100*faulty.Accused < 95*faulty.Orders {
		w.Error("outside the restore, fewer than 95 % of the faults are found")
	}
}
