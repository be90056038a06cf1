package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// headlessEnv is the default of --headless-service. The chart sets the variable, which images without the flag ignore.
const headlessEnv = "SPEX_HEADLESS_SERVICE"

// shrinkUnasked decides about a cluster that could not be asked, for the reason cause. It succeeds if no pod would go: a
// hook must not hold up the change that creates or repairs the cluster.
func shrinkUnasked(ctx context.Context, a *cli.App, service string, to int, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, max(a.Options.Timeout, cli.MinAttempt))
	defer cancel()
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", service)
	if err := checkNoPodGoes(addresses, err, to); err != nil {
		return fmt.Errorf("%s: %w: %w", service, err, cause)
	}
	a.Warnf("the cluster could not be asked: %v", cause)
	return a.Emit([]NodeChangeJSON{}, func(w io.Writer, _ cli.Painter) {
		cli.Printf(w, "%s has no more than %s: there is nothing to do.\n", service, cli.Plural(to, "pod"))
	})
}

// checkNoPodGoes reads the result of looking up a headless service. A pod may have an address of each family.
func checkNoPodGoes(addresses []netip.Addr, lookup error, to int) error {
	if dns, ok := errors.AsType[*net.DNSError](lookup); lookup != nil && (!ok || !dns.IsNotFound) {
		return fmt.Errorf("the pods cannot be counted (%w), and the cluster cannot be asked", lookup)
	}
	v4 := 0
	for _, a := range addresses {
		if a.Unmap().Is4() {
			v4++
		}
	}
	if pods := max(v4, len(addresses)-v4); pods > to {
		return fmt.Errorf("%d of %d pods would go with their replicas, so repair the cluster first. It cannot be asked", pods-to, pods)
	}
	return nil
}
