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
	store := m.store.Load()
	removed := store.Removed()
	if err := m.Checkpoint(ctx); err != nil {
		return err
	}
	if err := store.Purge(ctx); err != nil {
		return err
	}
	return store.Reclaimed(removed)
}

// Removed returns about how many bytes of instances, before compression, were removed since the last Purge. It survives a restart,
// and does not wait.
func (m *Machine) Removed() int64 { return m.store.Load().Removed() }
