package drill

import (
	"context"
	"errors"
	"fmt"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/drill/drillkit"
)

// checkPanic is the name of the check that no node of --dev has panicked. Other drills cannot read the logs of the nodes.
const checkPanic = "node-panicked"

// admitCallers creates the token of the workload, and starts the caller with the revoked token.
func (d *drillCluster) admitCallers(ctx context.Context) error {
	admin, err := client.Dial(ctx, d.secrets.Options(client.Options{Addresses: d.addresses()}, d.secrets.Admin))
	if err != nil {
		return err
	}
	defer admin.Close()
	if d.tokens, err = drillkit.CreateTokens(ctx, admin); err != nil {
		return err
	}
	d.revoked = drillkit.NewRevokedCaller(d.tokens.Revoked, d.secrets.Transport())
	for _, p := range d.nodes {
		if err := d.revoked.Call(p.name, p.client); err != nil {
			return err
		}
	}
	return d.revoked.AwaitRefusal(ctx)
}

// panics returns a violation for each node whose log has a panic, recovered or not.
func (d *drillCluster) panics() (found []drill.Violation, err error) {
	for _, p := range d.nodes {
		line, unread := drillkit.FirstPanic(p.log)
		err = errors.Join(err, unread)
		if line != "" {
			found = append(found, drill.Violation{Check: checkPanic, Detail: fmt.Sprintf("node %s: %s", p.name, line)})
		}
	}
	return found, err
}

// explain adds the panics of the nodes to the error of a drill that has ended without a report.
func (d *drillCluster) explain(err error) error {
	found, _ := d.panics() // err matters more than a log that cannot be read
	for _, v := range found {
		err = errors.Join(err, errors.New(v.String()))
	}
	return err
}
