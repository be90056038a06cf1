//go:build unix

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// stage runs processes in a temporary directory, where ./queue is this program.
type stage struct {
	dir string
	env []string
	// log has the output of the processes in the background.
	log *os.File
	// running has a function for each process in the background, which stops the process and waits for it.
	running []func()
}

// open makes the directory and the log, and changes to that directory. Call close afterwards, also after an error.
func (s *stage) open() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	s.dir, err = os.MkdirTemp("", "spex-queue-")
	if err != nil {
		return err
	}
	log, err := filepath.Abs(cmp.Or(os.Getenv("QUEUE_LOG"), filepath.Join(s.dir, "log")))
	if err != nil {
		return err
	}
	s.log, err = os.OpenFile(log, os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	s.env = append(os.Environ(), "QUEUE_LOG="+log)
	// The user's settings for another Spex do not fit the temporary one.
	s.env = append(s.env, "SPEX_CA=", "SPEX_CERT=", "SPEX_KEY=", "SPEX_SERVER_NAME=", "SPEX_TOKEN=", "SPEX_TOKEN_FILE=", "SPEX_NAMESPACE=")
	if err := os.Symlink(self, filepath.Join(s.dir, "queue")); err != nil {
		return err
	}
	return os.Chdir(s.dir)
}

// command returns a command that is interrupted when ctx ends. Ctrl-C does not reach it, so that the processes end in order.
func (s *stage) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.SysProcAttr = s.env, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = time.Minute
	return cmd
}

// run runs a process in the foreground.
func (s *stage) run(ctx context.Context, name string, args ...string) error {
	cmd := s.command(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

// start starts a process in the background, and waits until its output matches the pattern ready. It returns the pattern's group.
func (s *stage) start(ctx context.Context, ready, name string, args ...string) (string, error) {
	before, err := s.log.Stat()
	if err != nil {
		return "", err
	}
	life, end := context.WithCancel(context.Background())
	cmd := s.command(life, name, args...)
	cmd.Stdout, cmd.Stderr = s.log, s.log
	if err := cmd.Start(); err != nil {
		end()
		return "", err
	}
	s.running = append(s.running, func() {
		end()
		_ = cmd.Wait()
	})
	var output []byte
	pattern := regexp.MustCompile(ready)
	err = await(ctx, name, func() bool {
		all, _ := os.ReadFile(s.log.Name())
		output = all[min(len(all), int(before.Size())):]
		return pattern.Match(output)
	})
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, output)
	}
	return string(pattern.FindSubmatch(output)[1]), nil
}

// stopAfter stops all processes but the first n, the newest first.
func (s *stage) stopAfter(n int) {
	for _, stop := range slices.Backward(s.running[n:]) {
		stop()
	}
	s.running = s.running[:n]
}

func (s *stage) close() {
	s.stopAfter(0)
	_ = s.log.Close()
	_ = os.RemoveAll(s.dir)
}

// await waits for up to a minute until something is ready.
func await(ctx context.Context, what string, ready func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for !ready() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w", what, context.Cause(ctx))
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}
