package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/long"
)

// drawSpec returns a specification without a name, and its transitions.
func drawSpec(t *rapid.T) (text string, transitions [][3]string) {
	states, actions := []string{"s0", "s1", "s2", "s3"}, []string{"a", "b", "c"}
	transitions = [][3]string{{"s0", "a", "s1"}, {"s1", "b", "s2"}, {"s2", "c", "s3"}}
	for range rapid.IntRange(0, 3).Draw(t, "more") {
		more := [3]string{rapid.SampledFrom(states).Draw(t, "from"), rapid.SampledFrom(actions).Draw(t, "action"), rapid.SampledFrom(states).Draw(t, "to")}
		if !slices.Contains(transitions, more) {
			transitions = append(transitions, more)
		}
	}
	text = "transitions:\n"
	for _, tr := range transitions {
		text += "  - [" + strings.Join(tr[:], ", ") + "]\n"
	}
	for _, setting := range [][]string{
		{"model: specification", "model: specification", "model: learned"},
		{"", "timeouts: {s0: 2h, s1: 3h}", "transition_timeout: 3h"},
		{"", `data: {n: number}
rules:
  - {name: small, action: b, require: sum.a.n + data.n < 5}
  - {name: soon, action: a, expect: [c], within: 4h}`},
	} {
		text += rapid.SampledFrom(setting).Draw(t, "setting") + "\n"
	}
	return text, transitions
}

// timedRow is a row of a log with its hour.
type timedRow struct {
	hour int
	text string
}

// drawLogRows returns a log whose cases mostly follow the transitions, and the flags for it.
func drawLogRows(t *rapid.T, transitions [][3]string) (header string, rows []timedRow, flags string) {
	shape := rapid.SampledFrom([][3]string{
		{"activity", "%[2]s", "--actions-only"}, {"activity,state", "%[2]s,%[3]s", "--activity activity --state state"}, {"status", "%[3]s", "--states-only"},
		{"old_status,new_status", "%[1]s,%[3]s", "--states-only"}, {"activity,old_status,new_status", "%[2]s,%[1]s,%[3]s", "--activity activity --state new_status"},
	}).Draw(t, "shape")
	leastHours, cuts := rapid.IntRange(0, 1).Draw(t, "least hours"), rapid.IntRange(0, 3).Draw(t, "cuts") == 0
	for c := range rapid.IntRange(1, 5).Draw(t, "cases") {
		state, hour := rapid.SampledFrom([]string{"s0", "s0", "s1"}).Draw(t, "first state"), rapid.IntRange(0, 9).Draw(t, "first hour")
		for range rapid.IntRange(1, 6).Draw(t, "events") {
			ways := slices.DeleteFunc(slices.Clone(transitions), func(tr [3]string) bool { return tr[0] != state })
			if len(ways) == 0 || rapid.IntRange(0, 4).Draw(t, "mistake") == 0 {
				ways = append(slices.Clone(transitions), [3]string{state, "x", "lost"}, [3]string{state, "a", state}, [3]string{"", "b", "s2"})
			}
			tr := rapid.SampledFrom(ways).Draw(t, "step")
			state, hour = tr[2], hour+rapid.IntRange(leastHours, 4).Draw(t, "hours")
			cells := fmt.Sprintf(shape[1], tr[0], tr[1], tr[2])
			rows = append(rows, timedRow{hour, fmt.Sprintf("|c%d,@%d,%s,%s", c, hour, cells, rapid.SampledFrom([]string{"1", "3", ""}).Draw(t, "n"))})
		}
	}
	if leastHours == 0 {
		rows = rapid.Permutation(rows).Draw(t, "order of the file")
	}
	if cuts && len(rows) > 5 {
		at := rapid.IntRange(1, len(rows)).Draw(t, "damaged line")
		rows = slices.Insert(rows, at, timedRow{rows[at-1].hour, "|c0,@1,a,a,a,a,a,damaged"})
	}
	return "case,time," + shape[0] + ",n", rows, shape[2] + " --skip-bad-lines" + rapid.SampledFrom([]string{"", " --adopt"}).Draw(t, "adopt")
}

// export returns the log with the rows of some hours.
func export(header string, rows []timedRow, from, to int) string {
	for _, row := range rows {
		if from <= row.hour && row.hour <= to {
			header += row.text
		}
	}
	return logText(header)
}

// The findings of log check are those that a cluster stores in a replay. Two exports that overlap give the steps of the whole log.
func TestLogCheckAgreesWithReplay(t *testing.T) {
	long.InGate(t)
	long.Checks(t, 10)
	s, round := presentSession(t), 0
	rapid.Check(t, func(rt *rapid.T) {
		round++
		s.sh.env["SPEX_NAMESPACE"] = fmt.Sprint("round", round)
		text, transitions := drawSpec(rt)
		header, rows, flags := drawLogRows(rt, transitions)
		s.write("p.yaml", "name: p\n"+text)
		s.sh.mustRun(t, cli.ExitOK, "spec", "apply", "p.yaml")
		s.sh.stdin = export(header, rows, 0, 99)
		rt.Logf("%s\n%s\n%s", text, s.sh.stdin, flags)
		status := s.sh.run(t, fields("log check - p.yaml --out found.csv -o json "+flags)...)
		replay := "replay - --spec p --concurrency 1 -o json " + flags
		if status == cli.ExitUsage {
			s.sh.mustRun(t, status, fields(replay)...)
			return
		}
		checked := decodeOutput[logs.LogCheckJSON](s)
		learns := strings.Contains(text, "model: learned") // the cluster lists that until the model is sealed
		if got := s.sh.run(t, fields(replay)...); got != status && (!learns || status != cli.ExitOK || got != cli.ExitNo) {
			rt.Fatalf("replay ends with %d, log check with %d: %s", got, status, s.sh.stderr.String())
		}
		replayed := parseReplay(t, s.sh.stdout.String())
		standing := replayed.Specs[0].VerdictJSON
		standing.BlindSpots = slices.DeleteFunc(standing.BlindSpots, func(b view.BlindSpotJSON) bool { return b.Kind == triage.Learning })
		for i, b := range checked.Summary.BlindSpots {
			if b.Kind == triage.Input { // a cluster cannot mark it
				checked.Summary.BlindSpots[i].ID = ""
			}
		}
		if status != cli.ExitFailed && !slices.Equal(failingIDs(standing), failingIDs(checked.Summary)) {
			rt.Fatalf("the cluster has not checked %+v\nlog check: %+v", standing.BlindSpots, checked.Summary.BlindSpots)
		}
		if replayed.Conformance != checked.Conformance || replayed.Errors != checked.UncheckedEvents || replayed.Cases != checked.Cases ||
			status != cli.ExitFailed && (replayed.Timeouts != checked.Timeouts || !slices.Equal(replayed.Rules, checked.Rules)) {
			rt.Fatalf("replay: %+v\nlog check: %+v", replayed, checked)
		}
		found, doubted := s.findingsOfCheck()
		if stored := s.findingsOfCluster(checked.Cases, doubted); !slices.Equal(found, stored) {
			rt.Fatalf("log check finds\n%s\nthe cluster has\n%s", strings.Join(found, "\n"), strings.Join(stored, "\n"))
		}
		// The later events of a case help to adopt it, and a model that has learned the whole log judges its beginning differently.
		if status == cli.ExitFailed || strings.Contains(flags, "--adopt") || learns {
			return
		}
		if hasTies(rows) || strings.Contains(s.sh.stdin, "damaged") { // the rest of a tie or a gap may be in the other export
			return
		}
		end := rapid.SampledFrom(rows).Draw(rt, "last row of the first export").hour
		for _, hours := range [][2]int{{0, end}, {rapid.IntRange(0, end).Draw(rt, "beginning of the second"), 99}} {
			s.sh.stdin = export(header, rows, hours[0], hours[1])
			if s.sh.run(t, fields(replay+" --continue --prefix split/")...) > cli.ExitNo {
				rt.Fatalf("hours %v: %s", hours, s.sh.stderr.String())
			}
		}
		for c := range checked.Cases {
			if whole, split := s.history(fmt.Sprint("c", c)), s.history(fmt.Sprint("split/c", c)); whole != split {
				rt.Fatalf("case %d has the steps\n%s\nand from two exports\n%s", c, whole, split)
			}
		}
	})
}

// hasTies reports whether two rows of a case have the same hour, or the rows are in no order.
func hasTies(rows []timedRow) bool {
	latest := map[string]int{}
	for _, row := range rows {
		id, _, _ := strings.Cut(row.text, ",")
		if hour, seen := latest[id]; seen && hour >= row.hour {
			return true
		}
		latest[id] = row.hour
	}
	return false
}

// findingsOfCheck and findingsOfCluster list the forbidden steps and the findings of rules and timeouts, in the same form. They leave out
// what is unchecked at the moments of possible deviations, which doubted has.
func (s session) findingsOfCheck() (list []string, doubted map[string]bool) {
	rows, doubted := s.rows("found.csv"), map[string]bool{}
	for _, row := range rows {
		if row["finding"] == "possible" {
			doubted[row["case"]+" "+row["time"]] = true
		}
	}
	for _, row := range rows {
		moment, kind := row["case"]+" "+row["time"], row["finding"]
		step := fmt.Sprint(moment, " ", row["action"], " ", row["to"])
		if kind == "forbidden" || kind == "rule_broken" {
			list = append(list, step+" is forbidden")
		}
		if kind == "rule_unchecked" && doubted[moment] || slices.Contains([]string{"forbidden", "not_checked", "possible"}, kind) {
			continue
		}
		list = append(list, step+": "+row["reason"])
	}
	slices.Sort(list)
	return slices.Compact(list), doubted
}

func (s session) findingsOfCluster(cases int64, doubted map[string]bool) (list []string) {
	for c := range cases {
		s.sh.mustRun(s.T, 0, "instance", "get", fmt.Sprint("c", c), "-o", "json")
		for _, st := range decodeOutput[instance.InstanceHistoryJSON](s).History {
			moment := fmt.Sprint("c", c, " ", st.EventTime.Time().Format("2006-01-02T15:04:05Z"))
			step := fmt.Sprint(moment, " ", st.Action, " ", st.State)
			if st.Conformance == "forbidden" {
				list = append(list, step+" is forbidden")
			}
			for _, f := range st.Findings {
				if !f.Withdrawn && (f.Kind != "rule_unchecked" || !doubted[moment]) {
					list = append(list, step+": "+f.Explanation)
				}
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
