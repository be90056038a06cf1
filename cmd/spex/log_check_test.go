package main

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/internal/testkit/long"
)

const loanTransitions = `
transitions:
  - {from: draft, action: submit, to: review}
  - {from: review, action: approve, to: approved}
  - {from: review, action: decline, to: declined}
  - {from: approved, action: fund, to: funded}
  - {from: approved, action: withdraw, to: declined}
  - {from: funded, action: repay, to: closed}
`

// loanSpecs are specifications called loan.
var loanSpecs = map[string]string{
	"":        "model: specification" + loanTransitions,
	"learned": "model: learned" + loanTransitions,
	"forked":  "model: specification" + loanTransitions + "  - {from: review, action: approve, to: funded}\n",
	"discovered": `model: specification
transitions: [[start, review, review], [review, approved, approved], [start, approved, approved], [approved, approved, approved]]`,
	"twins": `model: specification
transitions: [[open, hold, held], [held, open, open], [open, held, hold], [hold, open, held]]`,
	"parts": `model: specification
parts:
  - {name: money, transitions: [[owed, fund, sent], [sent, close, done]]}
  - {name: paper, transitions: [[blank, sign, signed], [signed, close, done]]}`,
}

// exports are logs as people bring them. In a log, a bar ends a line, and @N is a time. want has the deviating cases with the lines of
// their findings. If it begins with two dashes, the log is not certain, and the refusal must name these options.
var exports = []struct{ name, spec, log, flags, want string }{
	// Plain tables: the specification shows what the columns mean.
	{name: "actions and states", log: "case,activity,state,time|1,submit,review,@1|1,approve,approved,@2|2,submit,review,@3|2,fund,funded,@4", want: "2:5"},
	{name: "wrong state", log: "loan_id,event,status,at|1,submit,review,@1|1,approve,approved,@2|2,submit,review,@3|2,approve,declined,@4", want: "2:5"},
	{name: "states under an odd name", log: "case,activity,phase,time|1,submit,review,@1|1,decline,declined,@2|1,repay,closed,@3|2,submit,review,@3|2,decline,closed,@4", want: "1:4 2:6"},
	{name: "actions alone", log: "case,activity,time,clerk|1,submit,@1,x|1,fund,@2,y|2,submit,@3,x|2,decline,@4,x", want: "1:3"},
	{name: "states alone", log: "loan_id,status,at|1,draft,@1|1,review,@2|1,review,@3|1,approved,@4|2,review,@5|2,funded,@6", want: "2:7"},
	{name: "status of another thing", log: "case,activity,status,time|1,submit,200,@1|1,approve,500,@2", want: ""},
	{name: "status of today in each row", log: "case,activity,status,time|1,submit,closed,@1|1,approve,closed,@2|1,fund,closed,@3|1,repay,closed,@4", want: "--state --actions-only"},
	{name: "the same, with the option", log: "case,activity,status,time|1,submit,closed,@1|1,approve,closed,@2", flags: "--actions-only", want: ""},
	{name: "names of another process", log: "case,activity,time|1,login,@1|1,logout,@2", want: "--activity --actions-only --states-only"},
	{name: "actions mixed with states", log: "case,activity,time|1,submit,@1|1,approved,@2", want: "--actions-only --states-only"},
	{name: "names of actions and states", spec: "twins", log: "case,activity,time|1,hold,@1|1,open,@2", want: "--actions-only --states-only"},
	{name: "action with two targets", spec: "forked", log: "case,activity,time|1,submit,@1|1,approve,@2", want: "--state"},
	{name: "discovered", spec: "discovered", log: "case,activity,time|1,review,@1|1,approved,@2|1,approved,@3|2,approved,@4|2,review,@5", want: "2:6"},
	{name: "learned, own names", spec: "learned", log: "case,activity,stage,time|1,submit,s1,@1|1,approve,s2,@2|2,submit,s1,@3|2,fund,s3,@4", flags: "--state stage", want: "2:5"},
	{name: "learned, activities", spec: "learned", log: "case,activity,time|1,submit,@1|1,approve,@2|2,approve,@3", flags: "--complete", want: "2:4"},
	{name: "parts", spec: "parts", log: "case,activity,time|1,sign,@1|1,fund,@2|1,close,@3|2,fund,@4|2,close,@5", flags: "--complete", want: "2:6"},
	{name: "JSON Lines", log: `{"case":"1","activity":"submit","state":"review","time":"@1"}|{"case":"1","activity":"repay","state":"closed","time":"@2"}`, want: "1:2"},

	// Histories of a status, without actions.
	{name: "old and new", log: "loan_id,from_status,to_status,at|1,,draft,@1|1,draft,review,@2|2,,draft,@3|2,draft,funded,@4", want: "2:5"},
	{name: "old and new, named", log: "loan_id,old_state,new_state,at|1,draft,review,@1|1,review,closed,@2", flags: "--state new_state", want: "1:3"},
	{name: "new status as the activity", log: "loan_id,from_status,to_status,at|1,draft,review,@1|2,draft,closed,@2", flags: "--activity to_status", want: "2:3"},
	{name: "began before the export", log: "loan_id,old_status,new_status,at|1,approved,funded,@1|1,funded,closed,@2|2,declined,funded,@3", want: "2:4"},
	{name: "began in an unknown state", log: "loan_id,old_status,new_status,at|1,review,approved,@1|1,approved,funded,@2|2,limbo,review,@3", want: "2:4,4"},
	{name: "a row is missing", log: "loan_id,old_status,new_status,at|1,draft,review,@1|1,approved,funded,@2|1,funded,closed,@3", want: "1:3"},
	{name: "updates that keep the status", log: "loan_id,old_status,new_status,at|1,review,review,@1|1,review,approved,@2|1,approved,approved,@3", want: ""},
	{name: "odd names", log: "loan_id,was,is,at|1,review,approved,@1|1,review,declined,@2", flags: "--state is --from-state was", want: "1:3"},
	{name: "one word for all events", log: "loan_id,event,status,at|1,changed,review,@1|1,changed,approved,@2", want: "--states-only --activity"},
	{name: "the same, with the option", log: "loan_id,event,status,at|1,changed,review,@1|1,changed,funded,@2", flags: "--states-only", want: "1:3"},
	{name: "discovered from a history", spec: "discovered", log: "loan_id,from_status,to_status,at|1,draft,review,@1|1,review,approved,@2|2,review,approved,@3", want: ""},

	// Histories with actions: the old status is checked.
	{name: "old status disagrees", log: "loan_id,event,from_status,to_status,at|1,submit,draft,review,@1|1,fund,approved,funded,@2", want: "1:3"},
	{name: "and the step is wrong too", log: "loan_id,event,from_status,to_status,at|1,submit,draft,review,@1|1,approve,declined,approved,@2", flags: "--state to_status", want: "1:3,3"},
	{name: "not checked on request", log: "loan_id,event,from_status,to_status,at|1,submit,draft,review,@1|1,approve,declined,approved,@2", flags: "--from-state none", want: ""},
	{name: "adopted with an action", log: "loan_id,event,old_status,new_status,at|1,fund,approved,funded,@1|2,fund,review,funded,@2", want: "2:3"},
	{name: "row of the creation", log: "loan_id,event,old_status,new_status,at|1,created,,draft,@1|1,submit,draft,review,@2|2,created,,draft,@3", want: ""},
	{name: "an action in its place", log: "loan_id,event,old_status,new_status,at|1,fund,,draft,@1|1,submit,draft,review,@2", flags: "--state new_status", want: "1:2"},
	{name: "two writers from one status", log: "loan_id,event,old_status,new_status,at|1,approve,review,approved,@1|1,decline,review,declined,@2", want: "1:3"},

	// Cases that began before a log without old states.
	{name: "not adopted", log: "case,activity,time|1,fund,@1|1,repay,@2", flags: "--complete", want: "1:2"},
	{name: "adopted by actions", log: "case,activity,time|1,fund,@1|1,repay,@2|2,fund,@3|2,approve,@4|3,submit,@5", flags: "--adopt", want: "2:5"},
	{name: "adopted by states", log: "loan_id,status,at|1,funded,@1|1,closed,@2|2,approved,@3|2,closed,@4", flags: "--adopt", want: "2:5"},
	{name: "adopted in parts", spec: "parts", log: "case,activity,time|1,close,@1", flags: "--adopt", want: ""},
}

// logText turns the short form of a log into its text. @N is N hours into March 2015.
func logText(short string) string {
	pairs := []string{"|", "\n"}
	for n := 99; n >= 0; n-- {
		pairs = append(pairs, fmt.Sprint("@", n), fmt.Sprintf("2015-03-%02dT%02d:00:00Z", 1+n/24, n%24))
	}
	return strings.NewReplacer(pairs...).Replace(short) + "\n"
}

// rows reads the findings of log check, each by the names of the columns.
func (s session) rows(file string) (rows []map[string]string) {
	text, err := os.ReadFile(file)
	if err != nil {
		s.Fatal(err)
	}
	all, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	if err != nil {
		s.Fatal(err)
	}
	for _, cells := range all[1:] {
		row := map[string]string{}
		for i, name := range all[0] {
			row[name] = cells[i]
		}
		rows = append(rows, row)
	}
	return rows
}

// decodeOutput reads the JSON of the last command.
func decodeOutput[T any](s session) (v T) {
	if err := json.Unmarshal(s.sh.stdout.Bytes(), &v); err != nil {
		s.Fatalf("%v: %s", err, s.sh.stderr.String())
	}
	return v
}

func TestExportsAreReadByTheirSpecification(t *testing.T) {
	long.Only(t)
	sh := presentSession(t).sh
	for name, text := range loanSpecs {
		s := session{t, sh}
		s.write("loan"+name+".yaml", "name: loan"+name+"\n"+text)
		s.says("spec apply loan"+name+".yaml", 0)
	}
	for i, e := range exports {
		t.Run(e.name, func(t *testing.T) {
			s := session{t, sh}
			sh.stdin = logText(e.log)
			check := fmt.Sprintf("log check - loan%s.yaml --out found.csv -o json %s", e.spec, e.flags)
			replay := fmt.Sprintf("replay - --spec loan%s --prefix %d/ --concurrency 4 -o json %s", e.spec, i, e.flags)
			list := fmt.Sprintf(`instance list -o json --where 'id.startsWith("%d/")'`, i)
			if strings.HasPrefix(e.want, "--") {
				s.says(check, cli.ExitUsage, strings.Fields(e.want)...)
				s.says(replay, cli.ExitUsage, strings.Fields(e.want)...)
				s.says(list, 0, "[]")
				return
			}
			status := min(len(e.want), cli.ExitNo)
			s.says(check, status)
			checked := decodeOutput[logs.LogCheckJSON](s)
			got, last := "", ""
			var deviating []string
			for _, row := range s.rows("found.csv") {
				if row["case"] == last {
					got += "," + row["line"]
					continue
				}
				last, got, deviating = row["case"], got+" "+row["case"]+":"+row["line"], append(deviating, fmt.Sprint(i, "/", row["case"]))
			}
			if got = strings.TrimSpace(got); got != e.want {
				t.Errorf("findings %q, want %q", got, e.want)
			}
			for range 2 {
				s.says(replay, status)
				if replayed := parseReplay(t, sh.stdout.String()); replayed.Conformance != checked.Conformance {
					t.Errorf("replay counts %+v, log check %+v", replayed.Conformance, checked.Conformance)
				}
			}
			s.says(list, 0)
			for _, in := range decodeOutput[[]instance.InstanceJSON](s) {
				if (in.Conformance == "forbidden") != slices.Contains(deviating, in.ID) {
					t.Errorf("%s is %s", in.ID, in.Conformance)
				}
			}
		})
	}
}

// offlineSession has the file loan.yaml, and no server.
func offlineSession(t *testing.T, settings string) session {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.sh.ticks.Store(4e9)
	s.write("loan.yaml", "name: loan\n"+loanSpecs[""]+settings)
	return s
}

func TestEqualTimesProveNoOrder(t *testing.T) {
	s := offlineSession(t, "  - [approved, note, approved]\n  - [funded, note, funded]\nrules: [{name: noted, action: fund, require: count.note > 0}]\n")
	for name, c := range map[string]struct{ log, want string }{
		"two swapped":           {"case,activity,time|1,approve,@1|1,submit,@1|1,note,@2", "true"},
		"in the middle":         {"case,activity,time|1,submit,@1|1,note,@2|1,approve,@2|1,fund,@3", "true"},
		"a whole day reversed":  {"case,activity,time|1,submit,@1|1,repay,@2|1,fund,@2|1,note,@2|1,approve,@2|1,repay,@3", "true false"},
		"states":                {"case,status,time|1,approved,@1|1,review,@1|1,declined,@2", "true"},
		"a rule":                {"case,activity,time|1,submit,@1|1,approve,@2|1,fund,@3|1,note,@3", "true"},
		"no order helps":        {"case,activity,time|1,submit,@1|1,submit,@1", "false"},
		"wrong at another time": {"case,activity,time|1,submit,@1|1,approve,@1|1,repay,@2", "false"},
		"both in one case":      {"case,activity,time|1,decline,@1|1,submit,@1|1,repay,@2", "true false"},
	} {
		s.write("log.csv", logText(c.log))
		s.says("log check log.csv loan.yaml --out found.csv", 1)
		var got []string
		for _, row := range s.rows("found.csv") {
			got = append(got, row["depends_on_order"])
		}
		if got = slices.Compact(got); strings.Join(got, " ") != c.want {
			t.Errorf("%s: marks %v, want %s", name, got, c.want)
		}
	}
	s.write("log.csv", logText("id,loan_id,event,at|2,7,decline,@1|1,7,submit,@1|3,8,submit,@2|4,8,decline,@2"))
	s.says("log check log.csv loan.yaml", 1, "1 of 2 instances conform", "possible deviation: draft --[decline]->", "give --sequence id", "!--adopt", "!DEVIATION")
	s.says("log check log.csv loan.yaml --sequence id", 0, "2 of 2 instances conform", "!equal times")
}

func TestLogCheckOfRulesAndDeadlines(t *testing.T) {
	s := offlineSession(t, `timeouts: {draft: 5h, review: 10h}
data: {amount: number, limit: number}
rules:
  - {name: within-limit, action: fund, require: data.amount <= meta.limit}
  - {name: funded-soon, action: approve, expect: [fund, withdraw], within: 3h}
`)
	s.write("log.csv", logText("case,status,time,amount,limit|fine,review,@1,,9|fine,approved,@2,,|fine,funded,@5,9,|much,review,@1,,9|much,approved,@2,,|much,funded,@3,10,"+
		"|late,review,@1,,|late,approved,@2,,|idle,draft,@1,,|vague,review,@1,,9|vague,approved,@2,,|vague,funded,@3,n/a,|open,review,@20,,"))
	s.says("log check log.csv loan.yaml", 1, "2 of 6 instances conform", `rule "within-limit" is broken 1 1 much, line 7`, "10 <= 9 is false", `rule "funded-soon" is overdue 1 1 late, line 9`,
		`timeout in state "draft" 1 1 idle, line 10`, "NOT CHECKED COUNT INSTANCES EXAMPLE ID rule within-limit: unchecked 1 1 vague, line 13", "3 deviating, 1 not fully checked", "until 2015-03-01 20:00")
	s.says("log check log.csv loan.yaml --until 2015-03-03", 1, `timeout in state "review" 1 1 open, line 14`)
	s.says("log check log.csv loan.yaml --where case=vague", 1, "0 of 1 instance conforms", "1 not fully checked")
	s.says("log check log.csv loan.yaml --where case=idle --until 2015-03-03", 1, `timeout in state "draft"`)
	s.write("loan.yaml", "name: loan\n"+loanSpecs[""]+"timeouts: {draft: 5h}\non_error: {transition_timeout: accept}\n")
	s.says("log check log.csv loan.yaml", 0, `timeout in state "draft"`)
}

func TestLogCheckSaysWhatItCouldNotCheck(t *testing.T) {
	s := offlineSession(t, "  - [review, approve, funded]\n")
	s.write("log.csv", logText("case,activity,time|1,submit,@1|1,approve,@2|1,repay,@3|2,submit,@1|3,submit,@1|3,decline,2999-12-31T00:00:00Z"))
	s.says("log check log.csv loan.yaml --actions-only", cli.ExitFailed, "1 of 3 instances conform", "not checked: approve 1 1 1, line 3", "several states",
		"not checked: decline 1 1 3, line 7", "out of range", "in 6 steps", "not checked 3 steps", "2 instances could not be checked")
}

func TestLogCheckNamesWhatItPassesOver(t *testing.T) {
	s := offlineSession(t, "")
	s.write("log.csv", logText("case,activity,status,time|1,submit,REVIEW,@1|2,fund,FUNDED,@2"))
	s.says("log check log.csv loan.yaml", 1, "actions alone", `the column "status" was not read`, "before the export began", "Give --adopt", "!DEVIATION")
	s.says("log check log.csv loan.yaml --complete", 1, "DEVIATION", "!possible")
	s.says("log check log.csv loan.yaml --actions-only --adopt", 0, "adopted 1 instance", "!was not read", "!Give --adopt")
}

func TestLogCheckWritesFiles(t *testing.T) {
	s := offlineSession(t, "")
	s.write("log.csv", logText("case,activity,state,time|=1+1,submit,review,@1|=1+1,@SUM(A1),-x;+y,@2|=1+1,approve,approved,@3|2,submit,review,@4|2,fund,funded,@5"))
	s.says("log check log.csv loan.yaml --state state --out found.csv --draw loan.svg", 1, "This led to 1 more forbidden step")
	row := s.rows("found.csv")[0]
	if got := fmt.Sprint(row["case"], " ", row["line"], " ", row["time"], " ", row["action"], " ", row["to"]); got != "'=1+1 3 2015-03-01T02:00:00Z '@SUM(A1) '-x;'+y" {
		t.Errorf("first row: %s", got)
	}
	picture, err := os.ReadFile("loan.svg")
	for _, want := range []string{"submit 2", "fund 1", "repay 0"} {
		if !strings.Contains(string(picture), want) {
			t.Errorf("the picture lacks %q: %v", want, err)
		}
	}
	// The first cases of XES are checked, and their findings written, before the damage shows.
	s.write("cut.xes", "<log>"+strings.Repeat(`<trace><event><string key="concept:name" value="fund"/></event></trace>`, 3)+"<trace><eve")
	s.says("log check cut.xes loan.yaml --out found.csv", cli.ExitFailed, "!conform")
	if left, _ := os.ReadDir("."); len(s.rows("found.csv")) != 3 || len(left) != 5 {
		t.Errorf("a failed check has changed found.csv, or left files: %v", left)
	}
	for command, want := range map[string]string{
		"log check log.csv loan.yaml --out log.csv":    "would replace log.csv",
		"log check log.csv loan.yaml --draw loan.yaml": "would replace loan.yaml",
		"log check log.csv loan.yaml --out .":          "name a file",
		"log check log.csv loan.yaml --out no/a.csv":   "no directory no",
		"log check log.csv loan.yaml --out a --draw a": "the same file",
		"log check loan.yaml log.csv":                  "spex log check log.csv loan.yaml",
		"log check - -":                                "only one",
		"check log.csv --specs loan.yaml":              "spex log check log.csv",
		"check log.csv loan.yaml":                      "spex log check log.csv",
	} {
		s.says(command, cli.ExitUsage, want)
	}
	s.sh = newShell(startServer(t))
	s.says("replay log.csv --spec loan.yaml", cli.ExitUsage, "spex log check LOG loan.yaml")
}
