package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// withoutInstances is an engine that refuses every step.
type withoutInstances struct{ client.Engine }

func (withoutInstances) Close() error { return nil }

func (withoutInstances) Transition(_ context.Context, r *spexv1.TransitionRequest) (*spexv1.StepResponse, error) {
	return nil, &client.Error{Reason: typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, Message: "there is no instance " + r.Id}
}

// refusedSteps returns a directory with a refused step of each instance.
func refusedSteps(t *testing.T, ids ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	m, err := client.NewManager(withoutInstances{}, client.ManagerOptions{Async: client.Async{Dir: dir}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for _, id := range ids {
		if err := errors.Join(m.TransitionAsync(t.Context(), id, "pay", "paid"), m.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestRefused(t *testing.T) {
	dir, sh := refusedSteps(t, "a", "b", "c"), newShell(nil)
	sh.env["SPEX_ADDR"] = startHostile(t) // it stores every step
	for _, tt := range []struct {
		args   string
		status int
		want   string
	}{
		{"list", cli.ExitOK, "3 steps with INSTANCE_IDENTIFIER_NOT_FOUND. The first: there is no instance a"},
		{"list --reason invalid_argument -o json", cli.ExitOK, `"steps": []`},
		{"list --reason gone", cli.ExitUsage, "is unknown"},
		{"discard", cli.ExitUsage, "removes 3 steps"},
		{"discard --namespace other --yes", cli.ExitOK, "Discarded 0 steps."},
		{"discard --instance a --yes", cli.ExitOK, "Discarded 1 step."},
		{"send --request-id other", cli.ExitOK, "Stored 0 of 0 steps."},
		{"send", cli.ExitOK, "Stored 2 of 2 steps."},
		{"list", cli.ExitOK, "No refused steps."},
	} {
		sh.mustRun(t, tt.status, append(strings.Fields("refused "+tt.args), dir)...)
		if got := sh.stdout.String() + sh.stderr.String(); !strings.Contains(got, tt.want) {
			t.Errorf("%s: want %q in\n%s", tt.args, tt.want, got)
		}
	}
	if sh.run(t, "refused", "list", t.TempDir()) == cli.ExitOK {
		t.Error("a wrong directory looks like one without refused steps")
	}
}
