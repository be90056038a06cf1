package main

import (
	"context"
	"encoding/json"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/cmd/spex/internal/model"
	"github.com/spexio/spex/cmd/spex/internal/spec"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/feature"
)

// timeOut runs a command that meets an obstacle until its --timeout ends, and returns its output. On a busy machine the time may
// end before the command comes to the obstacle, and then it runs again with more.
func (s *shell) timeOut(t *testing.T, obstacle string, args ...string) string {
	t.Helper()
	for timeout := 200 * time.Millisecond; ; timeout *= 2 {
		out := s.mustRun(t, cli.ExitFailed, append(args, "--timeout", timeout.String())...)
		if strings.Contains(s.stderr.String(), obstacle) || timeout > 20*time.Second {
			return out
		}
	}
}

// If no server listens, the message is one line with the address and what to do.
func TestUnreachableServer(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := lis.Addr().String()
	lis.Close()
	sh := newShell(nil)
	sh.timeOut(t, "connection refused", "cluster", "status", "--addr", addr)
	got := sh.stderr.String()
	if want := "spex: no server answers at " + addr + " (dial tcp " + addr + ": connect: connection refused; start one "; !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 1 {
		t.Errorf("stderr %q, want one line with %q", got, want)
	}
}

func TestInterrupted(t *testing.T) {
	sh := newShell(startServer(t))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &sh.stdout, Stderr: &sh.stderr, Env: func(k string) string { return sh.env[k] }}
	if code := run(ctx, a, []string{"spec", "list"}); code != cli.ExitFailed {
		t.Errorf("status %d", code)
	}
	if got := sh.stderr.String(); got != "spex: interrupted\n" {
		t.Errorf("stderr %q", got)
	}
}

func TestHelpAndVersion(t *testing.T) {
	sh := newShell(startServer(t))
	for _, args := range [][]string{{}, {"--help"}, {"spec", "--help"}, {"help", "replay"}, {"completion", "bash"}} {
		if out := sh.mustRun(t, cli.ExitOK, args...); len(out) < 200 || sh.stderr.Len() > 0 {
			t.Errorf("%v: %d bytes on stdout, stderr %q", args, len(out), sh.stderr.String())
		}
	}
	var v versionJSON
	if err := json.Unmarshal([]byte(sh.mustRun(t, cli.ExitOK, "version", "--server", "-o", "json")), &v); err != nil {
		t.Fatal(err)
	}
	if v.Version == "" || v.GoVersion == "" || v.Server == nil || v.Server.Version != "v9.8.7" || v.Server.FeatureLevel != feature.Newest {
		t.Errorf("version %+v", v)
	}
	if out := sh.mustRun(t, cli.ExitOK, "version"); !strings.HasPrefix(out, "spex ") {
		t.Errorf("version %q", out)
	}
}

// Only terminals get colours, and none if NO_COLOR is set.
func TestColours(t *testing.T) {
	fake := startFake(t)
	for _, tc := range []struct {
		tty  bool
		env  map[string]string
		want bool
	}{
		{false, nil, false},
		{true, nil, true},
		{true, map[string]string{"NO_COLOR": "1"}, false},
		{true, map[string]string{"TERM": "dumb"}, false},
	} {
		sh := newShell(fake)
		sh.tty = tc.tty
		for k, v := range tc.env {
			sh.env[k] = v
		}
		plain := sh.mustRun(t, cli.ExitOK, "cluster", "status")
		if got := strings.Contains(plain, "\x1b["); got != tc.want {
			t.Errorf("terminal %v, %v: colours %v, want %v", tc.tty, tc.env, got, tc.want)
		}
		if json := sh.mustRun(t, cli.ExitOK, "cluster", "status", "-o", "json"); strings.Contains(json, "\x1b[") {
			t.Error("colours in JSON")
		}
	}
}

// Answers without content give empty lists and maps, never null.
func TestJSONTypesHaveNoNullLists(t *testing.T) {
	for _, v := range []any{
		instance.InstanceToJSON(nil), spec.SpecInfoToJSON(nil), view.ModelToJSON(nil), model.ModelContentToJSON(nil),
	} {
		rv := reflect.ValueOf(v)
		for i := range rv.NumField() {
			f := rv.Field(i)
			if (f.Kind() == reflect.Slice || f.Kind() == reflect.Map) && f.IsNil() {
				t.Errorf("%T.%s is null", v, rv.Type().Field(i).Name)
			}
		}
	}
}
