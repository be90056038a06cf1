//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/spexio/spex/client"
)

// node is a cluster of one server, with a client.
type node struct {
	*cluster
	api *client.Client
	// orders is the number of orders that it was filled with.
	orders int
}

// newNode prepares a server whose files are in dir. The caller calls kill, also after an error of a method.
func (s *system) newNode(dir string, orders int) (*node, error) {
	c, err := s.newCluster(dir, 1)
	return &node{cluster: c, orders: orders}, err
}

func (n *node) dataDir() string { return filepath.Join(n.dir, "0") }

// start starts the server, and waits until each shard has applied its log. It returns the number of instances.
func (n *node) start(ctx context.Context, flags ...string) (instances int, err error) {
	if err := n.startServer(ctx, 0, append(append(n.spexArguments(0), "--replicas", "1"), flags...)); err != nil {
		return 0, err
	}
	err = n.servers[0].Await(ctx, 2*startPatience, func(ctx context.Context) (err error) {
		instances, err = n.count(ctx)
		return err
	})
	return instances, err
}

// count returns the number of instances. It fails unless all shards answer linearizable reads.
func (n *node) count(ctx context.Context) (instances int, err error) {
	if n.api == nil {
		if n.api, err = client.Dial(ctx, client.Options{Addresses: n.ports.client, Timeout: 2 * time.Minute}); err != nil {
			return 0, err
		}
	}
	for i := range 128 { // so many ids reach every shard
		if _, err := n.api.Get(ctx, fmt.Sprint("absent-", i)); !errors.Is(err, client.ErrInstanceNotFound) {
			return 0, fmt.Errorf("read an instance that does not exist: %w", err)
		}
	}
	status, err := n.api.Status(ctx, false)
	for _, s := range status.GetShards() {
		instances += int(s.GetInstances())
	}
	return instances, err
}

// kill ends the server with SIGKILL, and leaves its data.
func (n *node) kill() {
	n.cluster.kill()
	if n.api != nil {
		_ = n.api.Close() // its calls have failed anyway
		n.api = nil
	}
}

// cost returns the processor time of the server for a load, and for the work that the load leaves behind.
func (n *node) cost(ctx context.Context, name string, load func() error) (time.Duration, error) {
	before, err := n.used()
	if err != nil {
		return 0, err
	}
	saved := n.profile(ctx, name, 6*time.Second)
	if err := errors.Join(load(), n.awaitCalm(ctx)); err != nil {
		return 0, errors.Join(err, saved())
	}
	after, err := n.used()
	return after - before, errors.Join(err, saved())
}

// awaitCalm waits until the server has ended its checkpoints, snapshots and compactions.
func (n *node) awaitCalm(ctx context.Context) error {
	for {
		if cores, err := n.idle(ctx, 500*time.Millisecond); err != nil || cores < 0.05 {
			return err
		}
	}
}

// peakResident returns the most memory that a running process has had since its start, in MiB.
func peakResident(pid int) (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kiB float64
	_, err = fmt.Sscan(line, &kiB)
	return kiB / 1024, err
}

// runWatched runs a command, and returns the last peakResident that it saw. What Linux reports after the end of a process
// includes the peak of its parent.
func runWatched(cmd *exec.Cmd) (peak float64, err error) {
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			if err != nil {
				err = fmt.Errorf("%s: %w: %s", cmd, err, &out)
			}
			return peak, err
		case <-time.After(10 * time.Millisecond):
			if now, err := peakResident(cmd.Process.Pid); err == nil { // else it has just ended
				peak = now
			}
		}
	}
}

// diskUsed returns the bytes that the data directory takes, and those of the stores of instances in it.
func (n *node) diskUsed() (all, stores float64, err error) {
	err = eachFile(n.dataDir(), func(path string) error {
		var info unix.Stat_t
		err := unix.Stat(path, &info)
		if all += float64(info.Blocks) * 512; strings.Contains(strings.TrimPrefix(path, n.dir), "/state/") {
			stores += float64(info.Blocks) * 512
		}
		return err
	})
	return all, stores, err
}

// forgetFiles takes the server's files out of the page cache, as if they were far larger than the machine's memory.
func (n *node) forgetFiles() error {
	return eachFile(n.dataDir(), func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
}

// eachFile visits the files below a directory, in which a server may delete some meanwhile.
func eachFile(dir string, visit func(path string) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// copyData copies a data directory. Pebble never changes a table, so a link does for these.
func copyData(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		target := filepath.Join(to, strings.TrimPrefix(path, from))
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.MkdirAll(target, 0o700)
		case filepath.Ext(path) == ".sst":
			return os.Link(path, target)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, data, 0o600)
	})
}
