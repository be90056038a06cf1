package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/fsm/catalog"
)

// electedGroup leads term 7 from a time on.
type electedGroup struct {
	group
	from time.Time
}

func (g electedGroup) Leading() (uint64, bool) { return 7, !time.Now().Before(g.from) }

// TestRoundsOfTheLeader: the node leads from 1.2 s on, the catalog changes at 0.5 s and 2.5 s, and the first round of the
// leader leaves work.
func TestRoundsOfTheLeader(t *testing.T) {
	for onChange, want := range map[bool]string{
		false: "1s 2s term-7 2s term-7 3s term-7",
		true:  "0s 500ms 1s 2s term-7 2s term-7 2.5s term-7 3s term-7",
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			c := &catalogReplica{machine: catalog.New(), group: electedGroup{from: start.Add(1200 * time.Millisecond)}}
			time.AfterFunc(500*time.Millisecond, c.agenda.advance)
			time.AfterFunc(2500*time.Millisecond, c.agenda.advance)
			ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
			defer cancel()
			var rounds []string
			led := 0
			c.whileLeading(ctx, leaderWork{
				every: time.Second, onChange: onChange,
				everyNode: func(context.Context) { rounds = append(rounds, time.Since(start).String()) },
				lead: func(_ context.Context, term uint64) bool {
					rounds = append(rounds, fmt.Sprint("term-", term))
					led++
					return led == 1
				},
			})
			if got := strings.Join(rounds, " "); got != want {
				t.Errorf("with onChange %t the rounds are %q, want %q", onChange, got, want)
			}
		})
	}
}
