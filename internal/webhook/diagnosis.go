package webhook

import (
	"context"
	"strings"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/webhook/digest"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type deviationName struct{ namespace, id string }

// diagnose returns the diagnosis for a message. If that cannot be had in time, it returns none, and the message goes without.
// The catalog does not keep the lines, since they quote the values of instances.
func (s *Sender) diagnose(ctx context.Context, c Cluster, m *Message) (lines string) {
	if m.Kind == digest.NotChecked {
		return s.newestCase(ctx, c, m)
	}
	aboutDeviation := m.Deviation != "" && m.Kind != digest.Withdrawn && m.Kind != digest.RuleUnchecked
	if !aboutDeviation {
		return ""
	}
	defer panics.Recover(func(p *panics.Panic) {
		s.log.Error("a diagnosis caused a panic; the notification goes without it", "error", p)
	})
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := c.Diagnose(ctx, &spexv1.DiagnoseRequest{Namespace: m.Namespace, Id: m.Deviation})
	if err != nil {
		s.log.Debug("could not diagnose a deviation; the notification goes without that", "deviation", m.Deviation, "error", err)
	}
	return strings.Join(resp.GetLines(), "\n")
}

// newestCase returns the sentence about the newest case of the possible deviation or the unchecked rule that a message is about, or "".
func (s *Sender) newestCase(ctx context.Context, c Cluster, m *Message) string {
	if m.Deviation == "" || m.Source != "" {
		return ""
	}
	defer panics.Recover(func(p *panics.Panic) {
		s.log.Error("reading an example caused a panic; the notification goes without it", "error", p)
	})
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	list, err := c.ListDeviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: m.Namespace, Spec: m.Spec, Ids: []string{triage.NoID}, OnlyList: true, Limit: 1,
	})
	if err != nil {
		s.log.Debug("could not read an example; the notification goes without it", "id", m.Deviation, "error", err)
	}
	for _, b := range triage.AllBlindSpots(list) {
		if b.GetId() == m.Deviation {
			return triage.Evidence(b)
		}
	}
	return ""
}

// releaseStates has the states of deviations that are fixed in a release. They hold for the reports that had arrived when it was made.
type releaseStates map[deviationName]string

// of returns the state of the deviation of a report, by the findings that have settled. If that cannot be told, it returns triage.Open:
// the report is then told, but not as back.
func (known releaseStates) of(ctx context.Context, c Cluster, r *spexv1.Report) string {
	name := deviationName{r.GetNamespace(), r.GetDeviationId()}
	if state, asked := known[name]; asked {
		return state
	}
	known[name] = triage.Open
	list := listSettled(ctx, c, name, r.GetSpec())
	for _, d := range list.GetList() {
		if d.GetState() == triage.Back || len(list.GetFailures()) == 0 {
			known[name] = d.GetState()
		}
	}
	return known[name]
}

// listedFindings returns how many settled findings the deviation of a message has, if it is open or back. The digest knows only
// those of a topic that still goes on.
func (s *Sender) listedFindings(ctx context.Context, c Cluster, m *Message) (n uint64) {
	if m.Deviation == "" {
		return 0
	}
	defer panics.Recover(func(p *panics.Panic) {
		s.log.Error("counting the remaining findings caused a panic; the notification goes without them", "error", p)
	})
	for _, d := range listSettled(ctx, c, deviationName{m.Namespace, m.Deviation}, m.Spec).GetList() {
		if d.GetState() == triage.Open || d.GetState() == triage.Back {
			n += d.GetCount()
		}
	}
	return n
}

// listSettled returns a list with the settled findings of one deviation, or of all if the id is empty. It is nil if it cannot be had in time.
func listSettled(ctx context.Context, c Cluster, name deviationName, spec string) *spexv1.ListDeviationsResponse {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var ids []string
	if name.id != "" {
		ids = []string{name.id}
	}
	list, _ := c.ListDeviations(ctx, &spexv1.ListDeviationsRequest{ // after an error there is no list
		Namespace: name.namespace, Spec: spec, Ids: ids, OnlyList: true, Limit: maxListed,
		Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Settling: settle.AwaitNone(),
	})
	return list
}
