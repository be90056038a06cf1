package drill

import (
	"context"
	"errors"
	"fmt"

	"github.com/spexio/spex/client"
)

// Clean deletes the instances of the workload. The specification stays: see Teardown.
func (w *Workload) Clean(ctx context.Context) error {
	w.mu.Lock()
	ids := w.instances
	w.mu.Unlock()
	for _, id := range ids {
		if _, err := w.control.Delete(ctx, id); err != nil {
			return fmt.Errorf("drill: delete the instances of the workload: %w", err)
		}
	}
	return nil
}

// Teardown undoes Setup: it deletes the specification with its model and its deviations. Call it after Clean. While the
// specification has instances, such as those of another drill, it stays, and the error says so.
func (w *Workload) Teardown(ctx context.Context) error {
	if w.control == nil {
		return nil
	}
	name := w.cfg.Spec
	for in, err := range w.control.List(ctx, client.ListFilter{Spec: name}) {
		if err != nil {
			return fmt.Errorf("drill: the specification %s stays: look for its instances: %w", name, err)
		}
		return fmt.Errorf("drill: the specification %[1]s stays, since it still has instances, such as %[2]s. Unless another drill is running, "+
			"run 'spex instance delete --spec %[1]s --where true --yes' and 'spex spec delete %[1]s'", name, in.GetId())
	}
	if _, err := w.control.DeleteSpecification(ctx, name); err != nil && !errors.Is(err, client.ErrSpecificationNotFound) {
		return fmt.Errorf("drill: delete the specification %s: %w", name, err)
	}
	return nil
}
