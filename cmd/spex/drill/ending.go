package drill

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/drill"
	"github.com/spexio/spex/internal/text/termtext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxSearched is how many instances of a specification are searched for open deadlines.
const maxSearched = 10_000

// checkServices asks the agents whether their services still run: one that came back after a fault may have ended since. It adds a line to
// the result for each that does not. The error is the answer "no" only if an agent has said so.
func checkServices(ctx context.Context, breaker drill.Breaker, found *drill.Deviations) (unknown error) {
	b, ok := breaker.(*agents)
	if !ok {
		return nil
	}
	var dead []string
	for _, name := range b.services {
		switch answer, err := b.call(ctx, name, http.MethodGet, "/v1/agent", nil); {
		case err != nil:
			unknown = fmt.Errorf("it is not known whether service %s runs at the end of the drill: %w", name, err)
		case answer.Now != "":
			unknown = fmt.Errorf("service %s still has the fault %s at the end of the drill: read the output of its agent", name, answer.Now)
		case answer.Trouble != "":
			dead = append(dead, name)
			found.Checked = append(found.Checked, fmt.Sprintf("SERVICE %s DOES NOT RUN ANY MORE: %s", name, termtext.Visible(answer.Trouble)))
		}
	}
	if len(dead) > 0 {
		return cli.AnswerNo("%s did not run at the end of the drill: %s", cli.Plural(len(dead), "service"), strings.Join(dead, ", "))
	}
	return unknown
}

// findOpen notes the deadlines and timeouts that are open now, when the last window has ended. A fault may have doomed them.
func (d *drillWatch) findOpen(ctx context.Context, faults []drill.Fault) {
	if d.before == nil || len(faults) == 0 && !d.expire {
		return
	}
	now := d.now()
	elapsed, _ := d.since(now)
	undone := now
	if len(faults) > 0 {
		undone = now.Add(faults[len(faults)-1].End - elapsed)
	}
	list, err := readStanding(ctx, d.options, d.only)
	if err != nil || list == nil {
		list = d.before // gates reports the error if it lasts
	}
	for _, key := range list.specs {
		var text string
		err := inNamespace(ctx, d.options, key.namespace, func(c *client.Client) error {
			open, err := countOpen(c.List(ctx, client.ListFilter{Spec: key.name, Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Limit: maxSearched, PageSize: client.MaxPage}), undone)
			if err == nil && open.all == 0 && open.searched == maxSearched {
				if s, _, err := c.GetSpecification(ctx, key.name, 0); err != nil || !hasDeadlines(s) {
					return err
				}
			}
			if d.expire {
				open = d.expireOld(key, open)
			}
			text = open.text(now)
			return err
		})
		if err != nil {
			text = fmt.Sprintf("its open deadlines and timeouts could not be counted: %v", err)
		}
		if err != nil && d.expire {
			d.expired = cmp.Or(d.expired, fmt.Errorf("count the open deadlines of %s: %w", key.name, err))
		}
		if text != "" {
			d.open = append(d.open, fmt.Sprintf("NOT JUDGED: %s/%s: %s", key.namespace, key.name, text))
		}
	}
}

// expireOld counts the old deadlines of a specification as missed, and returns the others.
func (d *drillWatch) expireOld(key specName, open openDeadlines) openDeadlines {
	switch {
	case open.old > 0:
		missed := fmt.Sprintf("%s/%s: %s still open, for example of %q", key.namespace, key.name, cli.Plural(open.old, "deadline"), open.example)
		d.open = append(d.open, "COUNTED AS MISSED: "+missed)
		d.expired = cli.AnswerNo("%s", missed)
	case open.searched == maxSearched:
		d.expired = cmp.Or(d.expired, fmt.Errorf("--expire-deadlines searches only %d instances of %s: run the drill in a new namespace", maxSearched, key.name))
	}
	return openDeadlines{searched: open.searched, all: open.all - open.old}
}

func hasDeadlines(s *typesv1.Specification) bool {
	return s.GetTransitionTimeout() != nil || len(s.GetTimeouts()) > 0 || slices.ContainsFunc(s.GetRules(), func(r *typesv1.Rule) bool { return len(r.GetExpect()) > 0 })
}

// openDeadlines counts the deadlines and timeouts that are neither met nor reported as missed.
type openDeadlines struct {
	// searched is the number of instances, and all that of their open deadlines.
	searched, all int
	// old counts those of instances that began before the last fault was undone, and last is when the last of these ends.
	old  int
	last time.Time
	// example is an instance with an old deadline.
	example string
}

func countOpen(instances iter.Seq2[*spexv1.Instance, error], undone time.Time) (o openDeadlines, err error) {
	for in, err := range instances {
		if err != nil {
			return o, err
		}
		o.searched++
		for _, deadline := range view.OpenDeadlines(in) {
			o.all++
			if !in.GetCreatedAt().AsTime().Before(undone) {
				continue
			}
			o.old++
			o.example = in.GetId()
			if deadline.End.After(o.last) {
				o.last = deadline.End
			}
		}
	}
	return o, nil
}

// text describes what is open, or returns "" if certainly nothing is.
func (o openDeadlines) text(now time.Time) string {
	if o.all == 0 && o.searched < maxSearched {
		return ""
	}
	text := fmt.Sprintf("%d deadlines or timeouts are still open", o.all)
	if o.all == 1 {
		text = "1 deadline or timeout is still open"
	}
	if o.searched == maxSearched {
		text += fmt.Sprintf(" in the %d instances with the latest steps; the others were not searched", maxSearched)
	}
	if o.old == 0 {
		return text + ". None is of an instance from before the end of the last fault"
	}
	wait := max(o.last.Sub(now), 0).Truncate(time.Second) + time.Second
	return text + fmt.Sprintf(". Instances from before the end of the last fault have %d. To judge these, make --settle at least %s longer", o.old, wait)
}
