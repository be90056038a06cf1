package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// playRows applies the changes of a database, a minute apart. A word is an action, a pause, or forget with the finished states, as in
// forget:lent. A minus before it marks a deletion.
func (r *rental) playRows(script string) {
	for i, word := range strings.Fields(script) {
		if pause, err := time.ParseDuration(word); err == nil {
			r.now = r.now.Add(pause)
			continue
		}
		r.outcome() // each step meets a shard that was restored from a snapshot
		r.now = r.now.Add(time.Minute)
		word, deletes := strings.CutPrefix(word, "-")
		names := strings.Split(word, ":")
		o := &statev1.Observation{
			Spec: "rental", SpecVersion: 1, Position: &typesv1.Position{Source: "db", Major: uint64(i + 1), Global: true},
			Reading: &typesv1.Reading{Mapping: 1, Database: 1, Deletion: deletes, FinishedIn: names[1:]},
		}
		c := &statev1.Step{Key: rentalKey.Proto(), Observation: o, EventTime: r.now.UnixNano()}
		switch names[0] {
		case "begin":
			o.Mode = statev1.Observation_MODE_BEGINS
		case "forget":
			o.Mode = statev1.Observation_MODE_FORGET
		default:
			c.Action = word
		}
		r.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: c}})
	}
}

func TestAPurgeWithdrawsOnlyItsOwnFindings(t *testing.T) {
	const closed, batch = "begin lend close ", "-drop_fee -commit "
	for _, tt := range []struct{ name, script, want string }{
		{"a purge", closed + batch + "-forget", ""},
		{"many batches", closed + strings.Repeat(batch, 40) + "-forget", ""},
		{"a forbidden deletion", closed + "-drop_note -commit -forget", ""},
		{"a slow purge", closed + batch + "5h58m -forget", ""},
		{"a listed state", "begin lend " + batch + "-forget:new:lent", ""},
		{"the instance stays", closed + batch + "-drop_note", "drop_note fees"},
		{"unfinished", "begin lend " + batch + "-forget", "fees"},
		{"a state that is not listed", closed + batch + "-forget:lent", "fees"},
		{"before it has finished", "begin lend " + batch + "close " + batch + "-forget", "fees"},
		{"finished by a deletion", "begin lend " + batch + "-close -forget", "fees"},
		{"an update before it", closed + "drop_fee commit " + batch + "-forget", "fees"},
		{"a deletion long before it", closed + batch + "6h " + batch + "-forget", "fees"},
		{"forgotten for another reason", closed + batch + "forget", "fees"},
	} {
		r := newRental(t, "rental_purged", FeatureLevel)
		r.playRows(tt.script)
		if got := r.outcome(); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
	r := newRental(t, "rental_purged", feature.Purges-1)
	r.playRows(closed + batch + "-forget")
	if got := r.outcome(); got != "fees" {
		t.Errorf("the level before has %q", got)
	}
}
