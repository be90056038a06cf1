// Command spex is the one binary of Spex: the server, a whole cluster for
// development, and every tool and client command. See docs/cli.
package main

import (
	"io"
	"os"
	"time"

	"golang.org/x/term"
	"google.golang.org/grpc/grpclog"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func main() {
	os.Exit(runMain())
}

// quietGRPC keeps gRPC and its gateway from writing to stderr outside the log. Their messages are about
// peers, such as watchers that disconnected, and failed calls return their errors anyway.
// GRPC_GO_LOG_SEVERITY_LEVEL turns the messages on again.
func quietGRPC() {
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	}
}

// runMain exists so that deferred calls run before the process exits.
func runMain() int {
	quietGRPC()
	var hangups hangups
	var ending ending
	ctx, stop := hangups.endContext()
	defer stop()

	a := &cli.App{
		Stdin:     os.Stdin,
		Stdout:    os.Stdout,
		Stderr:    os.Stderr,
		Env:       os.Getenv,
		StdinTTY:  term.IsTerminal(int(os.Stdin.Fd())),
		StdoutTTY: term.IsTerminal(int(os.Stdout.Fd())),
		StderrTTY: term.IsTerminal(int(os.Stderr.Fd())),
		Columns: func() int {
			width, _, err := term.GetSize(int(os.Stdout.Fd()))
			if err != nil {
				return 0
			}
			return width
		},
		Now:        time.Now,
		TakeHangup: hangups.takeOver,
		TakeTime:   ending.takeTime,
	}
	return ending.await(ctx, os.Stderr, func() int { return run(ctx, a, os.Args[1:]) })
}
