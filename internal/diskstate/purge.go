package diskstate

import "context"

// Purge returns when the files have nothing of the instances that were removed before the call, nor of those that a split has
// moved to another shard. It may rewrite much of the state. It fails if Restore replaces the state meanwhile, and can be
// repeated.
func (m *Machine) Purge(ctx context.Context) error {
	for more := true; more; {
		var err error
		if more, err = m.shard.Sweep(); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	if err := m.Checkpoint(ctx); err != nil {
		return err
	}
	return m.store.Load().Purge(ctx)
}
