package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// hold waits while a fault lasts. It returns an error if a node that should be dead or
// suspended still answers: then the fault did not hit it, whatever the Breaker reports.
// before is the status of the cluster just before the fault, or nil.
func (w *Workload) hold(ctx context.Context, f Fault, before *spexv1.GetStatusResponse, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	alive := false
	switch {
	case f.Service:
	case f.Kind == Kill:
		alive = w.neverMissed(ctx, f.Node)
	case f.Kind == Pause:
		alive = w.answers(ctx, f.Node, before)
	}
	<-ctx.Done()
	if alive {
		return fmt.Errorf("%s still answered, so the %s hit another process, or none: check that the process id, or the command, belongs to %s", f.Node, f.Kind, f.Node)
	}
	return nil
}

// neverMissed polls the status of the cluster until it shows the node as unreachable, or
// ctx ends. It reports whether every status showed the node as reachable. It must poll,
// since something may restart a killed node at once, long before ctx ends.
func (w *Workload) neverMissed(ctx context.Context, node string) bool {
	answers := 0
	for ctx.Err() == nil {
		if st, err := w.status(ctx); err == nil {
			if !slices.ContainsFunc(st.GetNodes(), func(n *spexv1.NodeStatus) bool { return n.GetName() == node && n.GetReachable() }) {
				return false
			}
			answers++
		}
		_ = signal.Sleep(ctx, wholePause)
	}
	return answers > 0
}

// answers asks a node directly whether it answers. The other nodes would notice its silence
// only after some seconds.
func (w *Workload) answers(ctx context.Context, node string, before *spexv1.GetStatusResponse) bool {
	i := slices.IndexFunc(before.GetNodes(), func(n *spexv1.NodeStatus) bool { return n.GetName() == node && n.GetClientAddress() != "" })
	if i < 0 {
		return false
	}
	o := w.cfg.Options
	o.Addresses, o.Namespace, o.AttemptTimeout = []string{before.GetNodes()[i].GetClientAddress()}, w.cfg.Namespace, -1
	c, err := w.cfg.Dial(ctx, o)
	if err != nil {
		return false
	}
	defer c.Close()
	st, err := c.Status(ctx, false)
	// Another node may have this address now.
	return err == nil && ctx.Err() == nil && st.GetNodeId() == before.GetNodes()[i].GetId()
}
