package memwatch

import (
	"bufio"
	"bytes"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Limit is the memory that this process may use.
type Limit struct {
	// Bytes is 0 if the limit is unknown.
	Bytes uint64
	// Source names what sets the limit, for the log.
	Source string
	// group is the cgroup that sets the limit. It is nil if the limit is for this process alone.
	group *cgroup
	// search is how the limit was found. It is zero for a limit that does not come from FindLimit.
	search search
}

// search has the parameters of findLimit.
type search struct {
	root    string
	setting uint64
	goLimit int64
}

// current finds the limit again: that of a container can change while it runs. It returns l if there is none
// now, as when the process has too many open files.
func (l Limit) current() Limit {
	if l.search.root == "" {
		return l
	}
	now := findLimit(l.search.root, l.search.setting, l.search.goLimit)
	if now.Bytes == 0 {
		return l
	}
	return now
}

// The sources of a limit.
const (
	sourceSetting   = "--memory-limit"
	sourceGoRuntime = "GOMEMLIMIT"
	sourceMachine   = "the memory of the machine"
)

// FindLimit returns the limit of this process. That is the setting if it is not 0, else goLimit, the
// limit of the Go runtime, unless that is math.MaxInt64, else the smallest limit of the process's cgroup
// and its parents, else the memory of the machine. A setting or goLimit above the last two does not count:
// the kernel ends the process before it gets there.
func FindLimit(setting uint64, goLimit int64) Limit { return findLimit("/", setting, goLimit) }

// findLimit is FindLimit with the proc and sys file systems below root.
func findLimit(root string, setting uint64, goLimit int64) Limit {
	found := Limit{Bytes: machineMemory(root), Source: sourceMachine}
	groups := cgroups(root)
	for _, g := range groups {
		if limit, ok := g.limit(); ok && (found.Bytes == 0 || limit < found.Bytes) {
			found = Limit{Bytes: limit, Source: "the cgroup " + g.dir, group: &g}
		}
	}
	// Parents that a container cannot see come last: if a visible cgroup has the same limit, its usage includes the siblings.
	for _, g := range slices.Backward(groups) {
		if limit, ok := g.inherited(); ok && (found.Bytes == 0 || limit < found.Bytes) {
			found = Limit{Bytes: limit, Source: "a parent of the cgroup " + g.dir, group: &g}
		}
	}
	below := func(limit uint64) bool { return found.Bytes == 0 || limit <= found.Bytes }
	switch {
	case setting != 0:
		if below(setting) {
			found = Limit{Bytes: setting, Source: sourceSetting}
		}
	case goLimit > 0 && goLimit != math.MaxInt64 && below(uint64(goLimit)):
		found = Limit{Bytes: uint64(goLimit), Source: sourceGoRuntime}
	}
	found.search = search{root, setting, goLimit}
	return found
}

// machineMemory returns the memory of the machine, 0 if it is unknown.
func machineMemory(root string) uint64 {
	return fields(filepath.Join(root, "proc/meminfo"), "MemTotal:")["MemTotal:"] << 10
}

// cgroup is a directory of a cgroup that accounts for memory.
type cgroup struct {
	dir string
	v2  bool
}

// cgroups returns the memory cgroups of this process, each followed by its parents.
func cgroups(root string) []cgroup {
	var list []cgroup
	paths, err := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(paths)) {
		// A line is hierarchy:controllers:path. The hierarchy 0 is version 2, and has no controllers here.
		parts := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(parts) != 3 {
			continue
		}
		v2 := parts[0] == "0" && parts[1] == ""
		if !v2 && !hasWord(parts[1], "memory") {
			continue
		}
		mount, within, ok := mountPoint(root, v2)
		if !ok {
			continue
		}
		// A container may see only its own part of the tree, while the path is that of the host.
		rest, below := strings.CutPrefix(parts[2], strings.TrimSuffix(within, "/"))
		if !below || strings.HasPrefix(rest, "/..") || rest != "" && rest[0] != '/' {
			rest = "/"
		}
		top := filepath.Join(root, mount)
		for dir := filepath.Join(top, rest); ; dir = filepath.Dir(dir) {
			list = append(list, cgroup{dir, v2})
			if dir == top {
				break
			}
		}
	}
	return list
}

// mountPoint returns where the file system of the memory cgroups is mounted, and which part of the tree
// is visible there.
func mountPoint(root string, v2 bool) (mount, within string, ok bool) {
	mounts, err := os.ReadFile(filepath.Join(root, "proc/self/mountinfo"))
	if err != nil {
		return "", "", false
	}
	for line := range strings.Lines(string(mounts)) {
		// See proc_pid_mountinfo(5): "36 35 98:0 ROOT MOUNT OPTIONS [FIELDS] - TYPE SOURCE OPTIONS".
		before, after, found := strings.Cut(line, " - ")
		place, kind := strings.Fields(before), strings.Fields(after)
		if !found || len(place) < 5 || len(kind) < 3 {
			continue
		}
		if v2 && kind[0] == "cgroup2" || !v2 && kind[0] == "cgroup" && hasWord(kind[2], "memory") {
			return place[4], place[3], true
		}
	}
	return "", "", false
}

// hasWord reports whether a list with commas has a word.
func hasWord(list, word string) bool {
	return strings.Contains(","+list+",", ","+word+",")
}

// limit returns the limit of the cgroup itself, if it has one. Above memory.high, the kernel slows all
// processes of the group down, so that counts as a limit too.
func (g cgroup) limit() (uint64, bool) {
	names := []string{"memory.limit_in_bytes"}
	if g.v2 {
		names = []string{"memory.max", "memory.high"}
	}
	least := uint64(math.MaxUint64)
	for _, name := range names {
		if n, ok := number(filepath.Join(g.dir, name)); ok {
			least = min(least, n)
		}
	}
	// Without a limit, version 1 has the largest number of pages, and version 2 the word max.
	return least, least < 1<<60
}

// inherited returns the smallest limit of the cgroup and of all its parents, also of those that are not mounted. Amazon ECS
// limits a task in such a parent. Only version 1 tells this number.
func (g cgroup) inherited() (uint64, bool) {
	const name = "hierarchical_memory_limit"
	if g.v2 {
		return 0, false
	}
	limit := fields(filepath.Join(g.dir, "memory.stat"), name)[name]
	return limit, limit > 0 && limit < 1<<60
}

// used returns the memory that the processes of the cgroup use, without what the kernel can take back: the
// cache of files.
func (g cgroup) used() (uint64, bool) {
	name, reclaimable := "memory.usage_in_bytes", []string{"total_inactive_file", "total_active_file"}
	if g.v2 {
		name, reclaimable = "memory.current", []string{"inactive_file", "active_file", "slab_reclaimable"}
	}
	used, ok := number(filepath.Join(g.dir, name))
	if !ok {
		return 0, false
	}
	for _, n := range fields(filepath.Join(g.dir, "memory.stat"), reclaimable...) {
		used -= min(n, used)
	}
	return used, true
}

// number reads a file that has one number.
func number(path string) (uint64, bool) {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseUint(string(bytes.TrimSpace(data)), 10, 64)
	return n, err == nil
}

// fields reads the named numbers of a file whose lines begin with a name and a number.
func fields(path string, names ...string) map[string]uint64 {
	found := map[string]uint64{}
	data, err := os.ReadFile(path)
	if err != nil {
		return found
	}
	lines := bufio.NewScanner(bytes.NewReader(data))
	for lines.Scan() {
		parts := strings.Fields(lines.Text())
		if len(parts) < 2 {
			continue
		}
		for _, name := range names {
			if n, err := strconv.ParseUint(parts[1], 10, 64); parts[0] == name && err == nil {
				found[name] = n
			}
		}
	}
	return found
}
