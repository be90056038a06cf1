package ingest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// toldLosses is a cluster that notes the losses which it hears of, unless it has an error to return.
type toldLosses struct {
	Relaying
	err  error
	list []string
}

func (c *toldLosses) MarkMissing(_ context.Context, losses []*spexv1.MissingStep) error {
	if c.err != nil {
		return c.err
	}
	for _, l := range losses {
		c.list = append(c.list, fmt.Sprintf("%s %d from %d until %d", l.Reason, l.Count, l.EventTime.GetSeconds(), l.Until.GetSeconds()))
	}
	return nil
}

// readStrays plays words such as "a5", a record of the file a at second 5, "a?", a bad one, and "gap".
func readStrays(t *testing.T, script string) (*strayLosses, *toldLosses) {
	p := rigOf(t, "name: m\nsource: {jsonl: {file: '*.log'}}\nsteps: [{spec: job, id: e.id, state: e.s, time: e.at}]").Pipeline
	cluster := &toldLosses{}
	p.Relaying = cluster
	s := newStrayLosses(p)
	for word := range strings.FieldsSeq(script) {
		r := &source.Record{Place: source.Place{Prefix: word[:1]}}
		switch {
		case word == "gap":
			s.gap()
		case word[1] == '?':
			s.skip(r, nil)
		default:
			s.saw(r, []*spexv1.TransitionRequest{{EventTime: timestamppb.New(time.Unix(int64(word[1]-'0'), 0))}})
		}
	}
	return s, cluster
}

func TestTheRecordsAroundALossDateIt(t *testing.T) {
	for script, want := range map[string]string{
		"a1 a2":          "",
		"a1 a? a? a5":    "skipped 2 from 1 until 5",
		"a1 a? b3 b4 a5": "skipped 1 from 1 until 5",
		"a? a5":          "skipped 1 from 0 until 5",
		"a5 a? a3":       "skipped 1 from 2 until 5",
		"a1 gap a5 a6":   "gap 0 from 1 until 5",
		"gap a5":         "gap 0 from 0 until 5",
	} {
		s, cluster := readStrays(t, script)
		cluster.err = errors.New("no answer")
		if err := s.tell(t.Context()); (err == nil) != (want == "") {
			t.Errorf("%s: the first attempt ends with %v", script, err)
		}
		cluster.err = nil
		if err := s.tellAll(t.Context()); err != nil || strings.Join(cluster.list, ", ") != want {
			t.Errorf("%s: told %q, want %q (%v)", script, cluster.list, want, err)
		}
	}
}

func TestLossesThatWaitToBeToldAreBounded(t *testing.T) {
	s, cluster := readStrays(t, "a1"+strings.Repeat(" a? a1", 3*maxUntold)+" a? a9")
	if err := s.tellAll(t.Context()); err != nil || len(cluster.list) != maxUntold {
		t.Fatalf("told %d losses (%v)", len(cluster.list), err)
	}
	if got, want := cluster.list[maxUntold-1], fmt.Sprintf("skipped %d from 1 until 9", 2*maxUntold+2); got != want {
		t.Errorf("the last is %q, want %q", got, want)
	}
}

// recordList is a sink that only keeps its records.
type recordList struct {
	source.Sink
	list []source.Record
}

func (l *recordList) Put(_ context.Context, r source.Record) error {
	l.list = append(l.list, r)
	return nil
}

func (*recordList) Mark(func())                 {}
func (*recordList) Flush(context.Context) error { return nil }
func (*recordList) Report(source.Status)        {}

func TestARecordThatIsAppendedToACutLineIsLostToo(t *testing.T) {
	const whole = `{"id":"a","n":12,"by":{"name":"b"},"items":[{"n":1},{"n":2}],"s":"paid"}`
	t.Chdir(t.TempDir())
	for end := len(`{"id":`); end < len(whole); end++ {
		for line, steps := range map[string]int{whole[:end]: 1, whole[:end] + whole: 2} {
			if err := os.WriteFile("a.log", []byte(whole+"\n"+line+"\n"+whole+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			s, cluster := readStrays(t, "a1")
			var read recordList
			if err := s.p.source.Read(t.Context(), &read); err != nil || len(read.list) != 3 {
				t.Fatalf("%s: read %d records (%v)", line, len(read.list), err)
			}
			s.skip(&read.list[1], nil)
			err := s.tellAll(t.Context())
			if err != nil || len(cluster.list) != 1 || !strings.HasPrefix(cluster.list[0], fmt.Sprintf("skipped %d ", steps)) {
				t.Errorf("%s: told %q, want %d steps (%v)", line, cluster.list, steps, err)
			}
		}
	}
}
