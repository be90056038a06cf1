package cluster

import (
	"context"
	"errors"
	"sync"
)

// maxTransfers is how many leaderships a node moves at a time. Each transfer costs its
// group a pause, and the pause grows with the transfers that share processors and disk.
const maxTransfers = 2

// Retire moves the leadership of every group that this node leads to another
// node, a few at a time. It returns when the node leads nothing, or with an error for
// each group whose leadership it could not move before ctx ended. The node continues to
// serve and forwards requests, but it reports that it accepts no leadership: a transfer
// to a node that then stops would hold up the group for an election timeout.
// The caller closes the node next.
func (n *Node) Retire(ctx context.Context) error {
	n.retiring.Store(true)
	n.setNotReady("it is stopping")
	var (
		work sync.WaitGroup
		mu   sync.Mutex // guards errs
		errs []error
	)
	places := make(chan struct{}, maxTransfers)
	for _, g := range n.host.Groups() {
		places <- struct{}{}
		work.Go(func() {
			defer func() { <-places }()
			if err := handOverGroup(ctx, g); err != nil {
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, err)
			}
		})
	}
	work.Wait()
	return errors.Join(errs...)
}

// handOverGroup moves the leadership of one group.
func handOverGroup(ctx context.Context, g group) error {
	if _, known := g.Leader(); !known {
		return nil // a group without a majority would keep the node from stopping in time
	}
	if err := g.HandOver(ctx); err != nil {
		return err
	}
	// Commands that arrived during the transfer wait until this node knows the new leader, so
	// handOverGroup waits for that too.
	for {
		changed := g.Changes()
		if _, known := g.Leader(); known {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil // this node no longer leads; the others elect a leader without it
		}
	}
}
