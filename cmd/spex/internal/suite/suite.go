// Package suite runs a command, such as a test suite, against the node of spex dev, and judges the steps that it reports.
package suite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// stopPatience is how long an interrupted command has before it is killed.
const stopPatience = 5 * time.Second

// Options say what to run, and what fails it.
type Options struct {
	// Command is the program with its arguments.
	Command []string

	outboxes        []string
	known           []string
	junit           string
	expireDeadlines bool
	gates           view.Gates
}

// Flags adds the flags to a command.
func (o *Options) Flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.junit, "junit", "", "with a command: also write the result to this `file`, as JUnit XML")
	f.StringArrayVar(&o.outboxes, "outbox", nil, "with a command: deliver and delete the steps in this `table` of the database at DATABASE_URL, and wait until it is empty; "+
		"repeat it for more outboxes, as TABLE@VARIABLE if another variable has the URL")
	f.BoolVar(&o.expireDeadlines, "expire-deadlines", false, "with a command: count the deadlines and timeouts that are open at its end as missed")
	f.StringSliceVar(&o.known, "known", nil, "with a command: the `ids` of deviations and of entries under NOT CHECKED that are known, and do not fail")
	o.gates = view.Gates(triage.WholeGate())
	o.gates.Flags(cmd)
}

// CheckUnused returns an error if a flag is given that needs a command.
func (o *Options) CheckUnused(cmd *cobra.Command) error {
	if len(o.outboxes) > 0 {
		return cli.Usagef("--outbox needs a command: add one after --, or run 'spex ingest --outbox' beside spex dev")
	}
	for _, name := range []string{"junit", "expire-deadlines", "known", "fail-on-unchecked"} {
		if cmd.Flags().Changed(name) {
			return cli.Usagef("--%s needs a command: add one after --", name)
		}
	}
	return nil
}

// Run runs the command, and prints the result. A failure of the command comes before any other error.
func (o *Options) Run(ctx context.Context, a *cli.App, node Node) error {
	if err := node.prepareQueue(); err != nil {
		return err
	}
	relays, err := startRelays(ctx, a, node, o.outboxes)
	defer relays.stop()
	if err != nil {
		return err
	}
	status, err := o.execute(ctx, a, node)
	if err != nil {
		return err
	}
	var failed error
	if status != 0 {
		failed = cli.ChildFailed(o.Command[0], status)
	}
	if ctx.Err() != nil {
		return cmp.Or(failed, ctx.Err())
	}
	err = o.report(ctx, a, node, status, relays)
	if failed != nil && err != nil {
		a.Notef("spex: %v", err)
	}
	return cmp.Or(failed, err)
}

// execute returns the exit status of the command, in the way of a shell.
func (o *Options) execute(ctx context.Context, a *cli.App, node Node) (int, error) {
	cmd := exec.CommandContext(ctx, o.Command[0], o.Command[1:]...)
	cmd.Env = node.environment(os.Environ())
	cmd.Stdin = a.Stdin
	cmd.Stdout = a.Stdout
	cmd.Stderr = a.Stderr
	if a.Options.Output == cli.OutputJSON {
		cmd.Stdout = a.Stderr
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopPatience
	err := cmd.Run()
	if cmd.ProcessState == nil {
		return 0, fmt.Errorf("start the command: %w", err)
	}
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal()), nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

// report judges what the command has sent, and writes the result.
func (o *Options) report(ctx context.Context, a *cli.App, node Node, status int, relays relays) error {
	if err := node.sendQueued(ctx); err != nil {
		return fmt.Errorf("send the steps that the command has left in its queue: %w", err)
	}
	all, err := relays.read(ctx, func() ([]standing, error) { return node.read(ctx, a, o.known) })
	if err != nil {
		return fmt.Errorf("read the deviations: %w", err)
	}
	lists := cli.MapSlice(all, func(s standing) *spexv1.ListDeviationsResponse { return s.list })
	reasons := triage.Decide(triage.Gates(o.gates), scope, lists...)
	result := resultJSON{Status: status, Findings: o.findings(all, reasons)}
	if err := errors.Join(a.Emit(result, o.drawing(all)), o.writeJUnit(result)); err != nil {
		return err
	}
	relays.noteIdle(a)
	if ids := triage.Unmatched(o.known, lists...); len(ids) > 0 {
		a.Notef("This run has nothing that can be known under --known %s.", strings.Join(ids, ","))
	}
	if id := reasons.IDToKnow(); id != "" && reasons.Idle() == "" {
		a.Notef("If an entry may stay, name its id, as in --known %s.", id)
	}
	return result.verdict()
}
