//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"time"

	"github.com/spexio/spex/internal/drill/drillkit"
)

// secure makes the files with which the nodes run as in production: with TLS and tokens.
func (a *arena) secure() {
	a.t.Helper()
	var hosts []string
	for n := 1; n < 255; n++ { // hosts are added, and move
		hosts = append(hosts, fmt.Sprintf("%s%d", a.net.prefix, n))
	}
	secrets, err := drillkit.NewSecrets(a.dir, "spex", hosts...)
	if err != nil {
		a.t.Fatal(err)
	}
	a.secrets, a.token = secrets, secrets.Admin
}

// admitCallers connects the admin, gives all later clients a token of the catalog, and starts a caller that sends a revoked
// token to every node until the test ends. The nodes must serve.
func (a *arena) admitCallers() {
	a.t.Helper()
	// For many calls of an admin a node first asks all others, and waits two seconds for one that is silent.
	a.admin = a.connectWith(a.token, 5*time.Second, a.nodes...)
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	tokens, err := drillkit.CreateTokens(ctx, a.dial())
	if err != nil {
		a.t.Fatal(err)
	}
	a.token = tokens.Service
	a.revoked = drillkit.NewRevokedCaller(tokens.Revoked, a.secrets.Transport())
	a.t.Cleanup(func() { a.t.Logf("%d calls with a revoked token were refused", a.revoked.Stop()) })
	for _, nd := range a.nodes {
		a.sendRevoked(nd)
	}
	if err := a.revoked.AwaitRefusal(ctx); err != nil {
		a.t.Fatal(err)
	}
}

// sendRevoked has the caller with the revoked token, if it runs, call a node at its present address.
func (a *arena) sendRevoked(nd *node) {
	a.t.Helper()
	if a.revoked == nil {
		return
	}
	if err := a.revoked.Call(nd.name, nd.client); err != nil {
		a.t.Fatal(err)
	}
}
