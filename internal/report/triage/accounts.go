package triage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// cameAgain is the reason under which an unchecked record or request counts as ignored once it has been sent again. The second attempt is
// counted separately, with its own outcome.
const cameAgain = "came_again"

// Accounts counts how many records and requests were received, and how many of them were judged, ignored or left unchecked. The key is the
// specification and the reporter (the source or service that sent them).
type Accounts map[[2]string]*spexv1.Account

func (all Accounts) of(spec, reporter string) *spexv1.Account {
	name := [2]string{spec, reporter}
	if all[name] == nil {
		all[name] = &spexv1.Account{Spec: spec, Reporter: reporter, IgnoredReasons: map[string]uint64{}, UncheckedReasons: map[string]uint64{}, CameAgain: map[string]uint64{}}
	}
	return all[name]
}

// Take adds a ledger entry that counts records or requests with one outcome. It skips entries without a reporter, and outcomes that count
// something else, such as gaps.
func (all Accounts) Take(e *ledger.Entry) {
	outcome, _ := e.Outcome()
	countsNoRecords := slices.Contains([]ledger.Outcome{ledger.Gap, ledger.RivalColumn, ledger.LostCommit, ledger.NoTime}, outcome)
	if e.Reporter == "" || countsNoRecords {
		return
	}
	a := all.of(e.Spec, e.Reporter)
	a.Received += e.Count
	switch {
	case outcome == ledger.Judged:
		a.Judged += e.Count
	case outcome.IsUnchecked():
		a.UncheckedReasons[outcome.String()] += e.Count
		a.CameAgain[outcome.String()] += e.Withdrawn
	default:
		a.IgnoredReasons[outcome.String()] += e.Count
	}
}

// Sorted returns the counters, sorted by specification and reporter.
func (all Accounts) Sorted() []*spexv1.Account {
	return slices.SortedFunc(maps.Values(all), func(a, b *spexv1.Account) int {
		return cmp.Or(cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.Reporter, b.Reporter))
	})
}

// sumAccounts adds up the record counters of all shards by specification and reporter. Unchecked records that were sent again, perhaps to
// another shard, count as ignored in the result.
func sumAccounts(parts []*spexv1.Account) []*spexv1.Account {
	add := func(to, from map[string]uint64) {
		for reason, n := range from {
			to[reason] += n
		}
	}
	all := Accounts{}
	for _, part := range parts {
		a := all.of(part.Spec, part.Reporter)
		a.Received, a.Judged = a.Received+part.Received, a.Judged+part.Judged
		add(a.IgnoredReasons, part.IgnoredReasons)
		add(a.UncheckedReasons, part.UncheckedReasons)
		add(a.CameAgain, part.CameAgain)
	}
	for _, a := range all {
		for reason, n := range a.CameAgain {
			n = min(n, a.UncheckedReasons[reason])
			a.UncheckedReasons[reason] -= n
			a.IgnoredReasons[cameAgain] += n
		}
		a.CameAgain = nil
		a.Ignored, a.Unchecked = total(a.IgnoredReasons), total(a.UncheckedReasons)
	}
	return slices.DeleteFunc(all.Sorted(), func(a *spexv1.Account) bool { return a.Received == 0 })
}

// total returns the sum of the counts in reasons. It also deletes the entries whose count is 0.
func total(reasons map[string]uint64) (sum uint64) {
	for reason, n := range reasons {
		sum += n
		if n == 0 {
			delete(reasons, reason)
		}
	}
	return sum
}
