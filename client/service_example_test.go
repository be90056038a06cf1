package client_test

import (
	"context"
	"database/sql"
	"log/slog"

	"github.com/spexio/spex/client"
)

var orderYAML []byte // with //go:embed order.yaml

var shopDB *sql.DB // from sql.Open

// dialSpex is for the start of the service. It does not wait for Spex.
func dialSpex() (*client.Client, error) {
	spex, err := client.Dial(context.Background(), client.Options{
		Addresses: []string{"spex-1:7300", "spex-2:7300", "spex-3:7300"},
		// What has no answer yet waits here, also while the service is down.
		Async: client.Async{Dir: "/var/lib/shop/spex"},
		// The service hears here of steps that deviate, of timeouts, and of steps that are not stored.
		Handler: func(_ context.Context, e *client.Event) error {
			slog.Warn("spex", "operation", e.Operation, "order", e.ID, "action", e.Action, "state", e.State,
				"conformance", e.Response.GetConformance(), "why", e.Response.GetExplanation(), "error", e.Err)
			return e.Err
		},
	})
	if err != nil {
		return nil, err
	}
	// Each release of the service is judged by the specification that it comes with.
	return spex, spex.ApplyYAMLAsync("order.yaml", orderYAML)
}

// pay is one of the service's own functions. It waits for its database, and not for Spex.
func pay(ctx context.Context, db *sql.DB, spex *client.Client, order string) error {
	const update = "UPDATE orders SET status = 'paid', version = version + 1 WHERE id = $1 RETURNING version"
	var version uint64
	if err := db.QueryRowContext(ctx, update, order).Scan(&version); err != nil {
		return err
	}
	_ = spex.TransitionAsync(ctx, order, "pay", "paid", client.WithVersion(version)) // the Handler hears of errors
	return nil
}

// A service that goes on as if nothing had happened while Spex is away.
// See docs/clients.md#what-an-outage-costs for the limits.
func Example_service() {
	spex, err := dialSpex()
	if err != nil {
		slog.Error("the options are wrong, or another process has the directory", "error", err)
		return
	}
	defer spex.Close() // what waits is sent after the next start
	if err := pay(context.Background(), shopDB, spex, "order-1"); err != nil {
		slog.Error("the order is not paid", "error", err)
	}
}
