package failpoint

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// table has the actions of a process at its failpoints. It is safe for concurrent use. Only its
// counts of hits change.
type table struct {
	dir    string
	points map[string]*armed
	// kill ends the process. It returns only in tests.
	kill  func()
	sleep func(time.Duration)
	// complain receives a message when a marker could not be written.
	complain io.Writer
}

type armed struct {
	action
	hits   atomic.Uint64
	marked sync.Once
}

// newTable reads EnvPoints and EnvDir. It returns nil if there are no entries.
func newTable(env func(string) string) (*table, error) {
	actions, err := parse(env(EnvPoints))
	if err != nil || len(actions) == 0 {
		return nil, err
	}
	dir := env(EnvDir)
	if info, err := os.Stat(dir); dir == "" || err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%s %q: want an existing directory, for the markers of the failpoints in %s", EnvDir, dir, EnvPoints)
	}
	t := &table{dir: dir, points: map[string]*armed{}, kill: killSelf, sleep: time.Sleep, complain: os.Stderr}
	for name, a := range actions {
		t.points[name] = &armed{action: a}
	}
	return t, nil
}

// String lists the entries, sorted.
func (t *table) String() string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(t.points)) {
		list = append(list, name+"="+t.points[name].String())
	}
	return strings.Join(list, ";")
}

// hit counts a hit of a failpoint, and carries out the action if it is due at this hit.
func (t *table) hit(name string) error {
	p := t.points[name]
	if p == nil {
		return nil
	}
	n := p.hits.Add(1)
	if p.nth != 0 && n != p.nth {
		return nil
	}
	p.marked.Do(func() {
		if err := t.mark(name, n); err != nil {
			fmt.Fprintf(t.complain, "failpoint %s: its marker could not be written: %v\n", name, err)
		}
	})
	switch p.kind {
	case actKill:
		t.kill()
	case actSleep:
		t.sleep(p.delay)
	case actBlock:
		for t.blocks(name) {
			t.sleep(blockPoll)
		}
	case actError:
		return fmt.Errorf("%s: %w", name, ErrInjected)
	}
	return nil
}

// blockPoll is how often a blocked goroutine looks whether it may go on.
const blockPoll = 20 * time.Millisecond

// blocks reports whether the BlockFile of a failpoint exists.
func (t *table) blocks(name string) bool {
	_, err := os.Stat(filepath.Join(t.dir, BlockFile(name)))
	return err == nil
}

// mark writes the marker of a failpoint, and syncs it to disk.
func (t *table) mark(name string, hit uint64) (err error) {
	f, err := os.Create(filepath.Join(t.dir, MarkerFile(name)))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%s hit %d pid %d\n", name, hit, os.Getpid())
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return err
	}
	dir, err := os.Open(t.dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// killSelf ends this process at once, as a power failure would, without any cleanup.
func killSelf() {
	self, err := os.FindProcess(os.Getpid())
	if err == nil {
		err = self.Kill()
	}
	if err != nil {
		panic(fmt.Sprintf("failpoint: kill of this process: %v", err))
	}
	select {} // the signal is on its way; the caller must not go on
}
