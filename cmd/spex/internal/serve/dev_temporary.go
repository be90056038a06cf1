package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/suite"
)

// WithTemporaryNode runs an empty node on free ports of loopback while f runs. dir has the node's data, and is removed at the end.
func WithTemporaryNode(ctx context.Context, a *cli.App, f func(node suite.Node, dir string) error) (err error) {
	dir, err := os.MkdirTemp("", "spex-check-")
	if err != nil {
		return fmt.Errorf("create a directory for the data: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	a.EndsSlowly("removing the temporary data", nil)
	logger := slog.New(slog.NewTextHandler(a.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	nodes, err := startDevNodes(a, &devOptions{nodes: 1, shards: 1, httpFirst: -1}, "127.0.0.1", 0, dir, logger)
	defer func() { err = errors.Join(err, closeAll(nodes)) }()
	if err != nil {
		return err
	}
	if err := nodes[0].Ready(ctx); err != nil {
		return err
	}
	return f(suite.Node{Addr: nodes[0].Addr()}, dir)
}
