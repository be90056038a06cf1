package model

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// forbiddenFlags are the flags for transitions that the specification forbids. A command refuses
// such transitions unless the flags name a responsible owner and a reason.
type forbiddenFlags struct {
	force         bool
	owner, reason string
}

func (f *forbiddenFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.force, "force", false, "accept steps that the specification forbids; needs --owner and --reason")
	cmd.Flags().StringVar(&f.owner, "owner", "", "with --force: who is responsible for accepting these steps")
	cmd.Flags().StringVar(&f.reason, "reason", "", "with --force: why these steps are accepted")
}

func (f *forbiddenFlags) ask() (*spexv1.Forbidden, error) {
	switch {
	case !f.force && (f.owner != "" || f.reason != ""):
		return nil, cli.Usagef("--owner and --reason go with --force")
	case !f.force:
		return &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_REFUSE}, nil
	case f.owner == "" || f.reason == "":
		return nil, cli.Usagef("--force needs --owner and --reason: name who is responsible for accepting forbidden steps, and why")
	}
	return &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_ACCEPT, Owner: f.owner, Reason: f.reason}, nil
}

// refusalText returns the message of a server that refused a model. The message lists transitions in lines
// of their own. No server accepts a name with a line break.
func refusalText(err error) cli.Painted {
	var e *client.Error
	if errors.As(err, &e) {
		return cli.Painted(safetext.Lines(steptext.Prose(e.Message)))
	}
	return cli.Sprintf("%v", err)
}

// drawForbidden lists accepted transitions that the specification forbids.
func drawForbidden(w io.Writer, name string, list []view.TransitionJSON) {
	for _, t := range list {
		cli.Printf(w, "%s: accepted, though the specification forbids it: %s\n", name, view.ShowTransition(t.From, t.Action, t.To))
	}
}
