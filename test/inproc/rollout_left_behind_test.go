package inproc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const ships = "  - {name: ships, action: pay, expect: [ship], within: 1m}\n"

// bookings is a file. Its methods return changed ones.
type bookings string

const booking bookings = `name: booking
data: {amount: number}
transitions:
  - [new, pay, paid]
  - [paid, ship, shipped]
  - [shipped, deliver, done]
  - {action: refund, in: [paid, shipped, done]}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
`

func (f bookings) with(old, next string) bookings {
	return bookings(strings.ReplaceAll(string(f), old, next))
}

func (f bookings) allowing(transition string) bookings {
	return f.with("rules:", "  - "+transition+"\nrules:")
}
func (f bookings) noting() bookings         { return f.allowing("{action: note, in: any}") }
func (f bookings) withoutRefunds() bookings { return f.with("paid, shipped, done]", "paid]") }
func (f bookings) pruning() bookings        { return f + "prune_timeout: 100s\nprunable_states: terminal\n" }
func (f bookings) closing() bookings {
	return f.allowing("[done, close, closed]") + "transition_timeout: 1m\n"
}

func (f bookings) packing() bookings {
	return f.with("[paid, ship, shipped]", "[paid, pack, packed]\n  - [packed, ship, shipped]")
}

var (
	byCommand = &spexv1.ApplyOptions{Deliberate: true, RefuseIfUnsafe: true}
	withYes   = &spexv1.ApplyOptions{Deliberate: true, RefuseIfUnsafe: true, Prune: true}
	byProgram = &spexv1.ApplyOptions{FinishAfter: durationpb.New(time.Minute)}
)

// agency is a node with the file booking, and an instance called over that has finished two minutes ago.
type agency struct {
	*testing.T
	cl *client.Client
}

func atTheAgency(t *testing.T, name string, play func(agency)) {
	t.Run(name, func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			a := agency{t, Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1}).Client()}
			a.apply(booking, byCommand)
			a.takes("over", "init", "pay 100", "ship", "deliver")
			time.Sleep(2 * time.Minute)
			play(a)
		})
	})
}

func (a agency) must(_ any, err error) {
	a.Helper()
	if err != nil {
		a.Fatal(err)
	}
}

func (a agency) try(f bookings, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error) {
	a.Helper()
	s, err := spec.Parse("booking", []byte(f))
	a.must(s, err)
	return a.cl.ApplyWith(testContext(a.T), s.Proto(), options)
}

func (a agency) apply(f bookings, options *spexv1.ApplyOptions) *spexv1.ApplySpecificationResponse {
	a.Helper()
	resp, err := a.try(f, options)
	a.must(resp, err)
	return resp
}

// finish does what 'spex spec rollout finish' does.
func (a agency) finish() {
	a.Helper()
	a.must(nil, a.end(spexv1.RolloutAction_ROLLOUT_ACTION_FINISH, false))
}

func (a agency) abort(prune bool) error {
	return a.end(spexv1.RolloutAction_ROLLOUT_ACTION_ABORT, prune)
}

func (a agency) end(action spexv1.RolloutAction, prune bool) error {
	resp, err := a.cl.ChangeRollout(testContext(a.T), &spexv1.ChangeRolloutRequest{Spec: "booking", Action: action, Prune: prune})
	if resp.GetWhere() != "" {
		_, err = a.cl.MigrateMatching(testContext(a.T), "booking", resp.Where)
	}
	return err
}

// finds checks that an expression is true for an instance.
func (a agency) finds(id, where string) {
	a.Helper()
	filter := client.CountFilter{Spec: "booking", Where: fmt.Sprintf("id == %q && %s", id, where)}
	if got, err := a.cl.Count(testContext(a.T), filter); got.GetInstances() != 1 {
		a.Fatalf("%s is not true for %s: %v", where, id, err)
	}
}

// takes reports steps of the form "ACTION [AMOUNT][: CONFORMANCE]". The default is ok.
func (a agency) takes(id string, steps ...string) {
	a.Helper()
	for _, text := range steps {
		step, want, _ := strings.Cut(text, ": ")
		action, amount, _ := strings.Cut(step, " ")
		if action == "init" {
			a.must(a.cl.Init(testContext(a.T), "booking", id))
			continue
		}
		resp, err := a.cl.Transition(testContext(a.T), id, action, "", client.WithData(map[string]string{"amount": cmp.Or(amount, "0")}))
		if resp.GetConformance() != cmp.Or(want, "ok") {
			a.Fatalf("%s of %s: %v, %v", text, id, resp, err)
		}
	}
}

// lists checks the kinds and reasons of what fails the gate, apart from deviations.
func (a agency) lists(want ...string) {
	a.Helper()
	resp, err := a.cl.FindDeviations(testContext(a.T), &spexv1.ListDeviationsRequest{})
	a.must(resp, err)
	var got []string
	for _, b := range resp.BlindSpots {
		if !b.Note {
			got = append(got, strings.TrimSpace(b.Kind+" "+b.Reason))
		}
	}
	if !slices.Equal(got, want) {
		a.Fatalf("not checked: %q, want %q", got, want)
	}
}

func (a agency) passes() {
	a.Helper()
	if list, err := a.cl.FindDeviations(testContext(a.T), &spexv1.ListDeviationsRequest{}); err != nil || list.Summary.Gate != "" {
		a.Fatalf("the gate fails: %v, %v", list.GetSummary(), err)
	}
}

func (a agency) isPruned(id string) {
	a.Helper()
	time.Sleep(15 * time.Second)
	if got, err := a.cl.Get(testContext(a.T), id); !errors.Is(err, client.ErrInstanceNotFound) {
		a.Fatalf("%s is not pruned: %v, %v", id, got, err)
	}
}

func TestNoInstanceStaysForItsRetention(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "the command asks before a rollout", func(a agency) {
		file := booking.withoutRefunds().pruning()
		_, err := a.try(file, byCommand)
		_, errBegin := a.cl.ChangeRollout(testContext(a.T), &spexv1.ChangeRolloutRequest{
			Spec: "booking", Action: spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN, Document: string(file),
		})
		if !errors.Is(err, client.ErrInvalidArgument) || !errors.Is(errBegin, client.ErrInvalidArgument) {
			a.Fatal(err, errBegin)
		}
		a.apply(file, withYes)
		a.apply(file, byCommand)
		a.finish()
		a.isPruned("over")
	})
	atTheAgency(t, "a rollout that ends by itself keeps the consent", func(a agency) {
		a.apply(booking.withoutRefunds().pruning(), &spexv1.ApplyOptions{Prune: true, FinishAfter: byProgram.FinishAfter})
		time.Sleep(time.Minute)
		a.isPruned("over")
	})
	atTheAgency(t, "a program removes a step", func(a agency) {
		file := booking.withoutRefunds().pruning()
		a.apply(file, byProgram)
		if again := a.apply(file, byProgram); again.Changed {
			a.Fatal(again)
		}
		time.Sleep(75 * time.Second)
		a.passes()
		a.takes("over", "refund 5: forbidden")
	})
	atTheAgency(t, "a program adds a step", func(a agency) {
		file := booking.noting().pruning()
		for _, changes := range []bool{true, false} {
			if resp := a.apply(file, byProgram); resp.Changed != changes || !strings.Contains(strings.Join(resp.Notes, ""), "--yes") {
				a.Fatal(resp)
			}
		}
		a.passes()
		a.takes("over", "note")
		time.Sleep(2 * time.Minute)
		later := file.with("sum.pay.amount", "sum.pay.amount + 10")
		a.apply(later, byProgram)
		for _, old := range []bookings{booking, file} {
			if resp := a.apply(old, byProgram); resp.Changed {
				a.Fatalf("an old replica: %v", resp)
			}
		}
		a.takes("over", "refund 105")
		time.Sleep(2 * time.Minute)
		a.apply(later, withYes)
		a.isPruned("over")
	})
	atTheAgency(t, "a program makes a state terminal", func(a agency) {
		a.apply(booking.allowing("[done, close, closed]").pruning(), byProgram)
		file := booking.noting().pruning()
		a.apply(file, byProgram)
		time.Sleep(75 * time.Second)
		if again := a.apply(file, byProgram); again.Changed {
			a.Fatal(again)
		}
		a.passes()
		a.takes("over", "close: forbidden")
	})
	atTheAgency(t, "what was left on purpose is listed, and not pruned", func(a agency) {
		file := booking.noting().pruning()
		a.apply(file, forNew)
		a.apply(file, byProgram)
		a.finish()
		time.Sleep(15 * time.Second)
		a.lists("older_version")
		a.apply(file, withYes)
		a.isPruned("over")
		a.lists()
	})
}

func TestAnInstanceMovesOnceItHasLeftARemovedState(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "a removed step", func(a agency) {
		a.apply(booking.packing(), byCommand)
		a.finish()
		a.takes("a", "init", "pay 100", "pack")
		a.apply(booking.withoutRefunds(), byCommand)
		a.finish()
		a.passes()
		a.takes("a", "ship")
		a.passes()
		a.takes("a", "refund 5: forbidden")
	})
	atTheAgency(t, "a step of a later file", func(a agency) {
		a.apply(booking.packing(), byCommand)
		a.finish()
		a.takes("a", "init", "pay 100", "pack")
		a.apply(booking, byCommand)
		a.finish()
		a.apply(booking.allowing("{action: track, in: [shipped]}"), byCommand)
		a.passes()
		a.apply(booking.noting().allowing("{action: track, in: [shipped]}"), byCommand)
		a.lists("older_version cannot_move")
		a.takes("a", "ship", "note", "track")
		a.passes()
	})
}

func TestFinishedInstancesThatWouldTimeOutAreListedIfTheyDiffer(t *testing.T) {
	long.InGate(t)
	file := booking.closing()
	for name, later := range map[string]bookings{"an added step": file.noting(), "a removed step": file.withoutRefunds()} {
		atTheAgency(t, name, func(a agency) {
			a.apply(file, byCommand)
			a.finish()
			a.apply(file.allowing("[new, cancel, cancelled]"), byCommand)
			a.takes("over", "refund 5")
			a.passes()
			a.apply(later, byCommand)
			a.finish()
			a.lists("older_version cannot_move")
			a.must(a.cl.Delete(testContext(a.T), "over"))
			a.passes()
		})
	}
}

func TestFinishedInstancesDoNotTimeOutByALaterFile(t *testing.T) {
	long.InGate(t)
	for name, later := range map[string]bookings{
		"the transition timeout": booking.closing(),
		"a timeout of the state": booking.allowing("[done, close, closed]") + "timeouts: {done: 1m}\n",
		"with a rollout":         booking.closing().withoutRefunds(),
	} {
		atTheAgency(t, name, func(a agency) {
			a.apply(booking.allowing("[done, close, closed]"), byCommand)
			a.takes("over", "refund 5")
			a.takes("stuck", "init", "pay 100", "ship", "deliver")
			a.apply(later, byCommand)
			a.finish()
			time.Sleep(5 * time.Minute)
			a.finds("over", "!overdue")
			a.finds("stuck", "overdue")
			a.lists("older_version cannot_move")
			a.takes("over", "close")
		})
	}
}

func TestARenamedActionKeepsItsRuleChecked(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "totals", func(a agency) {
		a.apply(booking+ships, byCommand)
		file := (booking + ships).with("pay", "charge")
		a.apply(file, byCommand)
		a.takes("right", "init", "charge 100", "ship", "refund 50")
		a.takes("wrong", "init", "charge 100", "ship", "deliver", "refund 500")
		a.takes("old code", "init", "pay 100")
		a.takes("waits", "init", "charge 100")
		a.finish()
		a.lists("older_version cannot_move")
		a.takes("old code", "ship")
		a.takes("waits", "ship")
		a.apply(file.noting(), byCommand)
		a.takes("over", "note")
		a.takes("right", "refund 50")
		a.passes()
		a.takes("wrong", "refund 1: forbidden")
		a.takes("waits", "refund 101: forbidden")
		a.takes("over", "refund 500: unchecked")
		a.takes("old code", "refund 5: unchecked")
	})
	atTheAgency(t, "a deadline", func(a agency) {
		a.apply(booking+ships, byCommand)
		a.takes("old way", "init", "pay 1")
		a.apply((booking+ships).packing().with("expect: [ship]", "expect: [pack]"), byCommand)
		a.takes("old way", "ship")
		a.takes("new way", "init", "pay 1", "pack")
		a.takes("unpaid", "init")
		a.finish()
		time.Sleep(2 * time.Minute)
		a.passes()
		a.takes("unpaid", "pay 1", "ship: forbidden")
		if got, err := a.cl.Get(testContext(a.T), "new way"); got.GetInstance().GetSpecVersion() != 4 {
			a.Errorf("got %v, %v; want the newest version", got, err)
		}
	})
}

func TestADeadlineOutlastsTheNameOfItsAction(t *testing.T) {
	long.InGate(t)
	for action, end := range map[string]func(agency){"pay": agency.finish, "charge": func(a agency) { a.must(nil, a.abort(false)) }} {
		atTheAgency(t, action, func(a agency) {
			a.apply(booking+ships, byCommand)
			a.apply((booking+ships).with("pay", "charge"), byCommand)
			a.takes("late", "init", action+" 1")
			a.takes("in time", "init", action+" 1")
			end(a)
			a.takes("in time", "ship")
			time.Sleep(2 * time.Minute)
			a.finds("late", "overdue")
			a.finds("in time", "!overdue && spec_version != 3")
		})
	}
}

func TestAnInstanceThatHasTakenNeitherWayMoves(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "a deadline", func(a agency) {
		a.apply(booking+ships, byCommand)
		for _, id := range []string{"right", "wrong", "late"} {
			a.takes(id, "init", "pay 1")
		}
		a.apply((booking+ships).packing().with("expect: [ship]", "expect: [pack]"), byCommand)
		a.finish()
		a.takes("right", "pack", "ship")
		a.passes()
		a.takes("wrong", "ship: forbidden")
		time.Sleep(2 * time.Minute)
		a.finds("late", "overdue")
		a.finds("right", "!overdue")
	})
	atTheAgency(t, "a total", func(a agency) {
		a.apply(booking.allowing("{action: verify, in: [new]}")+"  - {name: verified, action: ship, require: count.verify > 0}\n", byCommand)
		a.takes("right", "init")
		a.takes("wrong", "init")
		a.takes("old way", "init", "pay 1")
		a.finish()
		a.takes("right", "verify", "pay 1", "ship")
		a.takes("old way", "ship")
		a.takes("wrong", "pay 1", "ship: forbidden")
	})
}

func TestALaterFileAndTheInstancesOfTheOldWay(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "it reaches them after a removed step", func(a agency) {
		a.apply((booking + ships).pruning(), withYes)
		a.takes("a", "init", "pay 1", "ship", "deliver")
		file := (booking+ships).with("ship,", "send,").with("[ship]", "[send]")
		a.apply(file.pruning(), byCommand)
		a.finish()
		a.passes()
		a.apply(file.noting(), byCommand)
		a.takes("a", "note")
		time.Sleep(5 * time.Minute)
		a.finds("a", "size(overdue_rules) == 0")
	})
	atTheAgency(t, "a program is warned if it does not", func(a agency) {
		file := booking.allowing("{action: invoice, in: any}") + "  - {name: invoiced, action: pay, expect: [invoice], within: 1m}\n"
		for _, f := range []bookings{file, file.noting()} {
			if notes := a.apply(f, byProgram).Notes; strings.Contains(strings.Join(notes, ""), "could accuse") == (f == file) {
				a.Fatal(notes)
			}
			a.finish()
		}
	})
}

func TestNothingIsPrunedAtOnceWithoutConsent(t *testing.T) {
	long.InGate(t)
	atTheAgency(t, "an abort", func(a agency) {
		a.apply(booking.pruning(), withYes)
		a.takes("a", "init", "pay 1", "ship", "deliver")
		a.apply(booking.packing(), byCommand)
		time.Sleep(2 * time.Minute)
		if err := a.abort(false); !errors.Is(err, client.ErrInvalidArgument) {
			a.Fatal(err)
		}
		a.finds("a", "terminal")
		a.must(nil, a.abort(true))
		a.isPruned("a")
	})
	atTheAgency(t, "a removed deadline", func(a agency) {
		file := booking.noting()
		strict := file + "  - {name: noted, action: deliver, expect: [note], within: 1h}\n"
		a.apply(strict.pruning(), &spexv1.ApplyOptions{Prune: true, WithoutRollout: true})
		a.takes("a", "init", "pay 1", "ship", "deliver")
		time.Sleep(2 * time.Minute)
		if _, err := a.try(file.pruning(), byCommand); !errors.Is(err, client.ErrInvalidArgument) {
			a.Fatal(err)
		}
		a.apply(file.pruning(), byProgram)
		time.Sleep(time.Minute)
		a.finds("a", "terminal")
		a.apply(file.pruning(), withYes)
		a.isPruned("a")
	})
}

func TestALateStepOfTheOldWayAccusesNobody(t *testing.T) {
	long.InGate(t)
	for name, file := range map[string]bookings{
		"a renamed step": (booking+ships).with("ship,", "send,").with("[ship]", "[send]"),
		"a step before":  (booking + ships).packing().with("[ship]", "[pack]"),
	} {
		atTheAgency(t, name, func(a agency) {
			a.apply(booking+ships, byCommand)
			a.takes("a", "init")
			a.must(a.cl.Transition(testContext(a.T), "a", "pay", "", client.WithEventTime(time.Now())))
			a.apply(file, byCommand)
			time.Sleep(10 * time.Second)
			shipped := time.Now()
			time.Sleep(10 * time.Second)
			a.finish()
			a.must(a.cl.Transition(testContext(a.T), "a", "ship", "", client.WithEventTime(shipped)))
			time.Sleep(5 * time.Minute)
			a.finds("a", `state == "shipped"`)
			a.finds("a", "!overdue")
			a.passes()
		})
	}
	atTheAgency(t, "a total", func(a agency) {
		a.apply(booking.allowing("{action: verify, in: [new]}")+"  - {name: verified, action: ship, require: count.verify > 0}\n", byCommand)
		a.must(a.cl.Init(testContext(a.T), "booking", "a", client.WithEventTime(time.Now())))
		time.Sleep(10 * time.Second)
		paid := time.Now()
		time.Sleep(10 * time.Second)
		a.finish()
		a.must(a.cl.Transition(testContext(a.T), "a", "pay", "", client.WithEventTime(paid)))
		a.must(a.cl.Transition(testContext(a.T), "a", "ship", "", client.WithEventTime(time.Now())))
		a.finds("a", `state == "shipped" && conformance != "forbidden"`)
	})
}
