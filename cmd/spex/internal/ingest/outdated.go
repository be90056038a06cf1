package ingest

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// outdatedEvery is how often the specifications are read while the file of a mapping differs from the mapping that runs.
const outdatedEvery = 2 * time.Second

// outdated finds a rule that reads something which only the edited file of a running mapping sends. Its sums would stay 0, and the
// rule would pass. Only says may be called concurrently.
type outdated struct {
	cluster ingest.Cluster
	running *mapping.Mapping
	looked  time.Time
	note    atomic.Value
}

// says is ingest.Options.Unread.
func (o *outdated) says() string {
	note, _ := o.note.Load().(string)
	return note
}

// look compares the running mapping with the one in its file.
func (o *outdated) look(ctx context.Context, edited *mapping.Mapping) {
	if edited.Checksum == o.running.Checksum {
		o.note.Store("")
		return
	}
	if time.Since(o.looked) < outdatedEvery {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, outdatedEvery)
	defer cancel()
	if note, err := o.find(ctx, edited); err == nil { // the pipeline reports outages
		o.note.Store(note)
	}
	o.looked = time.Now()
}

func (o *outdated) find(ctx context.Context, edited *mapping.Mapping) (string, error) {
	for _, name := range o.running.Specs() {
		def, _, err := o.cluster.GetSpecification(ctx, name, 0)
		if err == nil {
			def, err = compile.Specification(def)
		}
		if err != nil {
			return "", err
		}
		for _, rule := range def.GetRules() {
			if lacking := o.running.Lacks(edited, name, rule); len(lacking) > 0 {
				return fmt.Sprintf("Rule %q of %q reads %s, which the edited file of the mapping sends, and the running mapping does not. "+
					"Run 'spex spec apply --mapping', or start 'spex ingest' again.", rule.GetName(), name, lacking[0]), nil
			}
		}
	}
	return "", nil
}
