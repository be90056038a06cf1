package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/sys/safefile"
)

func TestASignalEndsEveryCommand(t *testing.T) {
	for name, c := range map[string]struct {
		takes  time.Duration
		slowly bool
		status int
		says   string
		files  int
	}{
		"one that heeds it":     {takes: endPatience / 2, files: 1},
		"one that does not":     {takes: time.Hour, status: cli.ExitFailed, says: "spex: interrupted\n"},
		"one that stores first": {takes: time.Hour, slowly: true, says: "spex: storing; a second signal ends it at once\n", files: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var e ending
			dir := t.TempDir()
			stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
			if err != nil {
				t.Fatal(err)
			}
			defer stderr.Close()
			ctx, interrupt := context.WithCancel(t.Context())
			began := time.Now()
			status := e.await(ctx, stderr, func() int {
				if c.slowly {
					(&cli.App{Stderr: stderr, TakeTime: e.takeTime}).EndsSlowly("storing", nil)
				}
				_ = safefile.Write(filepath.Join(dir, "out"), 0o600, func(io.Writer) error {
					interrupt()
					<-time.After(c.takes)
					return nil
				})
				return cli.ExitOK
			})
			files, _ := os.ReadDir(dir)
			said, _ := os.ReadFile(stderr.Name())
			if took := time.Since(began); status != c.status || string(said) != c.says || len(files) != c.files || c.slowly != (took > time.Second) {
				t.Errorf("%s: status %d after %v, says %q, leaves %v", name, status, took, said, files)
			}
			<-time.After(c.takes)
			synctest.Wait()
		})
	}
}

// TestALostTerminalEndsACommand: the loss of the terminal ends a command like an interrupt, unless
// nohup started it.
func TestALostTerminalEndsACommand(t *testing.T) {
	defer signal.Reset(syscall.SIGHUP)
	hangup := os.Signal(syscall.SIGHUP)
	if under := signal.Ignored(hangup); slices.Contains(endSignals(), hangup) == under {
		t.Errorf("a hangup ends commands: %v, and is ignored: %v", !under, under)
	}
	signal.Ignore(syscall.SIGHUP)
	if slices.Contains(endSignals(), hangup) {
		t.Error("a hangup ends a command that is to ignore it")
	}
}
