package rules_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var update = flag.Bool("update", false, "write the results of new lines into testdata")

var midnight = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// player plays lines against the rules of a specification with the actions a, b and c:
//
//	new [replayed | mocked] [FIELD=VALUE ...]               begins an instance with metadata
//	TIME ACTION[>STATE] [@EVENT-TIME] [FIELD=VALUE ...]     is a step
//	TIME                                                    lets the time pass
type player struct {
	*testing.T
	set   *rules.Set
	state *statev1.RuleState
	last  rules.Step
}

func newPlayer(t *testing.T, document string) *player {
	s, err := compile.Parse(t.Name(), []byte("name: s\nmodel: learned\ntransitions: [[s, a, s], [s, b, s], [s, c, s]]\n"+document))
	if err != nil {
		t.Fatal(err)
	}
	m, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	p := &player{T: t, set: rules.New(m)}
	p.begin(nil)
	return p
}

func (p *player) time(text string) int64 {
	d, err := time.ParseDuration(text)
	if err != nil {
		p.Fatal(err)
	}
	return midnight.Add(d).UnixNano()
}

func (p *player) begin(words []string) {
	p.state, p.last = nil, rules.Step{Seq: 1, To: "s"}
	for _, word := range words {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "replayed":
			p.state = &statev1.RuleState{EventClock: true}
		case "mocked":
			p.state = p.set.Unknown()
		default:
			p.last.Meta = rules.Data(rules.AppendField([]byte(p.last.Meta), name, value))
		}
	}
}

func (p *player) step(words []string) *rules.Step {
	st := rules.Step{Seq: p.last.Seq + 1, From: p.last.To, Meta: p.last.Meta, Now: p.time(words[0]), Arrived: p.time(words[0])}
	if st.Action, st.To, _ = strings.Cut(words[1], ">"); st.To == "" {
		st.To = st.From
	}
	data := map[string]string{}
	for _, word := range words[2:] {
		if name, value, ok := strings.Cut(word, "="); ok {
			data[name] = value
		} else {
			st.EventTime = p.time(word[1:])
		}
	}
	st.Data, p.last = rules.DataOf(data), st
	return &st
}

// play returns what a line did, and a hash of all that a state machine stores of it.
func (p *player) play(line string) (outcome string, hash uint32) {
	var res rules.Result
	words := strings.Fields(line)
	if len(words) == 1 {
		res = p.set.Expire(p.state, p.time(words[0]))
	} else {
		res = p.set.Check(p.state, p.step(words))
	}
	p.state = res.State
	var parts []string
	if res.Passed != 0 {
		parts = append(parts, "passed "+strings.Join(p.set.Names(res.Passed), " "))
	}
	for _, f := range res.Findings {
		parts = append(parts, describe(f))
	}
	state, _ := res.State.MarshalVT()
	found, _ := (&statev1.StepRecord{Findings: res.Findings}).MarshalVT()
	return strings.Join(parts, "; "), uint32(xxhash.Sum64(append(state, found...)))
}

func describe(f *typesv1.Finding) string {
	name := strings.Join(append([]string{f.Rule}, f.Key...), "/")
	switch {
	case f.Withdrawn:
		return fmt.Sprintf("withdrawn %s of step %d", name, f.Seq)
	case f.Deadline != nil:
		return fmt.Sprintf("overdue %s of step %d at %s", name, f.Seq, f.Deadline.AsTime().Sub(midnight))
	case f.Kind == rules.Broken:
		return fmt.Sprint("broken ", name, " ", f.Values)
	}
	return strings.TrimSpace(fmt.Sprint("unchecked ", name, " ", strings.TrimPrefix(f.Reason.String(), "UNCHECKED_REASON_"), " ", f.Field))
}

// Replicas of different releases must store the same bytes. So -update never changes a result: another one needs a new feature
// level, below which the old one stays.
func TestEvaluatorIsFrozen(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("no scenarios")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		document, script, _ := strings.Cut(string(text), "---\n")
		p, lines := newPlayer(t, document), strings.Split(script, "\n")
		for i, line := range lines {
			if rest, begins := strings.CutPrefix(line, "new"); begins {
				p.begin(strings.Fields(rest))
			} else if line != "" && line[0] != '#' {
				input, _, frozen := strings.Cut(line, " | ")
				outcome, hash := p.play(input)
				if lines[i] = strings.TrimSpace(fmt.Sprintf("%-32s | %08x %s", input, hash, outcome)); lines[i] != line && (frozen || !*update) {
					t.Errorf("%s:\ngot  %s\nwant %s", file, lines[i], line)
				}
			}
		}
		if *update && !t.Failed() {
			if err := os.WriteFile(file, []byte(document+"---\n"+strings.Join(lines, "\n")), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}
