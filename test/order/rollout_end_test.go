package order

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestTheEndOfARollout(t *testing.T) {
	const (
		direct   = "transitions: [[new, ask, asked], [asked, lend, lent], [lent, repay, done], {action: note, in: any}]\n"
		vetted   = "transitions: [[new, ask, asked], [asked, vet, vetted], [vetted, lend, lent], [lent, repay, done], {action: note, in: any}]\n"
		queued   = "transitions: [[new, ask, queued], [queued, take, asked], [asked, lend, lent], [lent, repay, done]]\n"
		denies   = "transitions: [[new, ask, asked], [asked, deny, denied]]\ntransition_timeout: 1h\n"
		declines = "transitions: [[new, ask, asked], [asked, decline, declined]]\ntransition_timeout: 1h\n"
		below9   = direct + "rules: [{name: small, action: note, require: data.n < 9}]"
		below5   = direct + "rules: [{name: small, action: note, require: data.n < 5}]"
		renamed  = direct + "rules: [{name: little, action: note, require: data.n < 5}]"
		counts   = direct + "rules: [{name: next, action: note, require: data.n == last.n + 1}]"
		every    = direct + "rules: [{name: zero, action: repay, for_every: [k], require: last.n == 0}]"
		needsVet = vetted + "rules: [{name: vetted, action: repay, require: count.vet == 1}]"
		tagged   = direct + "rules: [{name: tagged, action: lend, require: has(meta.k)}]"
		soon     = direct + "rules: [{name: soon, action: lend, expect: [note], within: 1h}]"
	)
	for _, c := range []struct{ name, old, next, story, want string }{
		{"the old way, late", direct, vetted, "init; ask; OPEN; queue lend; FINISH; FLUSH; repay", ""},
		{"the old way after the end", direct, vetted, "init; ask; OPEN; FINISH; queue lend; FLUSH", "lend"},
		{"neither way", direct, vetted, "init; ask; OPEN; queue repay; FINISH; FLUSH", "repay"},
		{"from before the rollout", direct, vetted, "init; ask; queue lend; OPEN; FINISH; FLUSH", ""},
		{"behind a step after the end", direct, vetted, "init; ask; OPEN; queue lend; FINISH; repay; FLUSH", ""},
		{"behind steps on both sides", direct, vetted, "init; OPEN; queue ask; lend; note; FINISH; repay; FLUSH", ""},
		{"behind the old way", direct, vetted, "init; OPEN; queue note; ask; lend; FINISH; FLUSH", ""},
		{"behind the old way after the end", direct, vetted, "init; OPEN; queue ask; FINISH; lend; FLUSH", "lend"},
		{"a retired bridge", direct, vetted, "init; ask; OPEN; queue lend; FINISH; RETIRE; repay; FLUSH", ""},
		{"a restore", direct, vetted, "init; ask; OPEN; queue lend; FINISH; RESTORE; FLUSH", ""},
		{"the next rollout", direct, vetted, "init; ask; OPEN; queue lend; FINISH; ANOTHER; FLUSH", ""},
		{"a late beginning", direct, vetted, "OPEN; queue init; queue ask; queue lend; FINISH; FLUSH", ""},
		{"a late beginning, and the old way after the end", direct, vetted, "OPEN; queue init; queue ask; FINISH; FLUSH; lend", "lend"},
		{"a log from before the rollout", direct, vetted, "queue init; queue ask; queue lend; OPEN; FINISH; FLUSH", "lend"},
		{"a late adoption", direct, vetted, "OPEN; queue adopt vet; ABORT; FLUSH; lend", ""},
		{"an abort", direct, vetted, "init; ask; OPEN; queue vet; ABORT; FLUSH; note; lend; repay", ""},
		{"a second abort", direct, vetted, "init; ask; OPEN; ABORT; OPEN; queue vet; ABORT; FLUSH", ""},
		{"the new way after an abort", direct, vetted, "init; ask; OPEN; ABORT; vet", "vet"},
		{"a fault in a state of the other way", direct, vetted, "init; ask; OPEN; queue vet; ABORT; FLUSH; repay", "repay"},
		{"two targets", direct, queued, "init; OPEN; queue ask; FINISH; FLUSH; lend", ""},
		{"an end of the old way", denies, declines, "init; ask; OPEN; queue deny; FINISH; FLUSH", ""},
		{"an unchanged timeout", denies, declines, "init; OPEN; queue ask; FINISH; FLUSH", "timeout"},
		{"a new timeout", direct, direct + "timeouts: {asked: 1h}", "init; OPEN; queue ask; FINISH; FLUSH", ""},
		{"a new timeout after the end", direct, direct + "timeouts: {asked: 1h}", "init; OPEN; FINISH; ask", "timeout"},

		{"a new rule", direct, below5, "init; OPEN; queue note n=7; queue note; FINISH; FLUSH", ""},
		{"a stricter rule", below9, below5, "init; OPEN; queue note n=7; FINISH; note n=1; FLUSH", ""},
		{"a stricter rule after the end", below9, below5, "init; OPEN; queue note n=7; FINISH; note n=7; FLUSH", "small"},
		{"both forms of a rule", below9, below5, "init; OPEN; queue note n=9; FINISH; FLUSH", "small"},
		{"a rule after an abort", below5, below9, "init; OPEN; queue note n=7; ABORT; FLUSH", ""},
		{"a renamed rule", below5, renamed, "init; OPEN; queue note n=7; FINISH; FLUSH", "little"},
		{"behind a step that a new rule forbids", direct, below5, "init; OPEN; queue ask; note n=7; lend; FINISH; FLUSH; repay", ""},
		{"new metadata", direct, tagged, "OPEN; queue init; FINISH; FLUSH; ask; lend", "tagged?"},
		{"new metadata after the end", direct, tagged, "OPEN; FINISH; init; ask; lend", "tagged"},
		{"a new total", direct, needsVet, "OPEN; queue init; queue ask; queue lend; FINISH; FLUSH; repay", "vetted?"},
		{"a new deadline", direct, soon, "OPEN; queue init; queue ask; queue lend; FINISH; FLUSH", ""},
		{"a new deadline after the end", direct, soon, "OPEN; queue init; queue ask; FINISH; FLUSH; lend", "soon"},

		{"a previous value that fits", direct, counts, "init; OPEN; ask n=1; FINISH; note n=2", ""},
		{"an outdated previous value", direct, counts, "init; OPEN; ask n=1; lend; FINISH; note n=3; note n=4", "next?"},
		{"a previous value that a late step outdates", direct, counts, "OPEN; queue init; queue ask n=1; queue lend; FINISH; FLUSH; note n=3", "next?"},
		{"a previous value from after the end", direct, counts, "init; OPEN; ask n=1; FINISH; note n=2; note n=4", "next"},
		{"a previous value, behind a step after the end", direct, counts, "init; OPEN; ask n=1; queue lend; FINISH; note n=3; repay; FLUSH", "next?"},
		{"a previous value, behind a step before the end", direct, counts, "init; OPEN; queue ask; lend n=1; FINISH; FLUSH; repay", "too_late lend?"},
		{"an outdated key", direct, every, "init; OPEN; ask k=a n=1; lend; FINISH; repay", "zero?"},

		{"a missing step of the old way", direct, vetted, "init; ask; OPEN; queue drop lend; FINISH; FLUSH; repay", "repay?"},
		{"a missing step after the end", direct, vetted, "init; ask; OPEN; FINISH; drop lend; repay", "repay"},
		{"a missing step of an aborted way", denies, declines, "init; ask; OPEN; queue drop decline; ABORT; FLUSH", "ask?"},
		{"a mark that leaves the state known", direct, vetted, "init; ask; drop note; OPEN; KNOWN; FINISH; lend", "lend"},
		{"a mark that leaves it unknown", direct, vetted, "init; ask; OPEN; drop lend; UNKNOWN; note; UNKNOWN; FINISH; repay", "repay?"},
		{"the mark of a restore", direct, vetted, "init; LOSS; OPEN; UNKNOWN; ask; KNOWN; FINISH; lend", "lend"},
		{"a mark goes on explaining", needsVet, needsVet + "\ncause_timeout: 1h", "init; ask; drop vet; lend; OPEN; KNOWN; FINISH; repay", "lend? vetted?"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &deployment{machines: newMachines(t, newDice(1)), old: c.old, next: c.next}
			d.release(d.compile(c.old))
			for line := range strings.SplitSeq(c.story, "; ") {
				d.waitUntil(d.now().Add(time.Minute))
				d.play(strings.Fields(line))
				d.failOver()
			}
			d.waitUntil(d.now().Add(24 * time.Hour))
			d.checkVersions(loan)
			if got := d.findings(); got != c.want {
				t.Errorf("%s: found %q, want %q", c.story, got, c.want)
			}
		})
	}
}

// loan is the name of the specification of a deployment, and of its one instance.
const loan = "loan"

// A deployment plays a story around a rollout. It migrates the instance whenever it can, as a person may.
type deployment struct {
	*machines
	old, next string
	queue     []func()
}

func (d *deployment) compile(text string) *typesv1.Specification {
	s, err := compile.Parse(loan, []byte("name: loan\nmodel: specification\ndata: {k: text, n: number}\n"+text))
	d.must(err)
	def, err := compile.Specification(s.Proto())
	d.must(err)
	return def
}

func (d *deployment) release(def *typesv1.Specification) {
	d.apply(def)
	d.migrate(loan)
}

func (d *deployment) open(old, next string) {
	both, err := rollout.Bridge(d.compile(old), d.compile(next), d.newest[loan].Version)
	d.must(err)
	d.release(both)
}

func (d *deployment) play(words []string) {
	now := d.now().UnixNano()
	switch words[0] {
	case "OPEN":
		d.open(d.old, d.next)
	case "ANOTHER":
		d.open(d.next, d.next+"cause_timeout: 1h")
	case "FINISH":
		d.release(d.compile(d.next))
	case "ABORT":
		d.release(d.compile(d.old))
	case "RESTORE", "LOSS":
		d.restoreFrom(words[0] == "RESTORE")
	case "RETIRE":
		drop := &statev1.DropSpecification{Spec: &statev1.SpecKey{Namespace: namespace, Name: loan, Version: 2}}
		res := d.value(d.propose(d.groupOf(loan), &statev1.Command{Kind: &statev1.Command_DropSpecification{DropSpecification: drop}})[0])
		if !res.(*fsm.DropResult).Dropped {
			d.Fatal("the shard still needs the bridge")
		}
	case "KNOWN", "UNKNOWN":
		if d.view().StateUnknown != (words[0] == "UNKNOWN") {
			d.Errorf("the state is not %s", words[0])
		}
	case "FLUSH":
		for _, send := range d.queue {
			send()
		}
	case "queue":
		d.queue = append(d.queue, func() { d.tell(words[1:], now) })
	default:
		d.tell(words, now)
	}
}

// tell sends a step that has happened at a time.
func (d *deployment) tell(words []string, at int64) {
	key, version := &statev1.Key{Namespace: namespace, Id: loan}, d.newest[loan].Version
	step := &statev1.Step{Key: key, Action: words[0], EventTime: at, RequestId: strconv.FormatInt(at, 10)}
	cmd := &statev1.Command{Kind: &statev1.Command_Step{Step: step}}
	switch words[0] {
	case "init":
		cmd.Kind = &statev1.Command_InitInstance{InitInstance: &statev1.InitInstance{Key: key, Spec: loan, SpecVersion: version, EventTime: at}}
	case "adopt":
		step.Action = words[1]
		step.Observation = &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: loan, SpecVersion: version}
	case "drop":
		step.Action = words[1]
		cmd.Kind = &statev1.Command_RefuseStep{RefuseStep: &statev1.RefuseStep{Step: step, Missing: missingstep.Dropped}}
	default:
		data := map[string]string{}
		for _, word := range words[1:] {
			field, value, _ := strings.Cut(word, "=")
			data[field] = value
		}
		step.Data = string(rules.DataOf(data))
	}
	d.value(d.propose(d.groupOf(loan), cmd)[0])
}

func (d *deployment) view() *fsm.InstanceView {
	v, ok := d.groupOf(loan).leader.Instance(machine.Key{Namespace: namespace, ID: loan})
	if !ok || v.Spec != d.newest[loan] {
		d.Fatal("the newest version does not have the instance")
	}
	return v
}

// findings lists the forbidden actions, the violated rules and the timeouts. What is unchecked has a question mark.
func (d *deployment) findings() string {
	var list []string
	v := d.view()
	if v.LacksStep && !slices.ContainsFunc(v.MissingSteps(), func(m fsm.MissingStep) bool { return m.Reason != missingstep.TooLate }) {
		list = append(list, missingstep.TooLate)
	}
	for seq := uint64(1); seq <= v.Seq; seq++ {
		st, _ := v.Step(seq)
		if st.Verdict != typesv1.Verdict_VERDICT_OK {
			list = append(list, st.Action)
		}
		if st.TimedOut {
			list = append(list, "timeout")
		}
		for _, f := range st.Findings.List() {
			switch {
			case f.Withdrawn, f.Kind == rules.Timeout:
			case f.Kind != rules.Unchecked:
				list = append(list, f.Rule)
			case f.Rule != "":
				list = append(list, f.Rule+"?")
			default:
				list = append(list, f.Action+"?")
			}
		}
	}
	return strings.Join(list, " ")
}
