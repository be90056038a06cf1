package nodelog

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A step is logged once, even if there is also a report about its run, and repetitions are
// summed up.
func TestDeviationsAreLoggedOnce(t *testing.T) {
	var out bytes.Buffer
	l := NewDeviations(slog.New(slog.NewTextHandler(&out, nil)))
	report := func(id, action string, allowed bool) {
		l.Report(&statev1.ReportRecord{
			Spec: &statev1.SpecKey{Namespace: "default", Name: "order"}, Step: machine.StepRef{Key: machine.Key{ID: id}, Seq: 2}.Proto(),
			Transition: &typesv1.Transition{From: "new", Action: action, To: "shipped"},
		}, allowed, "because")
	}
	lines := func(want ...string) {
		t.Helper()
		got := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		out.Reset()
		if len(got) != len(want) {
			t.Fatalf("%q, want %q", got, want)
		}
		for i := range want {
			if !strings.Contains(got[i], want[i]) {
				t.Errorf("line %d is %q, want %q in it", i, got[i], want[i])
			}
		}
	}
	report("a", "ship", false)
	report("a", "ship", false) // the run of the same step
	report("b", "ship", false)
	report("c", "ship", false)
	report("c", "cancel", true)
	lines("level=WARN msg=\"an instance took a step that its specification does not allow\"", "level=INFO")
	l.sumUp()
	lines("times=2 last_instance=c")
	l.sumUp()
	if out.Len() > 0 {
		t.Errorf("nothing happened, and the log says %q", out.String())
	}
}

// lab is a log that counts how many reports it had explained.
type lab struct {
	*Deviations
	out              bytes.Buffer
	taken, explained int
}

func newLab() *lab {
	l := &lab{}
	l.Deviations = NewDeviations(slog.New(slog.NewTextHandler(&l.out, nil)))
	return l
}

func (l *lab) take(spec, to, conformance string, r *statev1.ReportRecord) {
	l.taken++
	r.Spec, r.Step, r.Transition = &statev1.SpecKey{Name: spec}, machine.StepRef{Seq: uint64(l.taken)}.Proto(), &typesv1.Transition{From: "a", Action: "go", To: to}
	l.Take([]*statev1.ReportRecord{r}, func(*statev1.ReportRecord) (string, string) {
		l.explained++
		return conformance, "because"
	})
}

func (l *lab) want(t *testing.T, lines int, texts ...string) {
	t.Helper()
	l.sumUp()
	got := l.out.String()
	l.out.Reset()
	for _, text := range texts {
		if strings.Count(got, "\n") != lines || !strings.Contains(got, text) {
			t.Fatalf("want %d lines with %q, got:\n%s", lines, text, got)
		}
	}
}

func TestAStormLeavesRoomForOthers(t *testing.T) {
	l := newLab()
	for i := range 1000 {
		l.take("order", fmt.Sprint(i), "forbidden", &statev1.ReportRecord{})
	}
	l.take("loan", "b", "forbidden", &statev1.ReportRecord{})
	l.want(t, maxOfSpec+2, "spec=order steps=980", "spec=loan")
	if l.explained != maxOfSpec+1 {
		t.Errorf("%d reports were explained", l.explained)
	}
	for minute := range maxLogged/maxLines + 2 {
		for i := range maxLines + 5 {
			l.take(fmt.Sprint("s", i), fmt.Sprint(minute), "forbidden", &statev1.ReportRecord{})
		}
		if len(l.logged) > maxLogged {
			t.Fatalf("the log remembers %d steps", len(l.logged))
		}
		l.want(t, maxLines+1, `spec="" steps=5`)
	}
}

func TestLinesFollowConformance(t *testing.T) {
	l := newLab()
	l.take("order", "b", "unclear", &statev1.ReportRecord{})
	l.want(t, 1, "cannot tell", "conformance=unclear")
	l.take("order", "b", "forbidden", &statev1.ReportRecord{RunViolation: &statev1.RunViolationRecord{}})
	l.take("order", "b", "forbidden", &statev1.ReportRecord{AlsoDeviation: true})
	l.want(t, 1, "does not allow", "conformance=forbidden")
	for i := range 5 {
		l.take("order", fmt.Sprint(i), "forbidden", &statev1.ReportRecord{Origin: &typesv1.Origin{Deviates: true, Transition: &typesv1.Transition{From: "a", Action: "go", To: "b"}}})
	}
	l.want(t, 2, "consequences", "times=4")
}

func TestFindingsAreLoggedOnceAndWithoutData(t *testing.T) {
	var out bytes.Buffer
	l := NewDeviations(slog.New(slog.NewTextHandler(&out, nil)))
	for kind := range findingLines {
		for _, rule := range []string{"covered", "covered", "covered", ""} {
			l.Report(&statev1.ReportRecord{Kind: kind, Data: "secret", Finding: &typesv1.Finding{
				Rule: rule, Key: []string{"secret"}, Values: []string{"secret"}, Text: "secret", Field: "amount", Reason: typesv1.UncheckedReason_UNCHECKED_REASON_MALFORMED,
			}}, false, "secret")
		}
	}
	l.sumUp()
	for text, want := range map[string]int{"\n": 8, "rule=covered": 8, "WARN": 2, "times=2": 4, "reason=malformed field=amount": 1, "secret": 0} {
		if got := strings.Count(out.String(), text); got != want {
			t.Errorf("%q is there %d times, want %d:\n%s", text, got, want, &out)
		}
	}
}
