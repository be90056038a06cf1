package panics

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
)

func origin() { panic("boom") }

func TestGroupHandsAPanicToItsWaiter(t *testing.T) {
	for name, start := range map[string]func(*Group, func()){
		"Go":   (*Group).Go,
		"Do":   (*Group).Do,
		"GoOn": func(g *Group, f func()) { g.GoOn(func(run func()) { go run() }, f) },
	} {
		var outer Group
		var others atomic.Int32
		start(&outer, func() {
			var inner Group
			start(&inner, origin)
			inner.Wait()
		})
		start(&outer, func() { others.Add(1) })
		p := Catch(outer.Wait)
		if p == nil || p.Value != "boom" || !bytes.Contains(p.Stack, []byte("panics.origin")) || others.Load() != 1 {
			t.Errorf("%s: %d other functions have run, and Wait has the panic %v", name, others.Load(), p)
		}
		if again := Catch(outer.Wait); again != nil {
			t.Errorf("%s: a second Wait panics too: %v", name, again)
		}
	}
}

func TestLogHasTheValueAndTheStack(t *testing.T) {
	var log strings.Builder
	Catch(origin).Log(slog.New(slog.NewTextHandler(&log, nil)), "method", "Get")
	for _, want := range []string{"level=ERROR", Message, "method=Get", "panic=boom", "panics.origin"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q: %s", want, log.String())
		}
	}
}

func TestEndProcessIsNotRecovered(t *testing.T) {
	const child = "SPEX_TEST_END_PROCESS"
	if os.Getenv(child) != "" {
		_ = Catch(func() { EndProcess(errors.New("half applied")) })
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestEndProcessIsNotRecovered$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("panic: half applied")) {
		t.Errorf("the process has ended with %v:\n%s", err, out)
	}
}
