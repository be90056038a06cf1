package fsm

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// lose tells of a loss without its instance, as a leader does.
func (r *rental) lose(losses ...*statev1.StrayLoss) {
	cmd := &statev1.StrayLosses{Namespace: rentalSpec.Namespace, Spec: rentalSpec.Name, List: losses}
	r.apply(&statev1.Command{Kind: &statev1.Command_RecordStrayLosses{RecordStrayLosses: cmd}})
	for _, excuse := range r.shard.ExcusesFor(cmd) {
		r.apply(excuse)
	}
}

// cutLine returns the loss of one step between two times of a script. It has a time of its own for each id.
func cutLine(id uint64, from, until time.Duration) *statev1.StrayLoss {
	return &statev1.StrayLoss{Id: id, Reason: missingstep.Skipped, Steps: 1, From: base.Add(from).UnixNano(), Until: base.Add(until).UnixNano()}
}

func TestWhatALossWithoutAnInstanceExplains(t *testing.T) {
	const excused = "(lacks) (excused)"
	one := []*statev1.StrayLoss{cutLine(1, 10*time.Second, 20*time.Second)}
	two := append([]*statev1.StrayLoss{cutLine(2, 11*time.Second, 19*time.Second)}, one...)
	ofCharge, gap := cutLine(1, 10*time.Second, 20*time.Second), cutLine(1, 10*time.Second, 20*time.Second)
	ofCharge.Action, gap.Steps = "charge", 0
	for _, tt := range []struct {
		name, file, script string
		losses             []*statev1.StrayLoss
		want               string
	}{
		{"nothing in a correct instance", "rental", "begin; pay t=5s; close t=30s", one, ""},
		{"the next step", "rental", "begin; close t=20s", one, excused},
		{"a later step", "rental", "begin; charge n=1 t=25s; close t=50s", one, excused},
		{"a step of a learned model", "sealed", "begin; close t=20s; judge", one, excused},
		{"not the step before it", "rental", "begin; close t=10s", one, "close"},
		{"not two steps", "rental", "begin; return t=20s", one, "return (lacks)"},
		{"nor if it is told twice", "rental", "begin; return t=20s", append(one, one...), "return (lacks)"},
		{"two steps by two losses", "rental", "begin; return t=20s", two, excused},
		{"two steps by a gap", "rental", "begin; return t=20s", []*statev1.StrayLoss{gap}, excused},
		{"only once", "rental", "begin; pay t=5s; return t=20s; return t=30s", one, "return " + excused},
		{"not a step after the next", "rental", "begin; pay t=20s; lend t=25s; return t=28s; return t=30s", one, "return (lacks)"},
		{"not another action", "rental", "begin; close t=20s", []*statev1.StrayLoss{ofCharge}, "close (lacks)"},
		{"not a later instance", "rental", "begin; close t=20s", []*statev1.StrayLoss{cutLine(1, 0, time.Second)}, "close"},
		{"a sum", "rental", "begin; credit n=5 t=20s", one, "(lacks) (excused)"},
		{"not a count that is too high", "rental", "begin; insure t=5s; insure t=30s", one, "once (lacks)"},
		{"a deadline", "rental", "begin; pay t=5s; lend t=8s; wait", one, excused},
		{"not a later deadline", "rental", "begin; pay t=25s; lend t=28s; wait", one, "back (lacks)"},
	} {
		for _, when := range []string{"before", "after"} {
			t.Run(tt.name+", told "+when, func(t *testing.T) {
				r := newRental(t, tt.file, feature.StrayLosses)
				if when == "before" {
					r.lose(tt.losses...)
					r.outcome() // the losses must be in a snapshot
				}
				r.play(tt.script)
				if when == "after" {
					r.lose(tt.losses...)
				}
				if got := r.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		}
	}
}

func TestALossMayBeTheFirstRecordOfAnInstance(t *testing.T) {
	const whole = " mode=begins log=whole spec=rental"
	recent, old := cutLine(1, time.Second, 10*time.Second), cutLine(1, -26*time.Hour, -25*time.Hour)
	untimed := &statev1.StrayLoss{Id: 1, Reason: missingstep.Skipped, Steps: 1, Position: &typesv1.Position{Source: "log", Major: 5, Global: true}}
	for _, tt := range []struct {
		name, script string
		loss         *statev1.StrayLoss
		want         string
	}{
		{"the next line", "close t=10s at=log/2" + whole, recent, "(lacks) (excused)"},
		{"a later line", "lend t=5m at=log/9" + whole + "; return t=6m at=log/10" + whole, recent, "(lacks) (excused)"},
		{"a state", "->closed t=5m at=log/9" + whole, recent, "(lacks) (excused)"},
		{"a day later", "close t=5m at=log/9" + whole, old, "(lacks) (excused)"},
		{"without times", "close at=log/9" + whole, untimed, "(lacks) (excused)"},
		{"a later line without times", "charge n=1 at=log/9" + whole + "; close at=log/10" + whole, untimed, "(lacks) (excused)"},
		{"a state without times", "->closed at=log/9" + whole, untimed, "(lacks) (excused)"},
		{"not two steps without times", "return at=log/9" + whole, untimed, "return (lacks)"},
		{"not before a creation without times", "created at=log/9" + whole + "; close at=log/10" + whole, untimed, "close"},
		{"not two steps", "return t=5m at=log/9" + whole, recent, "return (lacks)"},
		{"not a later fault", "pay t=5m at=log/9" + whole + "; return t=6m at=log/10" + whole, recent, "return (lacks)"},
		{"not before a creation", "created t=5m at=log/9" + whole + "; close t=6m at=log/10" + whole, recent, "close"},
	} {
		for _, when := range []string{"before", "after"} {
			t.Run(tt.name+", told "+when, func(t *testing.T) {
				r := newRental(t, "rental", feature.StrayLosses)
				if when == "before" {
					r.lose(tt.loss)
				}
				r.play(tt.script)
				if when == "after" {
					r.lose(tt.loss)
				}
				if got := r.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		}
	}
}

func TestALossLeavesAnImpliedStepInItsPlace(t *testing.T) {
	r := newRental(t, "rental", feature.StrayLosses)
	r.lose(cutLine(1, 2*time.Second, 3*time.Second))
	r.play("begin; charge n=1 t=5s; ->paid from=lent t=20s at=rows/1 db=1")
	view, _ := r.shard.Instance(rentalKey)
	if got := fmt.Sprint(view.InOrder()); got != "[1 2 3 4]" {
		t.Errorf("the steps have the order %s", got)
	}
}

func TestALossWithoutAnInstanceNeedsItsLevel(t *testing.T) {
	r := newRental(t, "rental", feature.StrayLosses-1)
	r.play("begin; close t=20s")
	r.lose(cutLine(1, 10*time.Second, 20*time.Second))
	if got := r.outcome(); got != "close" {
		t.Errorf("got %q", got)
	}
}

func TestManyLossesWithoutAnInstanceAreBounded(t *testing.T) {
	r := newRental(t, "rental", feature.StrayLosses)
	var losses []*statev1.StrayLoss
	for i := range 3 * maxStrayLosses {
		at := 2*time.Second + time.Duration(i)*time.Millisecond
		losses = append(losses, cutLine(uint64(i+1), at, at+1))
	}
	r.lose(losses...)
	r.play("begin; return t=20s; return t=30s; return t=40s")
	r.lose(losses...)
	view, _ := r.shard.Instance(rentalKey)
	kept, taken := len(r.shard.strayLosses.of(rentalSpec)), len(view.MissingSteps())
	if got := r.outcome(); got != "return return (lacks) (excused)" || kept != maxStrayLosses || taken != 1 {
		t.Errorf("got %q, with %d losses in the shard and %d in the instance", got, kept, taken)
	}
}

// The errand has the actions pay and close, which the rental has too.
func TestStepsThatMayBeOfARefusedInstance(t *testing.T) {
	rival := machine.SpecKey{Namespace: "default", Name: "errand", Version: 1}
	for _, tt := range []struct {
		name, script, writable string
		want, before           string
	}{
		{"both pay", "pay t=10s; pay t=20s; lend t=30s", "", "(lacks) (excused)", "pay"},
		{"a retry", "pay id=1 t=10s; pay id=1 t=10s", "", "(lacks)", ""},
		{"a fault of the first alone", "insure t=10s; insure t=20s", "", "once (lacks)", "once"},
		{"a sender of the first alone", "pay only=rental t=10s; pay only=rental t=20s", "", "pay (lacks)", "pay"},
		{"a sender that may not write the first", "pay t=10s; pay t=20s", "errand", "pay", "pay"},
	} {
		for level, want := range map[uint32]string{feature.IDClashes: tt.want, feature.IDClashes - 1: tt.before} {
			t.Run(fmt.Sprint(tt.name, " at ", level), func(t *testing.T) {
				r := newRental(t, "rental", level)
				r.apply(installFileAs(t, "errand", rival))
				r.play("begin")
				r.apply(initCommand(rentalKey, &statev1.InitInstance{Spec: rival.Name, SpecVersion: 1, Specs: strings.Fields(tt.writable)}))
				r.play(tt.script)
				if got := r.outcome(); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
				entries, _ := r.shard.Ledger("default", "")
				for _, e := range entries {
					if outcome, _ := e.Outcome(); outcome == ledger.Refused(typesv1.Reason_REASON_REQUEST_ID_REUSED) {
						t.Error("a retry is refused")
					}
				}
			})
		}
	}
}

func TestABeginningClashesWhateverItsRequestID(t *testing.T) {
	rival := machine.SpecKey{Namespace: "default", Name: "errand", Version: 1}
	for way, begin := range map[string]func(spec string) *statev1.Command{
		"a request": func(spec string) *statev1.Command {
			return initCommand(rentalKey, &statev1.InitInstance{Spec: spec, SpecVersion: 1, RequestId: "begin"})
		},
		"an observation": func(spec string) *statev1.Command {
			o := &statev1.Observation{Mode: statev1.Observation_MODE_BEGINS, Spec: spec, SpecVersion: 1}
			return &statev1.Command{Kind: &statev1.Command_Step{Step: &statev1.Step{Key: rentalKey.Proto(), RequestId: "begin", Observation: o}}}
		},
	} {
		for _, tt := range []struct {
			name, second string
			deleted      bool
			level        uint32
			want         string
		}{
			{"a clash", rival.Name, false, feature.IDClashes, "(lacks)"},
			{"the level before", rival.Name, false, feature.IDClashes - 1, "pay"},
			{"a retry", "rental", false, feature.IDClashes, "pay"},
			{"a retry for a deleted instance", rival.Name, true, feature.IDClashes, "pay"},
		} {
			t.Run(way+"/"+tt.name, func(t *testing.T) {
				r := newRental(t, "rental", tt.level)
				r.apply(installFileAs(t, "errand", rival))
				if tt.deleted {
					r.apply(begin(rival.Name))
					r.apply(&statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: rentalKey.Proto()}}})
					r.play("begin")
				} else {
					r.apply(begin("rental"))
				}
				r.apply(begin(tt.second))
				r.play("pay; pay")
				if got := r.outcome(); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		}
	}
}

// The rival is the errand, whose beginning is dated at 10s.
func TestAStepMayOvertakeARefusedBeginning(t *testing.T) {
	const excused = "(lacks) (excused)"
	rival := machine.SpecKey{Namespace: "default", Name: "errand", Version: 1}
	for _, tt := range []struct{ name, file, before, after, want string }{
		{"a forbidden step", "rental", "pay t=5s; pay t=20s", "", excused},
		{"a learned model", "sealed", "pay t=5s; pay>paid t=20s", "", excused},
		{"an allowed step before a stored one", "rental", "pay t=5s; close t=20s; lend t=30s", "", excused},
		{"an allowed step before a later one", "rental", "pay t=5s; close t=20s", "lend t=30s", excused},
		{"its deadline", "depot", "pay t=20s", "wait", excused},
		{"no fault", "rental", "pay t=20s; lend t=30s", "", "(lacks)"},
		{"a fault before the beginning", "rental", "pay t=5s; pay t=6s", "", "pay (lacks)"},
		{"a fault of the first alone", "rental", "pay t=20s; insure t=21s; insure t=22s; return t=23s", "", "once return (lacks)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, tt.file, feature.IDClashes)
			r.apply(installFileAs(t, "errand", rival))
			r.play("begin; " + tt.before)
			r.apply(initCommand(rentalKey, &statev1.InitInstance{Spec: rival.Name, SpecVersion: 1, EventTime: base.Add(10 * time.Second).UnixNano()}))
			r.play(cmp.Or(tt.after, "tick"))
			got := r.outcome()
			view, _ := r.shard.Instance(rentalKey)
			if got != tt.want || len(view.LostCommits()) > 0 {
				t.Errorf("got %q, want %q. Lost commits: %v", got, tt.want, view.LostCommits())
			}
		})
	}
}

func TestStepsOfAnInstanceThatNeverBeginsAreOneUncheckedEntry(t *testing.T) {
	for level, want := range map[uint32]string{feature.LostIsUnchecked: "", feature.LostIsUnchecked - 1: "lost_step lost_step"} {
		r := newRental(t, "rental", level)
		r.play("lend id=1 after=__initialisation__; return id=2 after=__initialisation__; wait")
		if got := r.outcome(); got != want {
			t.Errorf("level %d: got %q, want %q", level, got, want)
		}
		entries, _ := r.shard.Ledger("default", "")
		if level < feature.LostIsUnchecked {
			continue
		}
		if len(entries) != 1 || ledger.Outcome(entries[0].Reason) != ledger.BeginningLost || entries[0].Count != 2 {
			t.Errorf("the ledger has %v", entries)
		}
		if lost := r.shard.Lost(rentalKey, nil); len(lost) != 2 {
			t.Errorf("the identifier shows the lost steps %v", lost)
		}
	}
}
