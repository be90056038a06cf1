//go:build unix

package launch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// childEnv turns the test binary into the process under test. With "ends" it ends at once. With "serves" it ends at
// SIGTERM, and ignores SIGHUP.
const childEnv = "SPEX_LAUNCH_CHILD"

func TestMain(m *testing.M) {
	role := os.Getenv(childEnv)
	if role == "" {
		os.Exit(m.Run())
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	signal.Ignore(syscall.SIGHUP)
	fmt.Fprintln(os.Stderr, "err")
	fmt.Println("out")
	if role == "serves" {
		<-stop
	}
	os.Exit(3)
}

func child(role string) *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+role)
	return cmd
}

// serving returns a process that has set up its signals.
func serving(t *testing.T) *Process {
	t.Helper()
	line := make(chan string, 1)
	p := StartFor(t, child("serves"), Options{Log: filepath.Join(t.TempDir(), "log"), Line: func(s string) { line <- s }})
	select {
	case <-line:
	case <-p.Done():
		t.Fatal(p.WithLog(p.Err()))
	}
	return p
}

func TestOutputAndHooks(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	<-StartFor(t, child("ends"), Options{Log: log}).Done()
	var calls []string
	<-StartFor(t, child("ends"), Options{
		Log:   log,
		Start: func(cmd *exec.Cmd) error { calls = append(calls, "start"); return cmd.Start() },
		Line:  func(line string) { calls = append(calls, line) },
		Ended: func() { calls = append(calls, "ended") },
	}).Done()
	if !slices.Equal(calls, []string{"start", "out", "ended"}) {
		t.Errorf("called %q", calls)
	}
	if text, err := os.ReadFile(log); err != nil || string(text) != "err\nout\nerr\n" {
		t.Errorf("the log of both runs is %q, %v", text, err)
	}
}

func TestStop(t *testing.T) {
	p := serving(t)
	if !p.Running() || p.Err() != nil || p.State() != nil {
		t.Errorf("before its end: running %v, %v, %v", p.Running(), p.Err(), p.State())
	}
	if err := p.Stop(syscall.SIGTERM, time.Minute); err != nil || p.Err() == nil || p.State().ExitCode() != 3 {
		t.Errorf("stopped with %v: %v, %v", err, p.Err(), p.State())
	}
	if err := p.Stop(syscall.SIGTERM, time.Minute); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("stopped twice: %v", err)
	}
}

func TestStopKillsWhatDoesNotEnd(t *testing.T) {
	p := serving(t)
	if err := p.Stop(syscall.SIGHUP, time.Millisecond); err == nil || p.Running() {
		t.Fatalf("stopped with %v, running %v", err, p.Running())
	}
	if got := p.State().Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGKILL {
		t.Errorf("ended by %v", got)
	}
}

func TestAwait(t *testing.T) {
	var asked atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked.Add(1) == 1 || r.URL.Path != "/readyz" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	p := serving(t)
	if err := p.Await(t.Context(), time.Minute, Readyz(server.Listener.Addr().String())); err != nil || asked.Load() != 2 {
		t.Errorf("%v after %d probes", err, asked.Load())
	}
	notYet := errors.New("not yet")
	never := func(context.Context) error { return notYet }
	if err := p.Await(t.Context(), 0, never); !errors.Is(err, notYet) || !strings.HasSuffix(err.Error(), "\nerr\n") {
		t.Errorf("without patience: %v", err)
	}
	p.Kill()
	if err := p.Await(t.Context(), time.Minute, never); err == nil || errors.Is(err, notYet) || !strings.HasSuffix(err.Error(), "\nerr\n") {
		t.Errorf("after the end: %v", err)
	}
}
