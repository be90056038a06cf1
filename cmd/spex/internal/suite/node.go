package suite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// patience bounds a call to the node, and the wait for pending verdicts.
const patience = time.Minute

// Node says how to reach a node of spex dev.
type Node struct {
	// Addr is for gRPC, and URL for HTTP.
	Addr, URL string
	// TLS is nil for plain text.
	TLS *client.TLSFiles
	// QueueDir is where the clients for TypeScript and Python keep the steps that they have not sent yet.
	QueueDir string
}

// ofOtherCluster are the variables with which the user reaches another cluster.
var ofOtherCluster = []string{"SPEX_CA", "SPEX_CERT", "SPEX_KEY", "SPEX_SERVER_NAME", "SPEX_TOKEN", "SPEX_TOKEN_FILE"}

// environment changes an environment so that clients use the node.
func (n Node) environment(env []string) []string {
	env = slices.DeleteFunc(env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(ofOtherCluster, name) || name == "SPEX_DISABLED"
	})
	if n.TLS != nil {
		env = append(env, "SPEX_CA="+n.TLS.CA)
	}
	return append(env, "SPEX_ADDR="+n.Addr, "SPEX_URL="+n.URL, "SPEX_QUEUE_DIR="+n.QueueDir)
}

// Dial returns a client of the node.
func (n Node) Dial(ctx context.Context, namespace string) (*client.Client, error) {
	return client.Dial(ctx, client.Options{Addresses: []string{n.Addr}, Namespace: namespace, TLSFiles: n.TLS, Timeout: patience})
}

// Apply applies specifications.
func (n Node) Apply(ctx context.Context, a *cli.App, specs []*spec.Specification) error {
	if len(specs) == 0 {
		return nil
	}
	c, err := n.Dial(ctx, a.Namespace())
	if err != nil {
		return err
	}
	defer c.Close()
	for _, s := range specs {
		message := s.Request()
		if _, err := c.ApplyWith(ctx, message, &spexv1.ApplyOptions{Deliberate: true, WithoutRollout: true}); err != nil {
			return fmt.Errorf("apply %s: %w", message.GetName(), err)
		}
	}
	return nil
}

// standing is how a namespace stands after the command.
type standing struct {
	namespace string
	list      *spexv1.ListDeviationsResponse
	// open has the instances that still have time for something.
	open map[awaited][]string
}

// awaited names the deadline of a rule, or the timeout of a state.
type awaited struct{ spec, name string }

// read returns the standing of every namespace, since tests may make their own. It marks the known ids first.
func (n Node) read(ctx context.Context, a *cli.App, known []string) ([]standing, error) {
	c, err := n.Dial(ctx, a.Namespace())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	namespaces, err := c.Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	if failures := namespaces.GetFailures(); len(failures) > 0 {
		return nil, fmt.Errorf("list the namespaces: %s", failures[0].GetError().GetMessage())
	}
	names := cli.MapSlice(namespaces.GetNamespaces(), (*spexv1.NamespaceInfo).GetName)
	var all []standing
	for _, name := range append(names, namespaces.GetWithoutSpecs()...) {
		s, err := n.readNamespace(ctx, a.InNamespace(name), known)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// readNamespace does not wait for findings to settle: the command has ended, so no late step can come.
func (n Node) readNamespace(ctx context.Context, a *cli.App, known []string) (standing, error) {
	s := standing{namespace: a.Namespace(), open: map[awaited][]string{}}
	c, err := n.Dial(ctx, s.namespace)
	if err != nil {
		return s, err
	}
	defer c.Close()
	if err := view.AwaitOutboxes(ctx, a, c); err != nil {
		return s, err
	}
	// The instances come first, so that a deadline which passes meanwhile is in the list.
	for in, err := range c.List(ctx, client.ListFilter{PageSize: client.MaxPage}) {
		if err != nil {
			return s, err
		}
		for _, deadline := range view.OpenDeadlines(in) {
			key := awaited{in.GetSpec(), fmt.Sprintf("the deadline of rule %q", deadline.Rule)}
			if deadline.Rule == "" {
				key.name = fmt.Sprintf("the timeout of state %q", in.GetState())
			}
			s.open[key] = append(s.open[key], in.GetId())
		}
	}
	s.list, err = FinalList(ctx, a, c, known)
	return s, err
}

// FinalList returns the deviations of a node to which no more steps come. It marks the ids of --known first.
func FinalList(ctx context.Context, a *cli.App, c *client.Client, known []string) (*spexv1.ListDeviationsResponse, error) {
	list, err := judgedList(ctx, a, c)
	mark := triage.KnownRequest(list, known, "--known")
	if err != nil || mark == nil {
		return list, err
	}
	if _, err := c.MarkDeviations(ctx, mark); err != nil {
		return nil, err
	}
	return judgedList(ctx, a, c)
}

// judgedList returns the deviations once no verdict is pending.
func judgedList(ctx context.Context, a *cli.App, c *client.Client) (*spexv1.ListDeviationsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	req := &spexv1.ListDeviationsRequest{WithDue: true, Limit: api.MaxDeviations, Order: spexv1.DeviationOrder_DEVIATION_ORDER_WORST}
	pending := func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Pending }
	for {
		list, err := view.ListDeviations(ctx, a, c, req)
		if err != nil || !slices.ContainsFunc(list.GetBlindSpots(), pending) {
			return list, err
		}
		if err := signal.Sleep(ctx, 50*time.Millisecond); err != nil {
			return list, err
		}
	}
}
