package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// specName names a specification of the cluster.
type specName struct{ namespace, name string }

func (n specName) String() string { return n.namespace + "/" + n.name }

// standing is the list of deviations of each specification that is not the drill's. It is nil if the server has no such list.
type standing struct {
	specs []specName
	lists map[specName]*spexv1.ListDeviationsResponse
}

// readStanding reads the namespace only, or all of them if that is "".
func readStanding(ctx context.Context, options client.Options, only string) (*standing, error) {
	s := &standing{lists: map[specName]*spexv1.ListDeviationsResponse{}}
	var namespaces *spexv1.ListNamespacesResponse
	err := inNamespace(ctx, options, options.Namespace, func(c *client.Client) (err error) {
		namespaces, err = c.Namespaces(ctx)
		return err
	})
	for _, n := range namespaces.GetNamespaces() {
		if only != "" && n.GetName() != only {
			continue
		}
		err = errors.Join(err, inNamespace(ctx, options, n.GetName(), func(c *client.Client) error { return s.read(ctx, c, n) }))
	}
	return s, err
}

func inNamespace(ctx context.Context, options client.Options, namespace string, use func(*client.Client) error) error {
	options.Namespace = namespace
	c, err := client.Dial(ctx, options)
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

func (s *standing) read(ctx context.Context, c *client.Client, n *spexv1.NamespaceInfo) error {
	for _, name := range n.GetSpecs() {
		if name == drill.DefaultSpec {
			continue
		}
		resp, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Spec: name, OnlyList: true, Limit: 10_000})
		if err == nil && len(resp.GetFailures()) > 0 {
			err = &client.PartialError{Failures: resp.GetFailures()}
		} else if b := triage.Incomplete(resp); b.GetKind() == triage.OldCatalog { // old states might excuse a deviation
			err = errors.New(b.GetText())
		}
		if err != nil {
			return fmt.Errorf("read the deviations of %s: %w", name, err)
		}
		key := specName{n.GetName(), name}
		s.specs, s.lists[key] = append(s.specs, key), resp
	}
	return nil
}

func (s *standing) counts(key specName) (steps, transitions uint64) {
	checked := s.lists[key].GetChecked()
	for _, c := range checked {
		steps += c.GetSteps()
	}
	return steps, triage.Transitions(checked...)
}

// since says for each specification what was checked since an earlier standing, and how it stands. It also returns the sum of the steps
// without the beginnings: a service whose transitions are all refused still begins instances.
// The sum is approximate if instances are adopted.
func (s *standing) since(before *standing) (lines []string, sum uint64) {
	for _, key := range s.specs {
		oldSteps, oldTransitions := before.counts(key)
		steps, transitions := s.counts(key)
		sum += transitions - min(transitions, oldTransitions)
		if steps > oldSteps {
			lines = append(lines, fmt.Sprintf("%s/%s: %s during the drill. In all: %s", key.namespace, key.name, wording.Count(steps-oldSteps, "step"), s.lists[key].GetSummary().GetHeadline()))
		}
	}
	return lines, sum
}

// hasTraffic reports whether a specification has got a step since an earlier standing, even one that was not checked.
func (s *standing) hasTraffic(before *standing) bool {
	received := func(s *standing, key specName) uint64 {
		n, _ := s.counts(key)
		for _, account := range s.lists[key].GetAccounts() {
			n += account.GetReceived()
		}
		return n
	}
	return slices.ContainsFunc(s.specs, func(key specName) bool { return received(s, key) > received(before, key) })
}

// gate returns why the lists fail a gate, and the first reason as an error. Only the steps since an earlier standing count as checked.
func (s *standing) gate(g triage.Gates, scope triage.Scope, before *standing) (triage.Reasons, error) {
	var lists []*spexv1.ListDeviationsResponse
	for _, key := range s.specs {
		lists = append(lists, s.lists[key])
		scope.Before = append(scope.Before, before.lists[key])
	}
	reasons := triage.Decide(g, scope, lists...)
	if len(reasons) == 0 {
		return nil, nil
	}
	if why := reasons.Idle(); why != "" {
		return reasons, cli.AnswerNo("%s", why)
	}
	return reasons, cli.AnswerNo("%s: %s", s.specs[reasons[0].List].String(), reasons.Text())
}

// uncheckedLines describes each entry under NOT CHECKED that is among the reasons, also if it began before the drill.
func (s *standing) uncheckedLines(reasons triage.Reasons) (lines []string) {
	for _, key := range s.specs {
		var ids []string
		for _, b := range s.lists[key].GetBlindSpots() {
			if !reasons.HasBlindSpot(b) {
				continue
			}
			words := slices.Compact([]string{b.GetText(), triage.Evidence(b), b.GetAdvice()})
			if b.GetId() != "" {
				words = slices.Insert(words, 0, b.GetId()+":")
			}
			words = slices.DeleteFunc(words, func(text string) bool { return text == "" })
			lines = append(lines, safetext.Visible(fmt.Sprintf("NOT CHECKED: %s: %s", key, strings.Join(words, " "))))
			if b.GetKind() == triage.NotAwaited {
				ids = append(ids, b.GetId())
			}
		}
		if len(ids) > 0 {
			const mark = "    spex deviations mark known %s --namespace %s --owner TEAM --note 'too long for a drill'"
			lines = append(lines, "  To let drills pass without this wait, run once:", fmt.Sprintf(mark, strings.Join(ids, " "), view.ShellWord(key.namespace)))
		}
	}
	return lines
}

// knows reports whether an entry of the drill's own is marked known.
func (s *standing) knows(key specName, entry *spexv1.BlindSpot) bool {
	return slices.ContainsFunc(s.lists[key].GetMarkedBlindSpots(), func(b *spexv1.BlindSpot) bool {
		return b.GetId() == entry.GetId() && b.GetState() == triage.Known
	})
}

// excuses reports whether the list says that a deviation fails no gate: it is known, withdrawn, or accepted by on_error.
func (s *standing) excuses(d drill.Deviation) bool {
	list := s.lists[specName{d.Namespace, d.Spec}]
	if d.ID == "" || list.GetSummary() == nil || list.GetListTruncated() {
		return false
	}
	for _, row := range list.GetList() {
		if row.GetId() == d.ID {
			return !row.GetFails()
		}
	}
	// A step that is not listed may be among those that had no room.
	return d.Kind != "deviation" && d.Kind != "run_violation"
}
