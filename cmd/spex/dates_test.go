package main

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
)

func TestCommandsDateAMissedDeadlineByItself(t *testing.T) {
	s := presentSession(t)
	s.write("tab.yaml", "name: tab\ntimeouts: {open: 2d}"+tabSpec)
	s.says("spec apply tab.yaml", 0)
	for _, year := range []int{2016, 2017, 2014, 2015} {
		s.write("log.csv", fmt.Sprintf("case,activity,time\ny%[1]d,book,%[1]d-03-01\ny%[1]d,settle,%[1]d-03-09\n", year))
		s.says("replay log.csv --spec tab --actions-only --complete", 1)
	}
	for _, key := range []ledger.Key{
		{Spec: "tab", Kind: ledger.Timeout, Transition: model.Transition{From: "open"}},
		{Spec: "tab", Kind: ledger.Overdue, Rule: "settled-soon"},
	} {
		s.says("deviations "+key.ID(), 0, "first by y2014 at 2014-03-03", "last by y2017", "2015-03-03", "found it at", "!received it")
		s.says("deviations -o json "+key.ID(), 0, `"last_instance": "y2017"`, `"event_time": "2015-03-03`)
		s.says("deviations instances "+key.ID(), 0, "2014-03-03", "2017-03-03")
		s.says("deviations --fail-on-deviation --since 1h", 1, key.ID())
		s.says("watch --from oldest --limit 1 --kind "+key.KindName(), 0, "found it at", "!received it", "!-03-01")
	}
}
