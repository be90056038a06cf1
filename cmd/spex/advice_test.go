package main

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestErrorAdvisesOnce(t *testing.T) {
	sh := newShell(startServer(t))
	t.Chdir(t.TempDir())
	s := session{t, sh}
	s.write("door.yaml", "{name: door, model: specification, transitions: [[shut, open, wide], [wide, close, shut]]}")
	s.write("bare.yaml", "{name: bare, model: learned, on_missing_model: reject, transitions: [[shut, open, wide]]}")
	for _, line := range []string{"spec apply door.yaml bare.yaml", "instance init door d", "instance transition d open --request-id r"} {
		sh.mustRun(t, cli.ExitOK, fields(line)...)
	}
	for line, end := range map[string]string{
		"instance init door d":                         "at seq 2: choose another, or delete that instance first",
		"instance transition d close --request-id r":   "for another request: give every request its own id",
		"instance init gate g":                         `"default": apply it first (see 'spex spec apply' and --namespace)`,
		"spec get door --version 7":                    `"default" (see 'spex spec apply' and --namespace)`,
		"instance transition e open":                   `"default": initialise it first (see 'spex instance list' and --namespace)`,
		"instance get e":                               `"default" (see 'spex instance list' and --namespace)`,
		"instance transition d close --expected-seq 9": "not 9 (see the steps of other writers in 'spex instance get ID')",
		"instance init bare b":                         "one: import a model, or set on_missing_model: learn (see 'spex model --help')",
		"model seal bare":                              "to seal: import one or let it learn first (see 'spex model --help')",
	} {
		sh.mustRun(t, cli.ExitFailed, fields(line)...)
		if said := sh.stderr.String(); !strings.HasSuffix(said, end+"\n") {
			t.Errorf("spex %s: want the end %q of\n%s", line, end, said)
		}
	}
}

// Whatever the reason is, the remedy in the message stays the only one. An error without a reason gets its remedy from the command.
func TestCommandAdvisesOnlyWithoutAReason(t *testing.T) {
	a := &cli.App{Env: func(string) string { return "" }}
	onlyAPlace := regexp.MustCompile(`: mend it( \(see [^,:;?]+\))?$`)
	for number := range typesv1.Reason_name {
		reason := typesv1.Reason(number)
		const message = "it is broken: mend it"
		unknown := &client.Error{Reason: reason, Code: codes.Unimplemented, Message: message}
		late := errors.Join(context.DeadlineExceeded, &client.Error{Reason: reason, Message: message})
		for _, err := range []error{unknown, late} {
			said := a.Describe(err)
			advises := !onlyAPlace.MatchString(said)
			if advises != (reason == typesv1.Reason_REASON_UNSPECIFIED) {
				t.Errorf("%v: %s", reason, said)
			}
		}
	}
}
