// Package nodelog keeps the log of a node short. It logs each kind of deviation, finding and possible deviation once, and at a limited rate
// ([Deviations]). It sums up changes of leadership ([Leadership]), and leaves out what Raft says about its usual work ([ForRaft]).
package nodelog

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// repeatEvery is how often the log sums up repeated deviations.
	repeatEvery = time.Minute
	// maxLogged bounds how many different deviations a node remembers as logged.
	maxLogged = 10_000
	// maxLines bounds the lines about first steps in each repeatEvery, and also those about repetitions. maxOfSpec is the
	// share of one specification, so that its storm leaves room for the others.
	maxLines, maxOfSpec = 200, 20
)

// Deviations writes each deviating transition to the server's log once, and sums up
// its repetitions. It is safe for concurrent use.
type Deviations struct {
	log *slog.Logger

	mu sync.Mutex // guards the fields below
	// logged has the steps that are in the log, with their repetitions.
	logged map[loggedStep]*repetitions
	// lines is what was logged and left out since the last summary.
	lines budget
}

type specName struct{ namespace, spec string }

type loggedStep struct {
	specName
	transition model.Transition
	// consequence is set if the key stands for all steps whose origin is the transition.
	consequence bool
	// rule and result are set instead of the transition for the findings of a rule.
	rule, result string
	// possible is set for a possible deviation, which has a transition or a rule.
	possible possibleKey
}

// repetitions counts how often a step was repeated since the last log line about the step.
type repetitions struct {
	last  machine.StepRef // the newest step with this transition
	count int
	// conformance and reason are those of the step that was logged.
	conformance, reason string
}

// budget limits lines, and counts the steps that got none.
type budget struct {
	total int
	// leftOut has only the keys of lines, and the zero key for all other specifications.
	lines, leftOut map[specName]int
}

func newBudget() budget { return budget{lines: map[specName]int{}, leftOut: map[specName]int{}} }

// allows reports whether there is room for a line about some steps.
func (b *budget) allows(of specName, steps int) bool {
	lines := b.lines[of]
	if b.total < maxLines && lines < maxOfSpec {
		b.total++
		b.lines[of]++
		return true
	}
	if lines == 0 {
		of = specName{}
	}
	b.leftOut[of] += steps
	return false
}

// NewDeviations returns a Deviations that writes to log.
func NewDeviations(log *slog.Logger) *Deviations {
	return &Deviations{log: log, logged: map[loggedStep]*repetitions{}, lines: newBudget()}
}

// Report is Take for one report of a step that is either new or forbidden.
func (l *Deviations) Report(r *statev1.ReportRecord, allowed bool, why string) {
	l.Take([]*statev1.ReportRecord{r}, func(*statev1.ReportRecord) (string, string) {
		if allowed {
			return conformance.New, why
		}
		return conformance.Forbidden, why
	})
}

// Take logs the step of each report if its transition is not in the log yet, and otherwise counts it. A step may have two
// reports, one about the step alone and one about its run: together they count once. Take calls explain only for
// the deviations that it logs.
func (l *Deviations) Take(reports []*statev1.ReportRecord, explain func(*statev1.ReportRecord) (conformance, explanation string)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range reports {
		if r.GetPossible() != nil {
			l.takePossibleLocked(r)
			continue
		}
		if r.GetFinding() != nil {
			l.takeFindingLocked(r)
			continue
		}
		if r.GetAlsoDeviation() {
			continue
		}
		key, ref, reason := keyOf(r), machine.StepRefOf(r.GetStep()), r.GetJudgement().GetReason()
		seen := l.logged[key]
		// A transition that was harmless gets another line if it is judged differently now.
		if seen != nil && (seen.conformance == conformance.Forbidden || seen.reason == reason && r.GetRunViolation() == nil) {
			if seen.last != ref {
				seen.last = ref
				seen.count++
			}
			continue
		}
		if !l.lines.allows(key.specName, 1) {
			continue
		}
		if seen == nil {
			seen = &repetitions{}
			l.logged[key] = seen
		}
		c, why := explain(r)
		seen.last, seen.conformance, seen.reason = ref, c, reason
		level, text := lineFor(c)
		l.log.Log(context.Background(), level, text, "namespace", key.namespace, "spec", key.spec, "instance", ref.ID, "seq", ref.Seq,
			"step", transitionOf(r.GetTransition()).String(), "conformance", c, "why", why)
	}
}

// countLocked counts a step, and reports whether it is the first of its key and has room for a line.
func (l *Deviations) countLocked(key loggedStep, ref machine.StepRef) bool {
	if seen := l.logged[key]; seen != nil {
		seen.last = ref
		seen.count++
		return false
	}
	if !l.lines.allows(key.specName, 1) {
		return false
	}
	l.logged[key] = &repetitions{last: ref}
	return true
}

func keyOf(r *statev1.ReportRecord) loggedStep {
	t, consequence := r.GetTransition(), r.GetOrigin().GetDeviates()
	if consequence {
		t = r.GetOrigin().GetTransition()
	}
	return loggedStep{specName: specName{r.GetSpec().GetNamespace(), r.GetSpec().GetName()}, transition: transitionOf(t), consequence: consequence}
}

func transitionOf(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

func lineFor(c string) (slog.Level, string) {
	switch c {
	case conformance.New:
		return slog.LevelInfo, "an instance took a step that was not seen before; its specification allows the step"
	case conformance.Unclear:
		return slog.LevelWarn, "an instance took a step of which its model cannot tell whether it is allowed"
	}
	return slog.LevelWarn, "an instance took a step that its specification does not allow"
}

// ForgetInstances keeps the identifiers that l has seen so far out of its later lines.
func (l *Deviations) ForgetInstances() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.logged {
		r.last.ID = ""
	}
}

// Run logs the numbers of repetitions at intervals, until ctx ends.
func (l *Deviations) Run(ctx context.Context) {
	ticker := time.NewTicker(repeatEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			l.sumUp()
		case <-ctx.Done():
			l.sumUp()
			return
		}
	}
}

func (l *Deviations) sumUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	summary := newBudget()
	summary.leftOut, l.lines = l.lines.leftOut, newBudget()
	for key, r := range l.logged {
		if r.count > 0 && summary.allows(key.specName, r.count) {
			l.logRepetitions(key, r)
		}
		r.count = 0
	}
	for of, steps := range summary.leftOut {
		l.log.Warn("the log left out deviating steps, since there are too many kinds: see `spex deviations`", "namespace", of.namespace, "spec", of.spec, "steps", steps)
	}
	if len(l.logged) > maxLogged-maxLines {
		clear(l.logged)
	}
}

func (l *Deviations) logRepetitions(key loggedStep, r *repetitions) {
	if key.possible != (possibleKey{}) {
		l.log.Info("more instances have a possible deviation that was logged before", append(key.possibleAttrs(), "times", r.count, "last_instance", r.last.ID)...)
		return
	}
	if key.rule != "" {
		l.log.Info("a rule had more findings like one that was logged before", "namespace", key.namespace, "spec", key.spec, "rule", key.rule, "result", key.result, "times", r.count, "last_instance", r.last.ID)
		return
	}
	text := "instances repeated a step that was logged before"
	if key.consequence {
		text = "instances took more forbidden steps as consequences of a step"
	}
	l.log.Info(text, "namespace", key.namespace, "spec", key.spec, "step", key.transition.String(), "conformance", r.conformance, "times", r.count, "last_instance", r.last.ID)
}
