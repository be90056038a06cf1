package drill

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
)

func TestTheWaitForDeadlines(t *testing.T) {
	const never = time.Hour
	soon := deadlineCount{count: 2, lastDue: 20 * time.Second, instance: "o-1", limit: triage.TimeLimit{Rule: "ships"}}
	lost := openDeadlines{due: soon, awaited: soon}
	late := openDeadlines{later: map[triage.TimeLimit]deadlineCount{{}: {count: 1, lastDue: 48*time.Hour - time.Second}}}
	unsearched := openDeadlines{searched: 9, unsearched: []triage.TimeLimit{{}}}
	const announcement = `shop/order: waiting for 2 deadlines or timeouts that a fault may affect. The last, rule "ships" of "o-1"`
	for name, c := range map[string]struct {
		// The search has this result until the time gone.
		open                    openDeadlines
		err                     error
		gone, interrupt, lasts  time.Duration
		expire, announces, fail bool
		notJudged               string
	}{
		"nothing is open":       {},
		"only new ones":         {open: openDeadlines{others: soon}, gone: never},
		"met":                   {open: lost, gone: time.Second, lasts: time.Second, announces: true},
		"missed":                {open: lost, gone: 21 * time.Second, lasts: 21 * time.Second, announces: true},
		"never decided":         {open: lost, gone: never, lasts: time.Minute, announces: true, notJudged: "is due, but not decided yet"},
		"interrupted":           {open: lost, gone: never, interrupt: time.Second, lasts: time.Second, announces: true, notJudged: "in 20s"},
		"two days":              {open: late, gone: never, notJudged: `the transition timeout of "", falls due in 2d`},
		"expired":               {open: openDeadlines{expired: soon}, gone: never, expire: true, fail: true},
		"not all searched":      {open: unsearched, gone: never, notJudged: "Only the 9 instances"},
		"too many to expire":    {open: unsearched, gone: never, expire: true, fail: true, notJudged: "were searched"},
		"a shard comes back":    {err: &client.PartialError{}, gone: 3 * time.Second, lasts: 3 * time.Second},
		"a shard stays away":    {err: &client.PartialError{}, gone: never, lasts: time.Minute, fail: true},
		"the search is refused": {err: errors.New("no permission"), gone: never, fail: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.interrupt > 0 {
				time.AfterFunc(c.interrupt, cancel)
			}
			start := time.Now()
			var said []string
			w := deadlineWait{giveUp: time.Minute, expire: c.expire, now: func() time.Duration { return time.Since(start) }}
			w.say = func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }
			w.search = func() ([]openDeadlines, error) {
				if w.now() >= c.gone {
					return nil, nil
				}
				c.open.spec = order
				return []openDeadlines{c.open}, c.err
			}
			d := watchWithFaults()
			d.deadlines, d.stop = w.run(ctx), func() {}
			if w.now() < c.lasts || w.now() > min(c.lasts+searchPause, 2*c.lasts, time.Minute) {
				t.Errorf("%s: it has waited for %s, want %s", name, w.now(), c.lasts)
			}
			if c.announces != (len(said) == 1 && strings.Contains(said[0], announcement)) {
				t.Errorf("%s: it has said %q", name, said)
			}
			d.before = orderWith(1)
			g := d.decide(d.result(&drill.Report{}), orderWith(2))
			if (g.notJudged == nil) != (c.notJudged == "") || !strings.Contains(strings.Join(g.notJudged, " "), c.notJudged) {
				t.Errorf("%s: not judged is %q, want %q", name, g.notJudged, c.notJudged)
			}
			if (g.deviation != nil) != c.fail || (g.failure(wholeGate, nil) != nil) != (c.fail || c.notJudged != "") {
				t.Errorf("%s: the gate says %v and %v", name, g.deviation, g.unchecked)
			}
		})
	}
}
