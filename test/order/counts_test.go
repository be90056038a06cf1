package order

import (
	"fmt"
	"maps"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The places that count.
const (
	// listed has the forbidden steps with their consequences, ruled the findings in the counts of rules.
	listed = "deviations"
	ruled  = "rules"
	// tallied has the allowed steps, passed those that fulfil a rule. No history shows the second.
	tallied = "tallies"
	passed  = "passed"
	// booked has the findings of rules and the timeouts in the ledger, unplaced its instances and steps that are not checked.
	booked   = "ledger"
	unplaced = "not checked"
	// suspected has the instances of each possible deviation in the ledger.
	suspected = "possible"
	// reported has the reports less their withdrawals, for each instance.
	reported = "reports"
)

// What unplaced counts.
const (
	orderUnknown = "order_unknown"
	outOfOrder   = "out_of_order"
)

// counts has the net numbers of one specification, over all its shards and versions.
type counts map[counter]int64

type counter struct{ place, what string }

func (c counts) add(n uint64, place, what string) { c[counter{place, what}] += int64(n) }

func (c counts) subtract(n uint64, place, what string) { c[counter{place, what}] -= int64(n) }

func (c counts) addAll(o counts) {
	for key, n := range o {
		c[key] += n
	}
}

// addVerdict adds what the remarks about an instance count for.
func (c counts) addVerdict(id string, v verdict) {
	for _, r := range v {
		what := r.kind + " " + r.subject
		switch r.kind {
		case forbidden, consequence:
			c.add(1, listed, what)
		case timeout:
			c.add(1, booked, what)
		case "unchecked":
			c.add(1, ruled, what)
			continue // only the first of an instance has a report
		default:
			c.add(1, ruled, "violated "+r.subject)
			c.add(1, booked, what)
		}
		c.add(1, reported, id+" "+what)
	}
}

// addSuspicions adds the possible deviations of an instance.
func (c counts) addSuspicions(in *spexv1.Instance) {
	for _, p := range in.GetPossibleDeviations() {
		c.add(1, suspected, titleOf(p))
	}
}

// addRule adds the counts of a rule on one shard, or in one version.
func (c counts) addRule(name string, n *typesv1.RuleCounts) {
	c.add(n.GetPassed(), passed, name)
	c.subtract(n.GetPassedWithdrawn(), passed, name)
	c.add(n.GetBroken()+n.GetOverdue(), ruled, "violated "+name)
	c.subtract(n.GetWithdrawn(), ruled, "violated "+name)
	c.add(n.GetUnchecked(), ruled, "unchecked "+name)
	c.subtract(n.GetUncheckedWithdrawn(), ruled, "unchecked "+name)
}

// differences compares the counts of some places with those that are wanted.
func (c counts) differences(want counts, places []string) (list []string) {
	all := maps.Clone(c)
	maps.Copy(all, want)
	for key := range all {
		if c[key] != want[key] && slices.Contains(places, key.place) {
			list = append(list, fmt.Sprintf("%s: %s is %d, want %d", key.place, key.what, c[key], want[key]))
		}
	}
	slices.Sort(list)
	return list
}
