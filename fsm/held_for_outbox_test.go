package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// story returns the actions after the first step, in the order in which they happened.
func (r *relayed) story() string {
	v, exists := r.shard.Instance(rentalKey)
	if !exists {
		return "unknown"
	}
	var actions []string
	for _, seq := range v.InOrder()[1:] {
		st, _ := v.Step(seq)
		actions = append(actions, st.Action)
	}
	return strings.Join(actions, " ")
}

func TestRowsWaitForOtherSources(t *testing.T) {
	const adopt = " mode=adopt others=behind"
	crowd := strings.Repeat("; C note"+adopt, MaxHeldOfOne/2-1)
	for _, tt := range []struct{ name, script, story, outcome string }{
		{"a waiting row leaves no trace", "B book others=behind; wait; A begin; B pay", "pay", "pay"},
		{"a row waits for its cause", "A begin; B pay after=row-9 others=behind; wait", "", ""},
		{"a known instance waits for nobody", "A begin others=behind; B book others=behind", "book", ""},
		{"a busy instance of two outboxes waits", "A begin; A book" + strings.Repeat("; B note", maxAhead) + "; B pay others=passed stored=1", "book", ""},
		{"that of one outbox goes on", "B begin; B book" + strings.Repeat("; B note", maxAhead) + "; B pay others=behind stored=1", "book pay", ""},
		{"and so does a calm one", "A begin; A book; B pay others=behind stored=1", "book pay", ""},
		{"the only source adopts at once", "C lend mode=adopt", "lend", ""},
		{"the earliest row adopts", "C lend" + adopt + "; B pay ahead=-9s" + adopt + "; wait", "pay lend", ""},
		{"and its fault is found", "C lend" + adopt + "; B pay ahead=-9s" + adopt + "; B pay ahead=-9s others=behind; wait", "pay pay lend", "pay"},
		{"a clock is ahead", "C lend" + adopt + "; B pay ahead=-1700ms" + adopt + "; wait", "pay lend", "(order)"},
		{"a beginning ends the contest", "C note" + adopt + "; A begin ahead=-9s", "note", ""},
		{"without room, a row waits", "C lend" + adopt + crowd + "; B pay ahead=-200s" + adopt, "unknown", ""},
		{"until it is the earliest", "C lend" + adopt + crowd + "; B pay ahead=-200s mode=adopt others=passed", "pay lend", ""},
		{"or follows the earliest", "C lend" + adopt + crowd + "; B return mode=adopt others=passed", "lend return", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRelayed(t, "booking")
			r.play(tt.script)
			if story, outcome := strings.ReplaceAll(r.story(), " note", ""), r.outcome(); story != tt.story || outcome != tt.outcome {
				t.Errorf("got %q and %q, want %q and %q", story, outcome, tt.story, tt.outcome)
			}
		})
	}
}

func TestAnAdoptionIsDueOnceTheSourcesHavePassedItsFirstRow(t *testing.T) {
	r := newRelayed(t, "booking")
	r.play("B pay mode=adopt others=behind; C lend mode=adopt others=behind")
	for behind, want := range map[time.Duration]bool{3 * time.Second: false, time.Second: true} {
		horizon := func(SpecKey) int64 { return r.now.Add(-behind).UnixNano() }
		due, _ := r.shard.due(r.now.Add(24*time.Hour), 1, horizon, judge.PruneDeadline)
		if gateWaits := r.shard.Unreported(r.now, horizon); len(due) > 0 != want || gateWaits != want {
			t.Errorf("%s behind: %v is due, and a gate waits: %t", behind, due, gateWaits)
		}
	}
}

// A shard may know the mode of a version before it has the version.
func TestRowsOfAVersionThatIsNotInstalled(t *testing.T) {
	r := newRelayed(t, "booking")
	r.play("B pay mode=adopt others=behind")
	held := r.shard.heldBy(rentalKey).all()
	r.shard = NewShard()
	r.apply(modeCommand(rentalSpec, sealed, 1, 1))

	r.play("B pay mode=adopt others=behind")
	if n := r.shard.Stats().Held; n != 0 {
		t.Errorf("the shard holds %d rows that it cannot judge", n)
	}

	r.shard.setHeld(rentalKey, held)
	r.wait()
	if lost := r.shard.records.Peek(rentalKey).Lost; len(lost) != 1 {
		t.Errorf("got the lost steps %v, want the row that was held", lost)
	}
}

func TestWaitingRowsLeaveRoomForOtherNamespaces(t *testing.T) {
	g := NewShard().outboxGate()
	for i := range 10 {
		key, rows := Key{Namespace: fmt.Sprint("team-", i)}, 0
		for ; g.canHoldMore(key); key.ID = fmt.Sprint(rows) {
			g.shard.setHeld(key, []heldStep{{cmd: &statev1.Step{}}})
			rows++
		}
		if rows < 1000 || g.shard.heldCount > MaxHeld/2 {
			t.Fatalf("%s has room for %d rows, and %d are held", key.Namespace, rows, g.shard.heldCount)
		}
	}
}

// The rows arrive in the order of their times, which one clock has got wrong.
func TestTheClocksOfOutboxes(t *testing.T) {
	for _, tt := range []struct{ script, want string }{
		{"C lend; B pay ahead=-1700ms", "lend?clocks"},
		{"C lend v=7; B pay ahead=-1700ms", "lend?clocks"},
		{"C lend; B pay ahead=-900ms", "lend pay"},
		{"B lend; B pay ahead=-1700ms", "lend pay"},
		{"B pay; C pay ahead=-1700ms", "pay"},
	} {
		r := newRelayed(t, "booking")
		r.play("A begin; A book; " + tt.script)
		if got := r.verdicts(); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.script, got, tt.want)
		}
	}
	r := newRelayed(t, "booking")
	r.shard = newRental(t, "booking", feature.Outbox).shard
	r.level = feature.Outbox
	r.play("A begin; A book; C lend; B pay ahead=-1700ms")
	if got := r.outcome(); got != "lend pay" {
		t.Errorf("the released level finds %q", got)
	}
}

func TestDeadlinesBetweenOutboxes(t *testing.T) {
	for _, limit := range []struct {
		file, before, action, name, accused string
		within                              time.Duration
	}{
		{"booking", "A begin; A book; A pay", "lend", "handed", "handed", time.Hour},
		{"rental", "A begin", "pay", "", "timeout", 2 * time.Hour},
		{"errand", "A begin; A pay", "close", "", "timeout", time.Hour},
	} {
		for next, want := range map[string]string{
			"B %s ahead=-2300ms": "", "B %s ahead=-1700ms": limit.name + "?clocks", "B %s ahead=-900ms": limit.accused, "A %s ahead=-1700ms": limit.accused,
		} {
			r := newRelayed(t, limit.file)
			r.play(limit.before)
			r.now = r.now.Add(limit.within)
			r.play(fmt.Sprintf(next, limit.action))
			if got := r.verdicts(); got != want {
				t.Errorf("%s: got %q, want %q", r, got, want)
			}
		}
	}
}
