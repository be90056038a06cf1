package ingest

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// outdatedEvery is how often a mapping with at_commit is compared with its specifications.
const outdatedEvery = 3 * time.Second

// outdated knows whether a rule counts rows that the mapping does not read, as after a second attach. The sums of those rows stay 0,
// and no record shows that. It is safe for concurrent use.
type outdated struct{ note atomic.Value }

// says returns a sentence for the watermark, or "".
func (o *outdated) says() string {
	note, _ := o.note.Load().(string)
	return note
}

// watch looks until ctx ends.
func (o *outdated) watch(ctx context.Context, p *Pipeline) {
	for len(p.Mapping.AtCommit) > 0 && !p.Mapping.Paused {
		newest := spares{p}.newestSpecs(ctx)
		note := ""
		for _, def := range newest {
			if rule, action := p.Mapping.UnsentRows(def); rule != "" {
				note = fmt.Sprintf("Rule %q of %q needs the action %s, which the running mapping does not send, so its results may be wrong. "+
					"Start 'spex ingest' with the newest mapping.", rule, def.GetName(), action)
			}
		}
		isKnown := note != "" || len(newest) == len(p.Mapping.Specs())
		if isKnown && o.note.Swap(note) != note && note != "" {
			p.Log.Warn(note)
		}
		if signal.Sleep(ctx, outdatedEvery) != nil {
			return
		}
	}
}
