package digest

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var begin = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func deviation(at time.Time, instance, action string) *spexv1.Report {
	return &spexv1.Report{
		Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Time: timestamppb.New(at), Namespace: "default", Spec: "order", SpecVersion: 2, Instance: instance, Seq: uint64(at.UnixNano()),
		Transition: &typesv1.Transition{From: "new", Action: action, To: "shipped"}, Conformance: "forbidden", Explanation: "because",
	}
}

// lab is a digest with a receiver that accepts everything at once.
type lab struct {
	*Digest
	t   testing.TB
	now time.Time
}

func newLab(t testing.TB, rules Rules) *lab { return &lab{Digest: New(rules, nil), t: t, now: begin} }

func (l *lab) take(r *spexv1.Report) {
	l.t.Helper()
	if !l.Take(r, l.now) {
		l.t.Fatalf("the digest does not want %v", r)
	}
}

// deliver returns what the messages that are due say: the topic, how many events there were, and how many are new.
func (l *lab) deliver() (list []string) {
	l.Compose(l.now)
	for _, t := range l.Waiting() {
		m := t.GetMessage()
		list = append(list, fmt.Sprintf("%s %s %d+%d of %d", t.GetKind(), t.GetTransition().GetAction(), m.GetToldBefore(), m.GetSeen().GetCount()-m.GetToldBefore(), m.GetSeen().GetInstances()))
		l.Settle(m.GetNumber())
	}
	return list
}

func (l *lab) want(what string, want ...string) {
	l.t.Helper()
	if got := l.deliver(); fmt.Sprint(got) != fmt.Sprint(want) {
		l.t.Fatalf("%s: messages %q, want %q", what, got, want)
	}
}

func TestOneMessageForManyRepetitions(t *testing.T) {
	l := newLab(t, Rules{Every: time.Hour})
	l.take(deviation(l.now, "a", "ship"))
	l.want("the first one", "deviation ship 0+1 of 1")
	for i := range 1000 {
		l.now = l.now.Add(time.Second)
		l.take(deviation(l.now, fmt.Sprint("i", i%30), "ship"))
		l.want("a repetition")
	}
	l.take(deviation(l.now, "a", "cancel"))
	l.want("another step", "deviation cancel 0+1 of 1")
	if next := l.Next(); !next.Equal(begin.Add(time.Hour)) {
		t.Errorf("the next message is due at %v", next)
	}
	l.now = begin.Add(time.Hour)
	l.want("after an hour", "deviation ship 1+1000 of 31")
	l.now = l.now.Add(time.Hour)
	l.want("quiet")
	if n := len(l.State().GetTopics()); n != 0 {
		t.Errorf("%d topics are left after a quiet hour", n)
	}
	if !l.Next().IsZero() {
		t.Errorf("a digest without topics wakes at %v", l.Next())
	}
	l.take(deviation(l.now, "b", "ship"))
	l.want("seen again after it was quiet", "deviation ship 0+1 of 1")
}

func TestReportsOfOneStepCountOnce(t *testing.T) {
	l := newLab(t, Rules{Every: time.Hour})
	step := deviation(l.now, "a", "ship")
	run := proto.CloneOf(step)
	run.Kind, run.Explanation = typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, "of the run"
	l.take(step)
	l.take(deviation(l.now, "b", "ship")) // from another shard
	l.take(run)
	if why := l.State().GetTopics()[0].GetExplanation(); why != "of the run" {
		t.Errorf("the explanation is %q", why)
	}
	l.want("a step and its run", "deviation ship 0+2 of 2")
}

func TestTimeoutsAreGroupedByState(t *testing.T) {
	l := newLab(t, Rules{Every: time.Hour})
	for i, action := range []string{"pay", "retry", "pay"} {
		r := deviation(l.now, fmt.Sprint("i", i), action)
		r.Kind, r.State = typesv1.ReportKind_REPORT_KIND_TIMEOUT, "paid"
		l.take(r)
	}
	l.want("three instances", "timeout  0+3 of 3")
}

func TestRulesSelect(t *testing.T) {
	allowed := deviation(begin, "a", "ship")
	allowed.Conformance = "new"
	timeout := deviation(begin, "a", "ship")
	timeout.Kind = typesv1.ReportKind_REPORT_KIND_TIMEOUT
	life := deviation(begin, "a", "ship")
	life.Kind = typesv1.ReportKind_REPORT_KIND_INITIALISED
	forbidden := deviation(begin, "a", "ship")
	for name, c := range map[string]struct {
		rules Rules
		r     *spexv1.Report
		want  bool
	}{
		"all":             {Rules{}, allowed, true},
		"a life":          {Rules{}, life, false},
		"old":             {Rules{}, deviation(begin.Add(-KeepFor-1), "a", "ship"), false},
		"kind":            {Rules{Kinds: []string{Deviation}}, forbidden, true},
		"allowed":         {Rules{Kinds: []string{Deviation, Timeout}}, allowed, false},
		"new":             {Rules{Kinds: []string{NewStep}}, allowed, true},
		"timeout":         {Rules{Kinds: []string{Timeout}}, timeout, true},
		"namespace":       {Rules{Namespaces: []string{"a", "default"}}, forbidden, true},
		"other namespace": {Rules{Namespaces: []string{"a"}}, forbidden, false},
		"spec":            {Rules{Specs: []string{"order"}}, forbidden, true},
		"other spec":      {Rules{Specs: []string{"orders"}}, forbidden, false},
	} {
		if got := New(c.rules, nil).Take(c.r, begin); got != c.want {
			t.Errorf("%s: taken %t, want %t", name, got, c.want)
		}
	}
}

// A flood of different deviations makes a bounded number of messages, and the state stays small enough to be kept.
func TestManyTopicsShareOne(t *testing.T) {
	long := string(make([]byte, 250))
	for name, c := range map[string]struct {
		specs, actions int
		prefix         string
		most           int
	}{
		"of one specification":  {1, 1000, "", maxOfSpec + 1},
		"of all specifications": {300, 3, "", maxTopics + 1},
		"with long names":       {300, 3, long, maxTopics},
	} {
		l := newLab(t, Rules{Every: time.Hour})
		for i := range c.specs * c.actions {
			r := deviation(l.now, c.prefix+c.prefix+fmt.Sprint("i", i), c.prefix+fmt.Sprint("a", i%c.actions))
			r.Spec = fmt.Sprint(c.prefix, "s", i/c.actions)
			r.Explanation = long + long
			l.take(r)
		}
		if !l.Compose(l.now) {
			t.Errorf("%s: no messages", name)
		}
		total := uint64(0)
		for _, topic := range l.Waiting() {
			total += topic.GetMessage().GetSeen().GetCount()
		}
		if n := len(l.Waiting()); n > c.most || n < 2 || total != uint64(c.specs*c.actions) {
			t.Errorf("%s: %d messages about %d steps, want at most %d about %d", name, n, total, c.most, c.specs*c.actions)
		}
		if size := proto.Size(l.State()); size > 150<<10 {
			t.Errorf("%s: the state has %d bytes", name, size)
		}
	}
}

// Whenever the sender is lost, the next one continues from the last state that was kept: every event is told, no number
// stands for two messages, and a topic has no two messages within the interval.
func TestNothingIsLostWithTheSender(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const every = time.Hour
		now := begin
		var log []*spexv1.Report // what happened
		kept := &statev1.NotifyState{}
		taken, keptTaken := 0, 0 // how much of the log the digest has, and how much the kept state has
		d := New(Rules{Every: every}, proto.CloneOf(kept))
		said := map[uint64]string{}
		told := map[string]uint64{}
		keep := func() {
			kept, keptTaken = proto.CloneOf(d.State()), taken
		}
		deliver := func() {
			for _, topic := range d.Waiting() {
				m := topic.GetMessage()
				text := fmt.Sprint(topic.GetTransition(), m)
				if old, again := said[m.GetNumber()]; again && old != text {
					t.Fatalf("message %d said %s, and then %s", m.GetNumber(), old, text)
				} else if !again {
					told[topic.GetTransition().GetAction()] += m.GetSeen().GetCount() - m.GetToldBefore()
				}
				said[m.GetNumber()] = text
				d.Settle(m.GetNumber())
				if rapid.Bool().Draw(t, "stop in the middle") {
					return
				}
			}
		}
		work := func() {
			for ; taken < len(log); taken++ {
				d.Take(log[taken], now)
			}
			if d.Compose(now) {
				keep()
			}
		}
		happened := map[string]uint64{}
		t.Repeat(map[string]func(*rapid.T){
			"a step": func(t *rapid.T) {
				action := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "action")
				log = append(log, deviation(now, fmt.Sprint("i", len(log)), action))
				happened[action]++
			},
			"time":    func(t *rapid.T) { now = now.Add(time.Duration(rapid.IntRange(1, 90).Draw(t, "minutes")) * time.Minute) },
			"work":    func(*rapid.T) { work() },
			"keep":    func(*rapid.T) { keep() },
			"deliver": func(*rapid.T) { work(); deliver() },
			"lose the sender": func(*rapid.T) {
				d, taken = New(Rules{Every: every}, proto.CloneOf(kept)), keptTaken
			},
		})
		for range 3 {
			work()
			for len(d.Waiting()) > 0 {
				deliver()
			}
			now = now.Add(every)
		}
		if fmt.Sprint(told) != fmt.Sprint(happened) {
			t.Fatalf("told %v of %v", told, happened)
		}
	})
}

// A topic is not silent for a year because the clock was a year ahead when its last message was made.
func TestClockWasAhead(t *testing.T) {
	l := newLab(t, Rules{Every: time.Hour})
	l.now = begin.Add(365 * 24 * time.Hour)
	l.take(deviation(l.now, "i1", "ship"))
	l.want("the first step", "deviation ship 0+1 of 1")
	l.now = begin
	l.take(deviation(l.now, "i2", "ship"))
	l.want("too early")
	l.now = l.now.Add(time.Hour)
	l.want("after an hour", "deviation ship 1+1 of 2")
}

func TestUnclearIsADeviationAndForbiddenIsNews(t *testing.T) {
	l := newLab(t, Rules{Every: time.Hour})
	r := deviation(l.now, "a", "ship")
	r.Conformance, r.Explanation = "unclear", "perhaps"
	l.take(r)
	l.want("unclear", "deviation ship 0+1 of 1")
	l.take(deviation(l.now, "b", "ship"))
	r.Instance = "c"
	l.take(r)
	l.want("forbidden", "deviation ship 1+2 of 3")
	if topic := l.State().GetTopics()[0]; topic.GetSeen().GetConformance() != "forbidden" || topic.GetExplanation() != "because" {
		t.Errorf("got %v", topic)
	}
}

func TestFloodsLeaveRoomForAnotherSpecification(t *testing.T) {
	for _, padding := range []string{"", string(make([]byte, 250))} {
		l := newLab(t, Rules{Every: time.Hour})
		for i := range 600 {
			r := deviation(l.now, fmt.Sprint(padding, i), fmt.Sprint(padding, i))
			r.Spec, r.Explanation = fmt.Sprint("s", i/50), padding+padding
			l.take(r)
		}
		l.deliver()
		l.take(deviation(l.now, "a", "ship"))
		l.want("a later bug", "deviation ship 0+1 of 1")
	}
}

// A step has up to three reports, and the sender may change between any two of them.
func TestNextSenderDoesNotCountAStepAgain(t *testing.T) {
	rules := Rules{Every: time.Hour}
	l := newLab(t, rules)
	l.take(deviation(l.now, "a", "ship"))
	l.want("the step", "deviation ship 0+1 of 1")
	for _, kind := range []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION} {
		l.Digest = New(rules, proto.CloneOf(l.State()))
		r := deviation(l.now, "a", "ship")
		r.Kind, r.AlsoDeviation = kind, kind == typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION
		l.Take(r, l.now)
	}
	l.now = l.now.Add(time.Hour)
	l.want("its other reports")
}

func TestMissedDeadlinesDateTheirTopic(t *testing.T) {
	l := newLab(t, Rules{Every: time.Hour})
	yearsAgo := func(n int) time.Time { return begin.AddDate(-n, 0, 0) }
	for _, age := range []int{2, 1, 4, 3} {
		r := deviation(begin, fmt.Sprint(age), "pay")
		r.Kind = typesv1.ReportKind_REPORT_KIND_TIMEOUT
		r.Deadline = timestamppb.New(yearsAgo(age))
		l.take(r)
		r.Kind = typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
		r.Finding = &typesv1.Finding{Kind: r.Kind, Rule: "soon", Deadline: r.Deadline}
		r.EventTime = timestamppb.New(yearsAgo(9))
		l.take(r)
	}
	l.want("old deadlines are news", "timeout  0+4 of 4", "rule_overdue  0+4 of 4")
	for _, topic := range l.State().GetTopics() {
		seen := topic.GetSeen()
		if seen.FirstEventTime != yearsAgo(4).UnixNano() || seen.LastEventTime != yearsAgo(1).UnixNano() || seen.LastInstance != "1" {
			t.Errorf("%s: %v", topic.Kind, seen)
		}
	}
}
