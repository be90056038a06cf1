package view

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// LostCommitJSON is what a database has lost of an instance in one failover or restore.
type LostCommitJSON struct {
	Source   string           `json:"source"`   // the outbox
	Time     JSONTime         `json:"time"`     // when its relay noticed the loss
	Inferred bool             `json:"inferred"` // Spex has never had these steps; a step of another service suggests that one of them was lost
	Steps    []undoneStepJSON `json:"steps"`    // the lost steps, the oldest first
}

// undoneStepJSON is a step whose commit was lost.
type undoneStepJSON struct {
	Seq       uint64 `json:"seq"`                  // its number in the history; 0 if that is unknown
	Action    string `json:"action"`               // `__initialisation__` for a beginning; empty for any number of unknown steps
	EventTime string `json:"event_time,omitempty"` // when it happened, if that is known
}

// LostCommitToJSON converts a lost commit.
func LostCommitToJSON(c *typesv1.LostCommit) LostCommitJSON {
	return LostCommitJSON{c.GetSource(), TimeJSON(c.GetTime()), c.GetInferred(), cli.MapSlice(c.GetSteps(), func(st *typesv1.UndoneStep) undoneStepJSON {
		step := undoneStepJSON{Seq: st.GetSeq(), Action: st.GetAction()}
		if st.GetEventTime().AsTime().Unix() > 0 {
			step.EventTime = st.GetEventTime().AsTime().Format(time.RFC3339Nano)
		}
		return step
	})}
}

// ShowSteps names the steps for people.
func (c LostCommitJSON) ShowSteps() string {
	names := cli.MapSlice(c.Steps, func(st undoneStepJSON) string {
		name := "unknown steps"
		if st.Action != "" {
			name = steptext.Cell(st.Action)
		}
		if st.Seq != 0 {
			name += fmt.Sprintf(" (#%d)", st.Seq)
		}
		return name
	})
	if c.Inferred {
		return "inferred: " + strings.Join(names, " or ")
	}
	return strings.Join(names, ", ")
}

// LostInstanceJSON is a lost commit with its instance.
type LostInstanceJSON struct {
	Namespace string `json:"namespace"` // the namespace of the instance
	Spec      string `json:"spec"`      // its specification
	ID        string `json:"id"`        // its identifier
	State     string `json:"state"`     // its state in Spex, which counts the lost steps
	LostCommitJSON
}

// LostListJSON is the document of `spex outbox lost`.
type LostListJSON struct {
	Instances []LostInstanceJSON `json:"instances"` // an entry for each instance and loss, the oldest loss first
	Gone      uint64             `json:"gone"`      // further entries that Spex has counted, and no longer has; they may be from before `--since`
}

// LostLines returns the lines about lost commits, in all states.
func LostLines(resp *spexv1.ListDeviationsResponse) []*spexv1.BlindSpot {
	return slices.DeleteFunc(triage.AllBlindSpots(resp), func(b *spexv1.BlindSpot) bool { return b.GetKind() != triage.LostCommit })
}

// ReadLost lists the lost commits of a specification, or of the namespace if spec is empty. It fails if a shard does not respond.
func ReadLost(ctx context.Context, c *client.Client, spec string) ([]LostInstanceJSON, error) {
	list := []LostInstanceJSON{}
	for in, err := range c.List(ctx, client.ListFilter{Spec: spec, Where: "lost_commit"}) {
		if err != nil {
			return nil, fmt.Errorf("list the instances with lost commits: %w", err)
		}
		for _, lost := range in.GetLostCommits() {
			list = append(list, LostInstanceJSON{in.GetNamespace(), in.GetSpec(), in.GetId(), in.GetState(), LostCommitToJSON(lost)})
		}
	}
	slices.SortStableFunc(list, func(a, b LostInstanceJSON) int {
		return cmp.Or(a.Time.Time().Compare(b.Time.Time()), cmp.Compare(a.ID, b.ID))
	})
	return list, nil
}

// LossKey is what a line counts once: an instance in one loss. It may have both stored and inferred steps.
type LossKey struct {
	namespace, id, source string
	time                  int64
}

// Key returns the LossKey of an entry.
func (l LostInstanceJSON) Key() LossKey {
	return LossKey{l.Namespace, l.ID, l.Source, l.Time.Time().UnixNano()}
}

// CountLost counts a list as its lines do.
func CountLost(list []LostInstanceJSON) uint64 {
	keys := map[LossKey]bool{}
	for _, l := range list {
		keys[l.Key()] = true
	}
	return uint64(len(keys))
}

// Summary counts the list in a sentence, and says what it lacks.
func (l LostListJSON) Summary() string {
	certain := CountLost(slices.DeleteFunc(slices.Clone(l.Instances), func(one LostInstanceJSON) bool { return one.Inferred }))
	all := CountLost(l.Instances)
	text := cli.Plural(all, "instance") + " with a lost commit."
	if all > certain {
		text += fmt.Sprintf(" For %d, that is only inferred from a step of another service.", all-certain)
	}
	if l.Gone > 0 {
		text += fmt.Sprintf(" Spex has counted %d more, since pruned, deleted, erased, or merged with a later loss.", l.Gone)
	}
	return text
}

// Draw writes the list for people.
func (l LostListJSON) Draw(w io.Writer, p cli.Painter) {
	if len(l.Instances) > 0 {
		t := cli.NewTable("INSTANCE", "SPEC", "STATE", "SOURCE", "NOTICED", "LOST STEPS")
		for _, one := range l.Instances {
			t.Row(one.ID, one.Spec, one.State, one.Source, cli.ShowSecond(one.Time.Time()), one.ShowSteps())
		}
		t.Write(w, p)
		cli.Println(w, "")
	}
	cli.Println(w, l.Summary())
}

// WriteCSV writes a row for each lost step.
func (l LostListJSON) WriteCSV(w io.Writer) error {
	rows := [][]string{{"instance", "spec", "state", "source", "noticed", "inferred", "seq", "action", "event_time"}}
	for _, one := range l.Instances {
		noticed := one.Time.Time().UTC().Format(time.RFC3339Nano)
		for _, st := range one.Steps {
			row := []string{one.ID, one.Spec, one.State, one.Source, noticed, strconv.FormatBool(one.Inferred), strconv.FormatUint(st.Seq, 10), st.Action, st.EventTime}
			rows = append(rows, cli.MapSlice(row, safetext.Cell))
		}
	}
	return csv.NewWriter(w).WriteAll(rows)
}
