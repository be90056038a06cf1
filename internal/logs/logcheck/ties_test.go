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
