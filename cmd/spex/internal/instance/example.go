package instance

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/examples"
	"github.com/spexio/spex/internal/spec"
)

// exampleJSON is an instance as an example for `spex spec test`.
type exampleJSON struct {
	Example string `json:"example"` // the text of the run
	Problem string `json:"problem"` // why the run fails against the instance's version of the specification; empty if it passes
}

// printExample prints an instance as a run. A history need not show all that the cluster knew, so the run is played first.
func printExample(ctx context.Context, a *cli.App, c *client.Client, id string, stale bool) error {
	got, history, err := readHistory(ctx, c, id, stale)
	if err != nil {
		return err
	}
	in := got.GetInstance()
	stored, _, err := c.GetSpecification(ctx, in.GetSpec(), in.GetSpecVersion())
	if err != nil {
		return err
	}
	s, err := spec.FromProto(stored)
	if err != nil {
		return fmt.Errorf("read version %d of the specification %q: %w", in.GetSpecVersion(), in.GetSpec(), err)
	}
	out := exampleJSON{Example: examples.Write(in, history, s)}
	out.Problem = problemOf(out.Example, s)
	if described := InstanceToJSON(in); hasDoubt(described.NotChecked, doubtLacks, doubtHeld) {
		a.Warnf("%s has missing or held steps, which the example does not show: add them by hand", id)
	} else if len(described.NotChecked) > 0 {
		a.Warnf("%s is not fully checked, so compare the example with what has happened: %s", id, strings.Join(described.doubtLabels(), ", "))
	}
	if out.Problem != "" {
		hint := "'spex spec test' shows where"
		if in.GetAdopted() {
			hint = "write the steps before the adoption in place of its first line"
		}
		a.Warnf("the example fails as it stands: %s (%s)", out.Problem, hint)
	}
	if a.Options.Output == cli.OutputJSON {
		return cli.WriteJSON(a.Stdout, out)
	}
	return a.WriteDocument(func(w io.Writer) error {
		_, err := w.Write([]byte(out.Example))
		return err
	})
}

// problemOf returns why the one run of a text fails, or "".
func problemOf(text string, s *spec.Specification) string {
	runs, err := examples.Parse("the example", 1, text, s)
	if err != nil {
		return err.Error()
	}
	player, err := examples.NewPlayer(s)
	if err != nil {
		return err.Error()
	}
	return player.Play(runs[0]).Problem
}
