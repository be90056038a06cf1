package drill

import (
	"context"
	"fmt"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/safetext"
)

// shownLosses is how many lost commits the text of a report lists.
const shownLosses = 50

// losses has the lost commits at one time. A drill compares two of them, and so needs no clock to tell which are its own.
type losses struct {
	list []view.LostInstanceJSON
	// counted is the sum of their lines, which also have the instances that are gone.
	counted uint64
}

// readLosses lists the instances of the lines about lost commits. s may be nil.
func (s *standing) readLosses(ctx context.Context, options client.Options) (all losses, err error) {
	if s == nil {
		return all, nil
	}
	for _, key := range s.specs {
		lines := view.LostLines(s.lists[key])
		if len(lines) == 0 {
			continue
		}
		for _, b := range lines {
			all.counted += b.GetCount()
		}
		err = inNamespace(ctx, options, key.namespace, func(c *client.Client) error {
			list, err := view.ReadLost(ctx, c, key.name)
			all.list = append(all.list, list...)
			return err
		})
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// since returns what is new.
func (l losses) since(before losses) *view.LostListJSON {
	old := map[view.LossKey]bool{}
	for _, one := range before.list {
		old[one.Key()] = true
	}
	list := append([]view.LostInstanceJSON{}, l.list...)
	list = slices.DeleteFunc(list, func(one view.LostInstanceJSON) bool { return old[one.Key()] })
	return &view.LostListJSON{Instances: list, Gone: l.counted - min(l.counted, before.counted+view.CountLost(list))}
}

// lostLines returns the lines of a report about some lost commits.
func lostLines(lost *view.LostListJSON) (lines []string) {
	list := lost.Instances
	if len(list) == 0 && lost.Gone == 0 {
		return nil
	}
	lines = append(lines, "LOST COMMITS during the drill: "+lost.Summary())
	for _, l := range list[:min(len(list), shownLosses)] {
		lines = append(lines, safetext.Visible(fmt.Sprintf("  %s/%s  %s  %s  %s", l.Namespace, l.Spec, l.ID, l.Source, l.ShowSteps())))
	}
	if len(list) > shownLosses {
		lines = append(lines, fmt.Sprintf("  and %d more: see 'spex outbox lost'", len(list)-shownLosses))
	}
	return lines
}
