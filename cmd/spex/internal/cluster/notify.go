package cluster

import (
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// notifyJSON states how a node tells a receiver about deviations and timeouts.
type notifyJSON struct {
	Receiver     string     `json:"receiver"`      // the host of the receiver
	Sending      bool       `json:"sending"`       // this node is the one that sends
	LastSuccess  *time.Time `json:"last_success"`  // when the receiver last accepted a message
	LastFailure  *time.Time `json:"last_failure"`  // when an attempt last failed
	LastError    string     `json:"last_error"`    // why it failed
	Waiting      uint32     `json:"waiting"`       // messages that wait
	WaitingSince *time.Time `json:"waiting_since"` // since when
}

// notifyToJSON returns nil for a node without a receiver.
func notifyToJSON(n *typesv1.Notifications) *notifyJSON {
	if n == nil {
		return nil
	}
	at := func(t *timestamppb.Timestamp) *time.Time {
		if t == nil {
			return nil
		}
		v := t.AsTime()
		return &v
	}
	return &notifyJSON{
		Receiver: n.GetReceiver(), Sending: n.GetSending(), LastSuccess: at(n.GetLastSuccess()), LastFailure: at(n.GetLastFailure()),
		LastError: n.GetLastError(), Waiting: n.GetWaiting(), WaitingSince: at(n.GetWaitingSince()),
	}
}

// drawNotifications writes who tells about deviations and timeouts, and whether that works. It writes nothing if no
// node has a receiver.
func drawNotifications(w io.Writer, p cli.Painter, s StatusJSON) {
	configured := false
	for _, n := range s.Nodes {
		if n.Notifications == nil {
			continue
		}
		configured = true
		if !n.Notifications.Sending {
			continue
		}
		state, style := notifyState(n.Notifications), cli.Good
		if n.Notifications.LastError != "" {
			style = cli.Bad
		}
		cli.Printf(w, "%s: %s tells %s%s\n", p.Paint(style, "Notifications"), nodeLabel(n.ID, n.Name), n.Notifications.Receiver, state)
		return
	}
	if !configured {
		return
	}
	for _, n := range s.Nodes {
		if n.ID == s.Catalog.Leader && n.Reachable && n.Notifications == nil {
			cli.Printf(w, "%s: nobody is told while %s leads the catalog: it has no --notify-url.\n", p.Paint(cli.Bad, "Notifications"), nodeLabel(n.ID, n.Name))
			return
		}
	}
	cli.Printf(w, "%s: no node sends at the moment.\n", p.Paint(cli.Warn, "Notifications"))
}

func notifyState(n *notifyJSON) string {
	text := ""
	if n.LastSuccess != nil {
		text = ", last at " + cli.ShowSecond(*n.LastSuccess)
	}
	if n.Waiting > 0 {
		text += fmt.Sprintf("; %s since %s", cli.Plural(int(n.Waiting), "message")+" waiting", cli.ShowSecond(*n.WaitingSince))
	}
	if n.LastError != "" {
		text += ": " + n.LastError
	}
	return text
}
