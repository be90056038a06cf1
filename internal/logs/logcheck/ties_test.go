package logcheck

import (
	"strings"
	"testing"
)

func TestATieProvesNothingAtAnAdoptionOrWithARepeat(t *testing.T) {
	const job = `name: job
transitions:
  - [new, submit, queued]
  - [queued, start, running]
  - [running, beat, running]
  - [running, fail, failed]
  - [failed, retry, queued]
  - [running, finish, done]
  - [done, file, filed]
  - [[new, queued, running], cancel, cancelled]`
	const timedJob = job + "\nrules: [{name: ends, action: start, expect: [finish, fail, cancel], within: 30d}]"
	const actions, states = "case,action,time ", "case,status,time "
	const begun = states + "a,new,@1 a,queued,@2 a,running,@3 "
	for _, c := range []struct{ table, want string }{
		{actions + "a,cancel,@1 a,beat,@1", "equal_times"},
		{actions + "a,file,@1 a,finish,@1", ""},
		{actions + "a,file,@1 a,start,@1 a,finish,@1", "equal_times"},
		{states + "a,filed,@1 a,done,@1", ""},
		{actions + "a,beat,@1 a,cancel,@1", ""},
		{actions + "a,cancel,@1 a,beat,@2", "forbidden"},
		{actions + "a,cancel,@1 a,finish,@1", "forbidden"},
		{begun + "a,running,@4 a,failed,@4 a,queued,@4 a,done,@5", "equal_times"},
		{begun + "a,failed,@4 a,failed,@4 a,queued,@4 a,running,@4 a,queued,@5", "equal_times"},
		{begun + "a,running,@4 a,failed,@5 a,queued,@5 a,done,@6", "forbidden"},
		{begun + "a,running,@4 a,failed,@4 a,done,@5", "forbidden"},
		{begun + "a,running,@4 a,done,@4", ""},
	} {
		for _, specification := range []string{job, timedJob} {
			got := strings.Join(findingsOf(t, specification, c.table, Options{Adopt: true}), " ")
			isProved := strings.Contains(got, "forbidden") || strings.Contains(got, "overdue")
			if !strings.Contains(got, c.want) || isProved != (c.want == "forbidden") || c.want == "" && got != "" {
				t.Errorf("%s: got %q, want %q", c.table, got, c.want)
			}
		}
	}
}

func TestATieProvesNothingInALearnedModel(t *testing.T) {
	const actions = "case,action,time,amount "
	plain := sale[:strings.Index(sale, "data:")]
	for _, c := range []struct{ spec, table, want string }{
		{plain, "a,pay,@1,5 a,deliver,@2, a,ship,@2,", "equal_times:3"},
		{plain, "a,pay,@1,5 a,ship,@2, a,ship,@2,1", "forbidden:4"},
		{wallet, "a,deposit,@1,1 a,withdraw,@2,5 a,deposit,@2,5", "equal_times:3"},
		{support, "a,answer,@1, a,ask,@1,", "equal_times:3"},
		{support, "a,answer,@1, a,ask,@2,", "rule_overdue:3"},
	} {
		got := strings.Join(findingsOf(t, c.spec+"\nmodel: learned", actions+c.table, Options{Complete: true}), " ")
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.table, got, c.want)
		}
	}
}

func TestATieProvesNothingAtTheStartOfAnExport(t *testing.T) {
	const line = `name: line
transitions:
  - [idle, dial, ringing]
  - [ringing, answer, talking]
  - [talking, hold, held]
  - [held, resume, talking]
  - [talking, hang_up, idle]
  - [idle, remove, gone]
  - [gone, bill, billed]
  - [billed, settle, settled]
  - {action: note, in: [idle, gone, billed, settled]}`
	const timedLine = line + "\ntimeouts: {held: 1d}"
	const actions, states = "case,action,time ", "case,status,time "
	adopt := Options{Adopt: true}
	for _, c := range []struct {
		name, spec, table string
		opts              Options
		isProved          bool
	}{
		{"a return to the initial state", line, states + "a,idle,@1 a,talking,@1", Options{}, false},
		{"a complete log", line, states + "a,idle,@1 a,talking,@1", Options{Complete: true}, true},
		{"no way back to it", line, states + "a,idle,@1 a,billed,@1", Options{}, true},
		{"a later time", line, states + "a,idle,@1 a,talking,@2", Options{}, true},
		{"a guessed state", line, actions + "a,note,@1 a,settle,@2 a,bill,@2", adopt, false},
		{"a guessed state without a tie", line, actions + "a,note,@1 a,settle,@2 a,bill,@3", adopt, true},
		{"the first row is the last", line, states + "a,idle,@1 a,talking,@1 a,ringing,@1 a,gone,@2", adopt, false},
		{"no row leads on", line, states + "a,idle,@1 a,talking,@1 a,ringing,@1 a,billed,@2", adopt, true},
		{"a cycle from its other state", line, actions + "a,resume,@1 a,hold,@1 a,hang_up,@2", adopt, false},
		{"a cycle from no state", line, actions + "a,resume,@1 a,hold,@1 a,remove,@2", adopt, true},
		{"a timeout in one order", timedLine, states + "a,talking,@1 a,held,@1", adopt, false},
		{"a timeout from one state", timedLine, actions + "a,resume,@1 a,hold,@1", adopt, false},
		{"a timeout from each state", timedLine, actions + "a,answer,@1 a,hold,@1", adopt, true},
		{"a timeout after a later time", timedLine, states + "a,talking,@1 a,held,@2", adopt, true},
		{"a repeat after a tie", timedLine, states + "a,idle,@1 a,ringing,@2 a,held,@3 a,talking,@3 a,talking,@4", Options{}, false},
		{"a repeat that comes too late", timedLine, states + "a,idle,@1 a,ringing,@2 a,held,@3 a,talking,@3 a,talking,@9", Options{}, true},
	} {
		got := strings.Join(findingsOf(t, c.spec, c.table, c.opts), " ")
		isProved := strings.Contains(got, "forbidden") || strings.Contains(got, "timeout")
		if isProved != c.isProved {
			t.Errorf("%s: got %q", c.name, got)
		}
	}
}

// A tied row that repeats the state becomes a step only to explain a fault. Otherwise it is listed as it would be without the tie.
func TestARepeatInACorrectTieIsNoStep(t *testing.T) {
	const lamp = "name: lamp\ntransitions: [[dark, light, lit], [lit, dim, lit], [lit, douse, dark]]\ntimeouts: {lit: 9d}"
	const table = "case,status,time\na,dark,2015-03-01\na,lit,2015-03-02\na,lit,2015-03-03\na,dark,2015-03-03\n"
	s, err := jobOf(t, lamp, table, Options{}, func(*Result) error { return nil }).Run(t.Context())
	if err != nil || s.Repeats.Doubtful != 1 {
		t.Errorf("%+v, %v", s, err)
	}
}
