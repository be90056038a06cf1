//go:build e2e && linux

package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestCyclesLeaveNothingBehind: nodes are cut off and reconnected a hundred times. Open files,
// connections, threads, memory and disk space of the processes must not grow with that (I12).
func TestCyclesLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	if !inNetwork(t) {
		return
	}
	rng := rand.New(rand.NewPCG(*chaosSeed, 3))
	a := newArena(t, 3, "--shards", "3")
	applyText(t, a.servers, chaosSpec)
	p := startProbes(a, "probe", 3)
	cycle := func() {
		nd := a.nodes[rng.IntN(len(a.nodes))]
		a.cut(cutsBetween(a.at(nd), a.at(a.without(nd)...), "")...)
		wait(time.Duration(100+rng.IntN(1200)) * time.Millisecond)
		a.cut()
		wait(time.Duration(50+rng.IntN(300)) * time.Millisecond)
	}
	measure := func() map[*node]usage {
		p.await(t, time.Now(), recovery, "nothing is cut")
		// The nodes close broken connections only after the keepalive time.
		wait(20 * time.Second)
		all := map[*node]usage{}
		for _, nd := range a.nodes {
			u, err := usageOf(nd.Pid())
			if err != nil {
				t.Fatal(err)
			}
			if u.disk, err = sizeOf(nd.dir); err != nil {
				t.Fatal(err)
			}
			all[nd] = u
			t.Logf("%s: %+v", nd.name, u)
		}
		return all
	}
	// These cycles let each process allocate what it needs only once.
	for range 20 {
		cycle()
	}
	before := measure()
	for range 100 {
		cycle()
	}
	after := measure()
	a.checkAlive()
	for nd, was := range before {
		is := after[nd]
		if len(is.files) > len(was.files)+10 || is.threads > was.threads+10 || is.resident > was.resident*3/2+32<<20 || is.disk > was.disk+maxDiskGrowth {
			t.Errorf("%s grew over 100 cycles: it had %+v and has %+v", nd.name, was, is)
		}
	}
	p.end()
	a.awaitAgreement(recovery)
	p.check(t.Context(), t)
}

// maxDiskGrowth is how much the data of a node may grow. In this time the probes write less than
// the log after which a shard takes a snapshot.
const maxDiskGrowth = 8 << 20

// usage describes the resources of a process.
type usage struct {
	files          []string
	threads        int
	resident, disk int64 // bytes
}

// sizeOf returns the total size of the files in a directory. Files may be deleted meanwhile.
func sizeOf(dir string) (size int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				size += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return size, err
}

func usageOf(pid int) (usage, error) {
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return usage{}, err
	}
	// A shard makes its store with its first checkpoint, which may come at any time. So a file of a store counts only if it is
	// deleted, or is a table that is open twice.
	var u usage
	seen := map[string]bool{}
	for _, f := range files {
		path, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", pid, f.Name()))
		if errors.Is(err, fs.ErrNotExist) { // it has just been closed, as many tables are after a compaction
			continue
		}
		leaked := strings.HasSuffix(path, " (deleted)") || seen[path] && filepath.Ext(path) == ".sst"
		if leaked || !strings.Contains(path, "/state/db/") {
			u.files = append(u.files, path)
		}
		seen[path] = true
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return usage{}, err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		n, _ := strconv.Atoi(fields[1])
		switch fields[0] {
		case "Threads:":
			u.threads = n
		case "VmRSS:":
			u.resident = int64(n) << 10
		}
	}
	return u, nil
}
