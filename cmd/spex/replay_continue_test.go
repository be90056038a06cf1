package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/internal/testkit/long"
)

// history returns the steps of an instance, each as action>state, with a mark for a forbidden one, and its findings.
func (s session) history(id string) string {
	s.sh.mustRun(s.T, 0, "instance", "get", id, "-o", "json")
	var steps []string
	for _, step := range decodeOutput[instance.InstanceHistoryJSON](s).History {
		text := strings.Trim(step.Action, "_") + ">" + step.State
		if step.Conformance == "forbidden" {
			text += "!"
		}
		var findings []string
		for _, f := range step.Findings {
			if !f.Withdrawn {
				findings = append(findings, fmt.Sprintf("[%s %s]", f.Kind, f.Rule))
			}
		}
		slices.Sort(findings) // they have the order in which exports showed them
		steps = append(steps, text+strings.Join(findings, ""))
	}
	return strings.Join(steps, " ")
}

func TestReplayContinuesCases(t *testing.T) {
	long.Only(t)
	sh := presentSession(t).sh
	root := session{t, sh}
	root.write("loan.yaml", "name: loan\n"+loanSpecs[""]+"  - [funded, remind, funded]\n")
	root.says("spec apply loan.yaml", 0)
	const actions, states, olds = "case,activity,time|", "case,status,time|", "case,old_status,new_status,time|"
	const funded = "initialisation>draft submit>review approve>approved fund>funded"
	for i, c := range []struct{ name, first, second, want, refusal string }{
		{name: "the next day", first: actions + "c,submit,@1", second: actions + "c,approve,@30|c,fund,@31", want: funded},
		{name: "overlap", first: actions + "c,submit,@1|c,approve,@2", second: actions + "c,approve,@2|c,fund,@31", want: funded},
		{name: "all again and more", first: actions + "c,submit,@1|c,approve,@2", second: actions + "c,submit,@1|c,approve,@2|c,fund,@31", want: funded},
		{name: "an older export", first: actions + "c,submit,@1|c,approve,@2|c,fund,@3", second: actions + "c,approve,@2", want: funded},
		{name: "cut between equal times", first: actions + "c,submit,@1|c,approve,@2", second: actions + "c,fund,@2", want: funded},
		{name: "the same action again", first: actions + "c,submit,@1", second: actions + "c,submit,@30", want: "initialisation>draft submit>review submit>review!"},
		{name: "states", first: states + "c,draft,@1|c,review,@2|c,review,@3", second: states + "c,review,@3|c,approved,@30|c,funded,@31", want: funded},
		{name: "back in the initial state", first: states + "c,draft,@1|c,review,@2", second: states + "c,draft,@30", want: "initialisation>draft submit>review unknown>draft!"},
		{name: "only the creation before", first: states + "c,draft,@1", second: states + "c,review,@29|c,approved,@30|c,funded,@31", want: funded},
		{name: "adopted", first: olds + "c,review,approved,@1", second: olds + "c,approved,funded,@30", want: "initialisation>review approve>approved fund>funded"},
		{name: "a day is missing", first: olds + "c,draft,review,@1", second: olds + "c,approved,funded,@60", want: "initialisation>draft submit>review missed>approved! fund>funded"},
		{name: "a late row", first: actions + "c,submit,@1|c,fund,@3", second: actions + "c,approve,@2|c,fund,@3",
			want: "initialisation>draft submit>review fund>funded!", refusal: `line 2 has "approve" at 2015-03-01 02:00`},
		{name: "a day was skipped", first: actions + "c,submit,@1|c,fund,@50", second: actions + "c,submit,@1|c,approve,@30",
			want: "initialisation>draft submit>review fund>funded!", refusal: `which is late: the instance lacks it, and has gone on with "fund" at 2015-03-03`},
		{name: "a late state", first: states + "c,draft,@1|c,review,@2|c,funded,@9", second: states + "c,review,@3|c,approved,@4",
			want: "initialisation>draft submit>review unknown>funded!", refusal: `line 3 has "approved" at`},
		{name: "another event", first: actions + "c,submit,@1|c,approve,@2|c,fund,@3", second: actions + "c,submit,@1|c,decline,@2", want: funded, refusal: `where the instance has "approve" at`},
		{name: "equal times in another order", first: actions + "c,submit,@1|c,approve,@2|c,fund,@2", second: actions + "c,fund,@2|c,approve,@2|c,repay,@3", want: funded + " repay>closed"},
		{name: "states of equal times in another order", first: states + "c,draft,@1|c,review,@1|c,approved,@1", second: states + "c,approved,@1|c,draft,@1|c,review,@1|c,funded,@3", want: funded},
		{name: "another event among equal times", first: actions + "c,submit,@1|c,approve,@2|c,fund,@2", second: actions + "c,fund,@2|c,decline,@2|c,approve,@2", want: funded, refusal: "does not go on"},
		{name: "a new row that belongs before one of its time", first: actions + "c,submit,@1|c,approve,@2|c,fund,@3|c,repay,@4",
			second: actions + "c,repay,@4|c,remind,@4", want: funded + " repay>closed", refusal: `line 3 fits only before the stored step "repay"`},
		{name: "such a row alone", first: actions + "c,submit,@1|c,approve,@2|c,fund,@3|c,repay,@4",
			second: actions + "c,remind,@4", want: funded + " repay>closed", refusal: "fits only before"},
		{name: "a new row of equal time that fits nowhere", first: actions + "c,submit,@1|c,approve,@2", second: actions + "c,submit,@2",
			want: "initialisation>draft submit>review approve>approved submit>approved!"},
		{name: "no times", first: "case,activity|c,submit|c,approve|c,fund", second: "case,activity|c,repay", want: funded, refusal: "without times"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, id := session{t, sh}, fmt.Sprint(i, "/c")
			replay := fmt.Sprintf("replay - --spec loan --concurrency 1 --prefix %d/ --continue -o json %s", i, noGate)
			sh.stdin = logText(c.first)
			s.says(replay, 0)
			sh.stdin = logText(c.second)
			var counts [2]logs.ConformanceCountsJSON
			for run := range counts {
				s.says(replay, 3*min(len(c.refusal), 1), c.refusal)
				counts[run] = parseReplay(t, sh.stdout.String()).Conformance
				if got := s.history(id); got != c.want || counts[run] != counts[0] {
					t.Errorf("run %d: counts %+v, steps %s, want %s", run, counts, got, c.want)
				}
			}
		})
	}
	t.Run("without the option", func(t *testing.T) {
		s, replay := session{t, sh}, "replay - --spec loan --concurrency 1 "+noGate
		sh.stdin = logText(actions + "w,submit,@1")
		s.says(replay, 0)
		for log, status := range map[string]int{"w,approve,@30": 3, "w,submit,@30|w,approve,@31": 3, "w,submit,@30": 0} {
			sh.stdin = logText(actions + log)
			s.says(replay, status, "give --continue")
		}
		if got := s.history("w"); got != "initialisation>draft submit>review" {
			t.Errorf("steps %s", got)
		}
	})
	t.Run("a refused case fails the gate", func(t *testing.T) {
		s, replay := session{t, sh}, "replay - --spec loan --concurrency 1 --continue --namespace misfit"
		s.says("spec apply loan.yaml --namespace misfit", 0)
		sh.stdin = logText(actions + "m,submit,@1|m,approve,@3")
		s.says(replay, 0)
		sh.stdin = logText(actions + "m,decline,@2")
		s.says(replay, 3)
		s.says("deviations --fail-on-deviation --namespace misfit", 1, "refused")
	})
	t.Run("after a deletion", func(t *testing.T) {
		s := session{t, sh}
		sh.env["SPEX_NAMESPACE"] = "deletion" // the refusals above would fail the gate
		s.says("spec apply loan.yaml", 0)
		sh.stdin = logText(olds + "d,review,approved,@1|d,approved,funded,@2")
		for range 2 {
			s.says("replay - --spec loan --concurrency 1", 0, "adopted 1 instance")
			if got := s.history("d"); got != "initialisation>review approve>approved fund>funded" {
				t.Errorf("steps %s", got)
			}
			s.says("instance delete d", 0)
		}
	})
	t.Run("deadlines of cases that the next export lacks", func(t *testing.T) {
		s, replay := session{t, sh}, "replay - --spec timed --concurrency 2 --prefix t/ --continue"
		s.write("timed.yaml", "name: timed\n"+loanSpecs[""]+"timeouts: {review: 20h}\n")
		s.says("spec apply timed.yaml", 0)
		sh.stdin = logText(actions + "idle,submit,@1|quick,submit,@2|recent,submit,@12")
		s.says(replay, 0, "timeouts 0")
		sh.stdin = logText(actions + "quick,approve,@21|quick,fund,@30")
		s.says(replay+" --where case=quick", 0, "timeouts 0")
		s.says(replay, 1, "timeouts 1", `"t/idle" stayed`)
	})
	t.Run("an older export with deadlines", func(t *testing.T) {
		s, replay := session{t, sh}, "replay - --spec timed --concurrency 1 --continue --namespace older"
		s.write("timed.yaml", "name: timed\n"+loanSpecs[""]+"timeouts: {review: 20h}\n")
		s.says("spec apply timed.yaml --namespace older", 0)
		for _, log := range []string{"a,submit,@1", "a,approve,@2", "a,submit,@1"} {
			sh.stdin = logText(actions + log)
			s.says(replay, 0)
		}
	})
	t.Run("a history that is cut", func(t *testing.T) {
		s, replay := session{t, sh}, "replay - --spec short --concurrency 1 --continue"
		s.write("short.yaml", "name: short\nhistory_limit: 2\n"+loanSpecs[""])
		s.says("spec apply short.yaml", 0)
		for _, log := range []string{"s,submit,@1|s,approve,@2|s,fund,@3", "s,submit,@1|s,approve,@2|s,fund,@3|s,repay,@4", "s,repay,@4"} {
			sh.stdin = logText(actions + log)
			s.says(replay, 0)
		}
		if got := s.history("s"); got != "fund>funded repay>closed" {
			t.Errorf("steps %s", got)
		}
	})
}
