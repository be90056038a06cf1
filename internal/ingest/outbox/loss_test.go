package outbox

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestWhatHasHappenedToATable(t *testing.T) {
	// Spex has got round 50 of this table, from the relay "first" and the server "primary".
	table := identity{ID: "shop", Place: "east"}
	known := memo{Table: table, Holder: "first", Server: "primary", Round: 50}
	promoted, emptied, other := identity{"shop", "west"}, identity{"new", "east"}, identity{"new", "west"}
	delivering := func(holder, server string, round uint64) label {
		return label{holder: holder, server: server, destination: "spex", round: round}
	}
	for name, tt := range map[string]struct {
		own   label
		table identity
		memo  memo
		want  diagnosis
	}{
		"the first start":                 {label{holder: "first", server: "primary"}, table, memo{}, diagnosis{commitsKept, "", false}},
		"a pause":                         {delivering("first", "primary", 50), table, known, diagnosis{commitsKept, "spex", false}},
		"a restart":                       {delivering("second", "primary", 50), table, known, diagnosis{commitsKept, "spex", false}},
		"a round that was never told":     {delivering("second", "primary", 51), table, known, diagnosis{commitsKept, "spex", false}},
		"a failover with all rounds":      {delivering("first", "replica", 50), promoted, known, diagnosis{commitsInDoubt, "spex", false}},
		"a failover without one round":    {delivering("first", "replica", 49), promoted, known, diagnosis{commitsLost, "spex", false}},
		"a restore on the same server":    {delivering("first", "primary", 7), table, known, diagnosis{commitsLost, "spex", false}},
		"a failover or a copy":            {delivering("second", "replica", 49), promoted, known, diagnosis{commitsLost, "spex", true}},
		"a dump without the identity":     {delivering("first", "replica", 7), other, known, diagnosis{commitsLost, "spex", false}},
		"a truncation":                    {label{holder: "first", server: "primary"}, emptied, known, diagnosis{commitsKept, "", false}},
		"a truncation before a restart":   {label{holder: "second", server: "primary"}, emptied, known, diagnosis{commitsKept, "", true}},
		"a new database":                  {label{holder: "second", server: "replica"}, other, known, diagnosis{commitsUnrelated, "", true}},
		"a database that had the name":    {delivering("second", "replica", 7), other, known, diagnosis{commitsUnrelated, "", true}},
		"Spex has lost the memo":          {delivering("second", "primary", 50), table, memo{}, diagnosis{commitsKept, "spex", false}},
		"a memo with only a round":        {delivering("second", "primary", 50), table, memo{Round: 50}, diagnosis{commitsKept, "spex", false}},
		"a loss with only a round to see": {delivering("second", "primary", 49), table, memo{Round: 50}, diagnosis{commitsLost, "spex", false}},
	} {
		if got := diagnose(tt.own, tt.table, tt.memo); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}

// A pagedTable answers session.read with two rows at a time. Each row has the columns of that statement.
type pagedTable [][]string

var afterNumber = regexp.MustCompile(`where n > (\d+)`)

func (rows pagedTable) run(_ context.Context, statement string) ([][]string, error) {
	after := numberOf(afterNumber.FindStringSubmatch(statement)[1])
	rest := slices.DeleteFunc(slices.Clone(rows), func(columns []string) bool { return numberOf(columns[0]) <= after })
	return rest[:min(len(rest), 2)], nil
}

func (pagedTable) close() {}

// A lossReceiver notes what a trail tells Spex of a loss.
type lossReceiver struct {
	source.Receiver
	told []string
}

func (r *lossReceiver) Outlook() source.Outlook { return source.Outlook{Now: time.Unix(2e9, 0)} }

func (r *lossReceiver) WentBack(context.Context) error {
	r.told = append(r.told, "gap")
	return nil
}

func (r *lossReceiver) MarkLost(_ context.Context, l *typesv1.CommitLoss, kept []*spexv1.KeptRow) error {
	for _, row := range kept {
		r.told = append(r.told, "kept "+row.GetId())
	}
	if len(kept) == 0 {
		r.told = append(r.told, fmt.Sprintf("lost after %d through %d", l.GetKeptRound(), l.GetLastRound()))
	}
	return nil
}

func TestTheRowsThatAreBackAreNoLostCommits(t *testing.T) {
	newestSent := time.Unix(1e9, 0)
	var table pagedTable
	insert := func(step string, after time.Duration) {
		n := fmt.Sprint(len(table) + 1)
		table = append(table, []string{n, "row-" + n, fmt.Sprint(newestSent.Add(after).UnixMicro()), step})
	}
	insert(`{"id":"old","action":"pay"}`, -time.Second)
	insert(`{"id":"malformed","action":7}`, -time.Second)
	insert(`{"id":"newest","action":"pay"}`, 0)
	insert(`{"id":"new","action":"pay"}`, time.Microsecond)
	insert(`{"id":"slow-commit","action":"pay"}`, -time.Millisecond)
	for range 3 {
		insert(`{"id":"repeated","action":"pay"}`, time.Second)
	}
	s := Table{dialect: &mySQL}.session()
	s.connect = func(context.Context) (connection, error) { return table, nil }
	spex := &lossReceiver{}
	tr := &trail{namer: namer{session: s, sink: spex}, memo: memo{Round: 50, Newest: newestSent.UnixNano()}}

	if err := tr.tellLoss(t.Context(), 49, "default"); err != nil {
		t.Fatal(err)
	}
	want := []string{"gap", "kept old", "kept newest", "kept slow-commit", "lost after 49 through 50"}
	if !slices.Equal(spex.told, want) {
		t.Errorf("Spex is told %q, want %q", spex.told, want)
	}
	if len(tr.memo.Open) != 1 {
		t.Errorf("the losses whose unread rows are still to be inferred are %v", tr.memo.Open)
	}
}
