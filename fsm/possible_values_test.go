package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// provedSentences returns the sentences of the deviations that the shard has reported and not withdrawn.
func (r *rental) provedSentences() (list []string) {
	for _, report := range r.shard.Reports(0, reports.Filter{}, 1000).Reports {
		switch {
		case report.GetFinding().GetWithdrawn(), report.Kind == ledger.Unchecked:
		case report.Finding != nil:
			list = append(list, r.shard.Finding(report).Explanation)
		case report.Kind == ledger.Timeout:
			list = append(list, rules.ExplainTransitionTimeout(report.Step.Key.Id, report.Step.Seq))
		case report.Judgement != nil:
			_, judgement := r.shard.Outcome(report)
			list = append(list, judgement.Explanation)
		}
	}
	return list
}

// possibleEntry returns the only entry of a possible deviation that has an instance.
func (r *rental) possibleEntry() *ledger.Entry {
	entries, _ := r.shard.Ledger("default", "")
	entries = slices.DeleteFunc(entries, func(e *ledger.Entry) bool { return e.Kind != ledger.Possible || e.Count == e.Withdrawn })
	if len(entries) != 1 {
		r.Fatalf("%d entries of possible deviations after %s", len(entries), r)
	}
	return entries[0]
}

// possibleSentence returns the sentence of the instance's only possible deviation, from a snapshot. It checks that the step, the ledger's
// example and the report have the same.
func (r *rental) possibleSentence() (reason, sentence string) {
	r.outcome()
	v, _ := r.shard.Instance(rentalKey)
	all := v.PossibleDeviations()
	if len(all) != 1 || all[0].Findings != nil {
		r.Fatalf("the possible deviations are %v after %s", all, r)
	}
	elsewhere := map[string]string{"example": r.shard.Finding(r.possibleEntry().Example()).Explanation}
	if st, kept := v.Step(possible.Newest(all[0])); kept {
		elsewhere["step"] = st.PossibleDeviations()[0].Explanation
	}
	for _, report := range r.shard.Reports(0, reports.Filter{}, 1000).Reports {
		if report.Kind == ledger.Possible {
			elsewhere["report"] = r.shard.Finding(report).Explanation
		}
	}
	for place, other := range elsewhere {
		if other != all[0].Explanation {
			r.Errorf("the instance has %q, and its %s %q", all[0].Explanation, place, other)
		}
	}
	return all[0].Reason, all[0].Explanation
}

// withProof returns a script without what makes its fault doubtful: its missing steps, its restores and its second process.
func withProof(script string) string {
	lines := slices.DeleteFunc(strings.Split(script, ";"), func(line string) bool {
		return strings.Contains(line, "missing=") || strings.Contains(line, "restore")
	})
	return strings.ReplaceAll(strings.Join(lines, ";"), "by=b", "by=a")
}

func TestAPossibleDeviationHasTheSentenceOfAProvedOne(t *testing.T) {
	const (
		short    = "begin; charge n=4017 t=5s; credit n=5023 t=20s"
		unpaid   = "; charge t=10s missing=dropped"
		lent     = "begin; pay t=5s; lend t=10s"
		twoKeys  = "begin; put data=k:x,n:3 t=5s; put data=k:y,n:4 t=6s"
		answered = "begin; set n=1 t=10.1s by=b; ask n=1 t=10.102s by=a"
	)
	others := strings.Repeat("; set n=2 t=15s by=a", 150)
	for _, tt := range []struct {
		name, file, script, reason string
		// proved is the script that proves the fault, if withProof does not make it. says is a part of the sentence.
		proved, says string
	}{
		{"a missing step", "rental", "begin; charge n=4017 t=5s" + unpaid + "; credit n=5023 t=20s", "dropped", "",
			"0 + 5023 <= 4017 is false"},
		{"its mark comes later", "rental", short + unpaid, "dropped", "", "0 + 5023 <= 4017"},
		{"without a replay", "sealed", short + unpaid, "dropped", "", "0 + 5023 <= 4017"},
		{"after a migration", "rental", short + "; migrate lenient" + unpaid, "dropped", "", "0 + 5023 <= 4017"},
		{"an adoption", "rental", "->new mode=snapshot spec=rental t=1s; charge n=4017 t=5s; credit n=5023 t=20s", "adoption",
			short, "4017"},
		{"a gap", "rental", "begin; ->new mode=resync spec=rental t=5s; credit n=5 t=20s", "gap", "begin; insure t=5s; credit n=5 t=20s",
			"0 + 5"},
		{"a restore", "rental", "begin; charge n=4 t=5s; restore; credit n=5 t=11m", "restore", "", "0 + 5 <= 4"},
		{"a key", "stock", twoKeys + "; put t=7s missing=dropped; take data=k:y,n:9 t=20s", "dropped", "", `for k "y"`},
		{"every key", "stock", twoKeys + "; take t=7s missing=dropped; seal t=20s", "dropped", "", `for k "x" and k "y"`},
		{"every key, withdrawn", "stock", twoKeys + "; seal t=20s; take t=7s missing=dropped", "dropped", "", "3 == 0"},

		{"a forbidden step", "rental", "begin; pay t=10s missing=refused; close t=20s", "refused", "", "is not allowed"},
		{"a forbidden step, withdrawn", "rental", "begin; close t=20s; pay t=10s missing=dropped", "dropped", "", "is not allowed"},
		{"a step beyond the history", "rental", "begin; close t=20s" + strings.Repeat("; charge n=1 t=30s",
			30) + "; pay t=10s missing=dropped",
			"dropped", "", "is not allowed"},
		{"a change without an action", "rental", "begin; pay t=10s missing=refused; ->closed t=20s", "refused", "", "Nothing leads"},
		{"a deadline", "rental", lent + "; return t=20s missing=refused; wait", "refused", "", "within 1h"},
		{"a deadline, withdrawn", "rental", lent + "; wait; return t=20s missing=refused", "refused", "", "within 1h"},
		{"a deadline before a migration", "rental", lent + "; wait; migrate rental2; return t=20s missing=refused", "refused", "",
			`"return"`},
		{"the deadline of a key", "questions", "begin; ask n=1 t=10s; set t=20s missing=dropped; wait", "dropped", "", `for n "1"`},
		{"a timeout", "rental", "begin; pay missing=refused; wait", "refused", "", "more than 2h"},
		{"a timeout, withdrawn", "rental", "begin; wait; pay t=5s missing=refused", "refused", "", "more than 2h"},
		{"a transition timeout", "errand", "begin; pay t=5s; close t=9s missing=refused; wait", "refused", "", "no further step"},
		{"a transition timeout, withdrawn", "errand", "begin; pay t=5s; wait; close t=9s missing=refused", "refused", "",
			"no further step"},
		{"a transition timeout after an adoption", "errand", "->paid mode=snapshot spec=rental t=1s; close missing=refused; wait",
			"refused", "",
			"counts from"},

		{"another order", "rental", "begin; credit n=7 t=10.1s by=b; charge n=7 t=10.102s by=a", "close_steps", "", "0 + 7 <= 0"},
		{"another order of moves", "plan", "begin" + inOrder + race, "close_steps", "", "is not allowed"},
		{"another order for a deadline", "questions", answered + "; wait", "close_steps", "", `for n "1"`},
		{"the limit of the search", "questions", answered + others + "; wait", "search_limit", "", `for n "1"`},
		{"clocks", "rental", "begin; insure t=5s; charge n=7 t=10.5s by=a; credit n=7 t=10.1s by=b", "clocks",
			"begin; insure t=5s; charge n=7 t=15s; credit n=7 t=10s", "0 + 7 <= 0"},
		{"the clock of a deadline", "rental", lent + "; return t=1h10.5s db=1 late", "clocks", lent + "; wait", "within 1h"},
		{"the clock of a transition timeout", "errand", "begin; pay t=5s; close t=1h5.5s db=1 late", "clocks", "begin; pay t=5s; wait",
			"no further"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			play := func(script string) *rental {
				r := newRental(t, tt.file, feature.PossibleValues)
				script, late := strings.CutSuffix(script, " late")
				if late {
					r.now = r.now.Add(time.Hour)
				}
				r.play(script)
				return r
			}
			if tt.proved == "" {
				tt.proved = withProof(tt.script)
			}
			reason, got := play(tt.script).possibleSentence()
			want := play(tt.proved).provedSentences()
			if reason != tt.reason || !slices.Equal(want, []string{got}) || !strings.Contains(got, tt.says) {
				t.Errorf("got %q for %s, want %q for %s, with %q", got, reason, want, tt.reason, tt.says)
			}
		})
	}
}

func TestARuleThatARolloutWaivesHasTheSentenceOfItsOwnVersion(t *testing.T) {
	for _, tt := range []struct{ name, script, want string }{
		{"metadata of the other release", "lend n=9 t=5m", "data.n <= meta.quota: 9 <= 5 is false"},
		{"a loosened rule", "put data=k:x,n:3 t=5s; put t=7s missing=dropped; take data=k:x,n:9 t=20s", "sum.put.n: 0 + 9 <= 3 is false"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, loose := newRental(t, "stock", feature.PossibleValues), newRental(t, "stock_loose", feature.PossibleValues)
			r.shard.judge.Spec(rentalSpec).SetRollout(&statev1.EndedRollout{
				Bridge: loose.shard.judge.Spec(rentalSpec).Definition, Began: base.UnixNano(), Ended: base.Add(time.Minute).UnixNano(),
			})
			r.apply(initCommand(rentalKey, &statev1.InitInstance{
				Spec: "rental", SpecVersion: 1, EventTime: base.Add(time.Second).UnixNano(), Meta: map[string]string{"quota": "5"},
			}))
			r.play(tt.script)
			if _, got := r.possibleSentence(); !strings.Contains(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestTheValuesOfAPossibleDeviationFollowItsSteps(t *testing.T) {
	const doubted = "begin; charge t=10s missing=dropped; credit n=5 t=20s"
	for _, tt := range []struct{ name, script, want string }{
		{"a further step", doubted + "; credit n=7 t=30s", "3: 5 + 7 <= 0; 2: 0 + 5 <= 0"},
		{"a late step changes them", doubted + "; charge n=2 t=15s", "2: 0 + 5 <= 2"},
		{"the newest step is cleared", doubted + "; credit n=7 t=30s; charge n=99 t=25s", "2: 0 + 5 <= 0"},
		{"the first step is cleared", doubted + "; credit n=7 t=30s; charge n=6 t=15s", "3: 5 + 7 <= 6"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, "rental", feature.PossibleValues)
			r.play(tt.script)
			r.outcome()
			v, _ := r.shard.Instance(rentalKey)
			var got []string
			for _, seq := range slices.Backward(v.PossibleDeviations()[0].Seqs) {
				st, _ := v.Step(seq)
				_, values, _ := strings.Cut(st.PossibleDeviations()[0].Explanation, ": ")
				got = append(got, fmt.Sprint(seq, ": ", strings.TrimSuffix(values, " is false.")))
			}
			if strings.Join(got, "; ") != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			e := r.possibleEntry()
			for _, example := range append(e.Recent, e.First) {
				st, _ := v.Step(example.Step.Seq)
				said := r.shard.Finding(example).Explanation
				if len(st.PossibleDeviations()) == 0 || said != st.PossibleDeviations()[0].Explanation {
					t.Errorf("an example says %q, and its step %v", said, st.PossibleDeviations())
				}
			}
		})
	}
}

func TestADeadlineThatIsMetAfterAllLeavesTheValuesOfTheOthers(t *testing.T) {
	r := newRental(t, "questions", feature.PossibleValues)
	r.play("begin; ask n=1 t=10s; ask n=2 t=11s; ask n=3 t=12s; set t=20s missing=dropped; wait; set n=3 t=30s")
	v, _ := r.shard.Instance(rentalKey)
	if got := v.PossibleDeviations()[0].Explanation; !strings.Contains(got, `for n "2"`) {
		t.Errorf("got %q", got)
	}
}

func TestAPossibleDeviationKeepsFewValues(t *testing.T) {
	r := newRental(t, "stock", feature.PossibleValues)
	r.play("begin; put t=5s missing=dropped" + strings.Repeat("; take data=n:1,k:"+strings.Repeat("k", 60)+" t=20s", 20))
	d := r.shard.loadRecord(rentalKey).Live.PossibleDeviations()[0]
	kept := possible.FindingAt(d, 2) != nil && possible.FindingAt(d, 21) != nil
	if !kept || len(d.Findings) >= len(d.Seqs) {
		t.Errorf("it keeps %v", d)
	}
}

func TestWhatAPossibleDeviationSaysWithoutItsValues(t *testing.T) {
	const doubted, before = "begin; charge t=10s missing=dropped; credit n=5 t=20s", feature.PossibleValues - 1
	for _, tt := range []struct {
		name, script, want string
		level              uint32
	}{
		{"a rule of the level before", doubted, "", before},
		{"a step of the level before", "begin; pay t=10s missing=refused; close t=20s",
			`Action "close" from state "new" to "closed" is not allowed`, before},
		{"a retired version", doubted + "; migrate lenient; retire",
			`Step 2 "credit" of "a" breaks rule "covered".`, feature.PossibleValues},
		{"a step that has left the history", "begin; credit n=5 t=20s" + strings.Repeat("; charge n=0 t=30s",
			30) + "; charge t=10s missing=dropped",
			`Step 2 of "a" breaks rule "covered".`, feature.PossibleValues},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, "rental", tt.level)
			r.play(tt.script)
			if _, got := r.possibleSentence(); !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestErasureReachesTheValuesOfAPossibleDeviation(t *testing.T) {
	const secret = "secret"
	byID := func(r *rental) { r.apply(machinetest.EraseCommand(1, "a")) }
	for name, erase := range map[string]func(*rental){
		"by its identifier": byID,
		"after its end": func(r *rental) {
			r.apply(deleteCommand(rentalKey, &statev1.DeleteInstance{}))
			r.apply(machinetest.EraseEndedCommand(1, "default"))
		},
		"after its withdrawal": func(r *rental) {
			r.play("put data=k:secret,n:9 t=5s")
			byID(r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRental(t, "stock", feature.PossibleValues)
			r.play("begin; put t=5s missing=refused; take data=k:secret,n:9 t=20s")
			if _, said := r.possibleSentence(); !strings.Contains(said, secret) {
				t.Fatalf("%q lacks the key", said)
			}
			erase(r)
			if bytes.Contains(machinetest.Dump(t, r.shard), []byte(secret)) {
				t.Error("the shard still has the key")
			}
		})
	}
}

func TestTheTimelineOfAPossibleDeviationCountsItsInstance(t *testing.T) {
	for _, level := range []uint32{feature.PossibleValues - 1, feature.PossibleValues} {
		r := newRental(t, "rental", level)
		r.play("begin; close t=20s")
		r.now = r.now.Add(time.Hour)
		r.play("pay t=10s missing=refused")
		e, minute := r.possibleEntry(), r.now.Unix()/60
		isStored := len(e.Course.Flat()) > 0
		if got := e.PossibleCourse().Flat(); !slices.Equal(got, []int64{minute, 1}) || isStored != (level == feature.PossibleValues) {
			t.Errorf("level %d: the histogram is %v, and %v is stored", level, got, e.Course)
		}
		r.now = r.now.Add(time.Minute)
		r.play("upgrade; pay t=10s")
		entries, _ := r.shard.Ledger("default", "")
		e = entries[slices.IndexFunc(entries, func(other *ledger.Entry) bool { return other.Key == e.Key })]
		if got := e.PossibleCourse().Flat(); e.Withdrawn != 1 || len(got) > 0 {
			t.Errorf("level %d: %d are withdrawn, and the histogram is %v", level, e.Withdrawn, got)
		}
	}
}
