package api

import (
	"slices"
	"testing"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The withdrawal of one shard removes the finding of another, but no later finding, and none of another kind.
func TestWithdrawalsOfOtherShards(t *testing.T) {
	found := func(kind typesv1.ReportKind, at int64, withdrawn bool) *spexv1.RuleOccurrence {
		return &spexv1.RuleOccurrence{Instance: "i", Time: timestampOf(at), Finding: &typesv1.Finding{Kind: kind, Seq: 2, Withdrawn: withdrawn, Revised: withdrawn && at != 0}}
	}
	first, again, unchecked := found(rules.Broken, 1, false), found(rules.Broken, 5, false), found(rules.Unchecked, 1, false)
	got := withoutWithdrawn([]*spexv1.RuleOccurrence{first, again, unchecked, found(rules.Broken, 5, true)})
	if !slices.Equal(got, []*spexv1.RuleOccurrence{again, unchecked}) {
		t.Errorf("got %v", got)
	}
	ofEarlierRelease := found(typesv1.ReportKind_REPORT_KIND_UNSPECIFIED, 0, true)
	if got := withoutWithdrawn([]*spexv1.RuleOccurrence{found(rules.Overdue, 1, false), ofEarlierRelease}); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}
