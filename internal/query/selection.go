package query

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm"
)

// Bounds of one page of a selection on one shard.
const (
	// MaxExamined is the maximum number of instances that Examine evaluates for one page.
	MaxExamined = 20_000
	// MaxPageCost bounds the total cost of the evaluations for one page, some tenths of a
	// second. The last evaluation may exceed it.
	MaxPageCost = 2_000_000
	// MaxPageBytes bounds the meta data of the instances of one page; the last instance may exceed it. An
	// answer exists several times on its way, and many callers may list at the same time.
	MaxPageBytes = 1 << 20
)

// chunk is how many instances are read from a machine at a time. Evaluations run between the
// reads, while the machine can continue.
const chunk = 256

// Selection selects instances of a shard. Empty fields match everything.
type Selection struct {
	Namespace, Spec, State string
	// Prefix is what the ids begin with. Other instances are not examined.
	Prefix string
	// Specs are the only specifications whose instances the caller may see; nil means all.
	Specs []string
	// Where is nil when every instance matches.
	Where *Expression
	// Stuck, when above 0, selects instances whose last step is older than this and whose state
	// is not terminal, and instances with a step that has been held for longer than this.
	Stuck time.Duration
	// Uninitialised makes Examine also return identifiers that no instance uses yet, if they have
	// a step that has been held for longer than Stuck. The fields other than Namespace and Stuck
	// cannot apply to such identifiers, and must be empty.
	Uninitialised bool
	// Budget, when above 0, lowers MaxExamined.
	Budget int
	// WithoutSteps leaves long histories unread. The caller must not ask the matched views for steps.
	WithoutSteps bool
}

// Page is the result of one call of Examine, Latest or Newest.
type Page struct {
	// Matched has the selected instances. Examine lists them in the order of their ids, and
	// the others list the latest first.
	Matched []*fsm.InstanceView
	// Last is the id after which the next page continues, if More is set. In the order of time, At is its time.
	Last string
	At   time.Time
	More bool
	// Examined is the number of instances that were checked against Where or Stuck.
	Examined int
	// Unevaluated is the number of instances for which Where had no value; they do not match.
	// Problem has the reason for the first of these instances.
	Unevaluated int
	Problem     string
}

// filters reports whether the instances must be examined one by one.
func (s *Selection) filters() bool { return s.Where != nil || s.Stuck > 0 || s.Specs != nil }

func (s *Selection) budget() int {
	if s.Budget > 0 {
		return min(s.Budget, MaxExamined)
	}
	return MaxExamined
}

// Examine returns up to limit selected instances of a machine after the given id. It measures
// ages against now, or against the machine's own time if that is later. It examines a bounded
// number of instances, and stops when stop returns true, but always examines at least one. A
// page may therefore be short, or empty, and have More set.
//
// An instance that matches from the first page to the last is found exactly once, whatever
// happens between the pages, since the pages are in the order of the ids. The error wraps
// ErrCost, or is that of a machine that could not read its instances.
func (s *Selection) Examine(m *fsm.Shard, now time.Time, after string, limit int, stop func() bool) (Page, error) {
	f := s.finder(m, now, byID)
	read, few := f.fewByTime()
	if !few {
		read = f.sifted(f.search)
	}
	page, err := f.fill(f.withWaiting(read), fsm.Place{ID: after}, limit, stop)
	if err == nil && s.Uninitialised && s.Stuck > 0 && s.Where == nil && s.Spec == "" && s.State == "" && s.Prefix == "" && s.Specs == nil {
		s.addUninitialised(&page, m, f.now, after, limit)
	}
	return f.checked(page, err)
}

// addUninitialised adds the identifiers without an instance to a page, which stays in the order
// of the ids. after is the id after which the page began.
func (s *Selection) addUninitialised(page *Page, m *fsm.Shard, now time.Time, after string, limit int) {
	through := ""
	if page.More {
		through = page.Last
	}
	found := m.Uninitialised(s.Namespace, after, through, now.Add(-s.Stuck), limit)
	if len(found) == 0 {
		return
	}
	page.Examined += len(found)
	page.Matched = append(page.Matched, found...)
	slices.SortFunc(page.Matched, func(a, b *fsm.InstanceView) int { return strings.Compare(a.Key.ID, b.Key.ID) })
	if len(found) == limit || len(page.Matched) > limit {
		page.Matched = page.Matched[:limit]
		page.Last, page.More = page.Matched[limit-1].Key.ID, true
	}
}

// MetaBytes returns the size of the meta data of an instance.
func MetaBytes(meta map[string]string) (n int) {
	for k, v := range meta {
		n += len(k) + len(v)
	}
	return n
}

// matches reports whether one instance is selected, and counts it in page.
func (s *Selection) matches(c fsm.Candidate, now time.Time, page *Page) (ok bool, cost uint64, err error) {
	if !s.filters() {
		return true, 0, nil
	}
	page.Examined++
	if s.Specs != nil && !slices.Contains(s.Specs, c.Spec.Name) {
		return false, 1, nil
	}
	age := max(0, now.Sub(c.UpdatedAt))
	waits := len(c.Held) > 0 && now.Sub(c.Held[0].Time) > s.Stuck
	if s.Stuck > 0 && !waits && (age <= s.Stuck || c.Terminal) {
		return false, 1, nil
	}
	if s.Where == nil {
		return true, 1, nil
	}
	ok, cost, err = s.Where.Match(InstanceOf(c, now))
	switch {
	case errors.Is(err, ErrCost):
		return false, cost, err
	case err != nil:
		if page.Unevaluated++; page.Unevaluated == 1 {
			page.Problem = fmt.Sprintf("%v (at the instance %q)", err, c.Key.ID)
		}
		return false, cost, nil
	}
	return ok, cost, nil
}

// InstanceOf returns what an expression sees of an instance at a time.
func InstanceOf(c fsm.Candidate, now time.Time) *Instance {
	broken, overdue, unchecked := c.Rules()
	happened := c.EventTime
	if happened.IsZero() {
		happened = c.UpdatedAt
	}
	var possible []string
	for _, d := range c.PossibleDeviations() {
		possible = append(possible, d.GetId())
	}
	return &Instance{
		ID: c.Key.ID, Spec: c.Spec.Name, SpecVersion: c.Spec.Version, State: c.State, Seq: c.Seq, Meta: c.Meta,
		Created: c.CreatedAt, Updated: c.UpdatedAt, Age: max(0, now.Sub(c.UpdatedAt)),
		EventTime: happened, EventAge: max(0, now.Sub(happened)), HasEventTime: !c.EventTime.IsZero(),
		OffModel: c.OffModel, Awaiting: c.Awaiting, Held: len(c.Held), Terminal: c.Terminal,
		Conformance: c.ShownConformance(), TimedOut: c.TimedOut, Lost: len(c.Lost),
		BrokenRules: broken, OverdueRules: overdue, UncheckedRules: unchecked, Overdue: c.Overdue(),
		OrderUnknown: c.OrderUnknown, ImpossibleTime: c.ImpossibleTime(), LacksStep: c.LacksStep, StateUnknown: c.StateUnknown,
		PossibleDeviations: possible, LostCommit: len(c.LostCommits()) > 0,
	}
}
