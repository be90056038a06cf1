package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// The status says who sends notifications, and why nobody does.
func TestStatusOfNotifications(t *testing.T) {
	at := time.Date(2026, 5, 4, 12, 30, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		nodes [3]*notifyJSON
		want  string
	}{
		"not configured":    {[3]*notifyJSON{}, ""},
		"works":             {[3]*notifyJSON{{Receiver: "hook.test"}, {Receiver: "hook.test", Sending: true, LastSuccess: &at}}, "Notifications: n2 tells hook.test, last at 2026-05-04"},
		"fails":             {[3]*notifyJSON{{Receiver: "hook.test", Sending: true, Waiting: 2, WaitingSince: &at, LastError: "no answer"}}, "2 messages waiting since 2026-05-04"},
		"not on the leader": {[3]*notifyJSON{nil, {Receiver: "hook.test"}}, "nobody is told while n1 leads the catalog"},
		"between leaders":   {[3]*notifyJSON{{Receiver: "hook.test"}}, "no node sends at the moment"},
	} {
		s := sixShards()
		for i, n := range c.nodes {
			s.Nodes[i].Notifications = n
		}
		var out strings.Builder
		drawNotifications(&out, cli.Painter{}, s)
		if !strings.Contains(out.String(), c.want) || c.want == "" && out.Len() > 0 {
			t.Errorf("%s: %q", name, out.String())
		}
	}
}
