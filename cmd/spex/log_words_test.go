package main

import (
	"regexp"
	"testing"
)

func TestLogsHaveInstancesAndSteps(t *testing.T) {
	s := presentSession(t)
	s.write("sale.yaml", titledSpec)
	s.write("log.csv", logText(titledLog+"|tie,shipped,@3,|tie,paid,@3,1|tie,paid,@3,1|untimed,paid,,1|-,paid,@4,1"))
	s.write("log.xes", `<log><trace><event><string key="concept:name" value="ship"/></event></trace><trace/></log>`)
	s.says("spec apply sale.yaml", 0)
	foreign := regexp.MustCompile(`(?i)(^|[^-])\b(case|event)s?\b.*`)
	for _, file := range []string{"log.csv", "log.xes"} {
		for command, status := range map[string]int{
			"log check " + file + " sale.yaml":            1,
			"log info " + file:                            0,
			"replay " + file + " --spec sale":             1,
			"spec discover " + file + " --name x --rules": 0,
		} {
			s.says(command, status, "instance")
			if found := foreign.FindString(s.sh.stdout.String() + s.sh.stderr.String()); found != "" {
				t.Errorf("spex %s says %q", command, found)
			}
		}
	}
	s.says("log info log.csv -o json", 0, `"reading the instance from`, `"1 step is identical`)

	s.write("log.csv", logText("case,event,time|[1;2],pay,@1|null,pay,@2"))
	s.says("log info log.csv", 0, `the instance from "case", the activity from "event"`, "--case,", `case: "null" was read as an instance`)
}

func TestLogCheckCountsStepsAsTheClusterDoes(t *testing.T) {
	s := presentSession(t)
	s.write("sale.yaml", titledSpec)
	const history = "case,old_status,new_status,time,amount|"
	for name, c := range map[string]struct{ log, step, count string }{
		"begun":   {"case,activity,time,amount|a,pay,@1,5000", "Step 2", "in 2 steps of 1 instance"},
		"created": {history + "a,,unpaid,@1,|a,unpaid,paid,@2,5000", "Step 2", "in 2 steps of 1 instance"},
		"missed":  {history + "a,,unpaid,@1,|a,unpaid,paid,@2,1|a,unpaid,paid,@3,5000", "Step 4", "in 4 steps of 1 instance"},
		"adopted": {history + "a,paid,unpaid,@1,|a,unpaid,paid,@2,5000", "step 1 is the adoption", "in 2 steps of 1 instance"},
	} {
		s.sh.env["SPEX_NAMESPACE"] = name
		s.write("log.csv", logText(c.log))
		s.says("spec apply sale.yaml", 0)
		s.says("log check log.csv sale.yaml", 1, c.step, c.count, "!1 step")
		s.says("replay log.csv --spec sale", 1, c.count)
	}
}

func TestLogCheckNotesOnlyDoubts(t *testing.T) {
	s := offlineSession(t, "")
	const log = "loan_id,activity,time,time_zone|1,submit,2015-03-01 10:00,Europe/Berlin"
	s.write("log.csv", logText(log))
	s.says("log info log.csv", 0, `reading the instance from "loan_id"`, "reading the zones", "1 of the header")
	s.says("log check log.csv loan.yaml --actions-only", 0)
	const want = "1 of 1 instance conforms to loan\n\nsummary  No deviations in 2 steps of 1 instance\n"
	if got := s.sh.stdout.String() + s.sh.stderr.String(); got != want {
		t.Errorf("want only\n%s", want)
	}
	s.write("log.csv", logText(log+"|1,approve,2015-03-01 10:00,Europe/Berlin|2,submit,a,b,c"))
	s.says("log check log.csv loan.yaml --skip-bad-lines", 1, "1 unreadable", "passed over (line 4)", "which came first is not certain", "read as actions alone")
	s.write("log.csv", logText("loan_id,activity|1,submit"))
	s.says("log check log.csv loan.yaml", 0, "no times, so the steps keep the order of the file")
}
