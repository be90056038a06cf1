package serve

import (
	"errors"
	"log/slog"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/node/memwatch"
)

// TestHTTPPortsOfDev: the nodes use consecutive ports. The system chooses the ports if it also chooses
// those of gRPC, or if port 0 is given.
func TestHTTPPortsOfDev(t *testing.T) {
	for _, tc := range []struct {
		http  string
		given bool
		grpc  int
		want  []string
	}{
		{defaultHTTPAddr, false, 7300, []string{"127.0.0.1:7380", "127.0.0.1:7381"}},
		{defaultHTTPAddr, false, 0, []string{"127.0.0.1:0", "127.0.0.1:0"}},
		{defaultHTTPAddr, true, 0, []string{"127.0.0.1:7380", "127.0.0.1:7381"}},
		{"[::1]:0", true, 7300, []string{"[::1]:0", "[::1]:0"}},
		{"", true, 7300, []string{"", ""}},
	} {
		o := &devOptions{httpListen: tc.http, httpGiven: tc.given}
		if err := o.httpPorts(tc.grpc); err != nil {
			t.Errorf("%+v: %v", tc, err)
			continue
		}
		if got := []string{o.httpAddress(0), o.httpAddress(1)}; !slices.Equal(got, tc.want) {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
	var usage *cli.UsageError
	if err := (&devOptions{httpListen: "8080"}).httpPorts(0); !errors.As(err, &usage) {
		t.Errorf("a port without a host: %v", err)
	}
}

// The nodes of spex dev watch the memory of their process, and share it.
func TestNodesOfDevWatchTheMemory(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	o := memoryOptions{limits: memwatch.DefaultLimits()}
	for _, c := range o.watch(slog.New(slog.DiscardHandler), 3) {
		if c.Measure == nil {
			t.Skip("the memory of this machine is unknown")
		}
		if all, err := c.Measure(); err != nil || c.TotalBytes != all.TotalBytes/3 || c.Limits != o.limits {
			t.Errorf("%d of %d bytes, %v", c.TotalBytes, all.TotalBytes, err)
		}
	}
}
