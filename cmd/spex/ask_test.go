package main

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDeletingASpecificationAsksPeople: the command asks for confirmation at a terminal, and does not
// ask a script.
func TestDeletingASpecificationAsksPeople(t *testing.T) {
	long.InGate(t)
	t.Chdir("testdata/files")
	for _, tc := range []struct {
		name, answer string
		tty          bool
		args         []string
		status       int
		asked        bool
	}{
		{name: "a script", status: cli.ExitOK},
		{name: "yes", tty: true, answer: "yes\n", status: cli.ExitOK, asked: true},
		{name: "y", tty: true, answer: " Y \n", status: cli.ExitOK, asked: true},
		{name: "no", tty: true, answer: "n\n", status: cli.ExitNo, asked: true},
		{name: "return", tty: true, answer: "\n", status: cli.ExitNo, asked: true},
		{name: "the end of the input", tty: true, answer: "", status: cli.ExitNo, asked: true},
		{name: "--yes", tty: true, args: []string{"--yes"}, status: cli.ExitOK},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := startServer(t)
			sh := newShell(s)
			sh.mustRun(t, cli.ExitOK, "spec", "apply", "order.yaml")
			sh.mustRun(t, cli.ExitOK, "instance", "init", "order", "o1")
			settle(t, s)
			sh.person, sh.stdin = tc.tty, tc.answer
			sh.mustRun(t, tc.status, append([]string{"spec", "delete", "order"}, tc.args...)...)
			said := sh.stderr.String()
			if strings.Contains(said, `Delete the specification "order" of the namespace "default"? [y/N]`) != tc.asked {
				t.Errorf("stderr is %q", said)
			}
			for _, want := range []string{"learning model of 1 transition", "1 instance stays"} {
				if !strings.Contains(said, want) {
					t.Errorf("%q is not said: %q", want, said)
				}
			}
			left := strings.Contains(sh.mustRun(t, cli.ExitOK, "spec", "list"), "order")
			if left != (tc.status == cli.ExitNo) {
				t.Errorf("the specification is there afterwards: %v", left)
			}
		})
	}
}

// A deletion that the servers refuse deletes nothing, and the command does not list anything either.
func TestARefusedDeletionListsNothing(t *testing.T) {
	t.Chdir("testdata/files")
	sh := newShell(withFault(t, startServer(t), func(req any, serve func() (any, error)) (any, error) {
		if _, ok := req.(*spexv1.DeleteSpecificationRequest); ok {
			return nil, refusal(codes.PermissionDenied, typesv1.Reason_REASON_PERMISSION_DENIED, "the caller lacks the role owner")
		}
		return serve()
	}))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", "order.yaml")
	sh.mustRun(t, cli.ExitFailed, "spec", "delete", "order")
	if said := sh.stderr.String(); strings.Contains(said, "goes with") || !strings.Contains(said, "role owner") {
		t.Errorf("stderr is %q", said)
	}
}
