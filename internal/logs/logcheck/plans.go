package logcheck

import (
	"iter"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/logs/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ReadingAfter returns the Reading of a log that has been read already, for a compiled specification that was discovered in it.
func ReadingAfter(def *typesv1.Specification, log *eventlog.Log, opts Options, cases iter.Seq[eventlog.Case]) (*Reading, error) {
	r := &Reading{names: namesOf(def), log: log, opts: opts}
	var sample []eventlog.Event
	for c := range cases {
		if sample = append(sample, c.Events[:min(len(c.Events), sampleEvents)]...); len(sample) >= sampleEvents {
			break
		}
	}
	return r, r.decide(sample)
}

// NewPlanJudge returns a judge for plans that need not come from a log. Only its CheckPlan may be called.
func NewPlanJudge(def *typesv1.Specification) (j *Judge, err error) {
	j = &Judge{timed: HasDeadlines(def)}
	j.trial, err = fsm.NewTrial(def)
	return j, err
}

// CheckPlan returns the findings of a plan that is complete until end. One of the kind Refused is the last.
func (j *Judge) CheckPlan(p *Plan, end time.Time) []Finding {
	var res Result
	if _, refusal := j.judge(j.trial, p, Rows{}, end, func(s *fsm.Checked) { res.add(p, s) }); refusal != "" {
		res.Findings = append(res.Findings, Finding{Case: p.ID, Kind: Refused, Reason: refusal})
	}
	return res.Findings
}
