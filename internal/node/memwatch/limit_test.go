package memwatch

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tree writes files below a new directory, and returns the directory.
func tree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

const (
	mountV1 = "30 25 0:26 / /sys/fs/cgroup/cpu rw,nosuid shared:9 - cgroup cgroup rw,cpu,cpuacct\n" +
		"31 25 0:27 / /sys/fs/cgroup/memory rw,nosuid shared:10 - cgroup cgroup rw,memory\n"
	mountV2   = "29 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n"
	meminfo   = "MemTotal:        8388608 kB\nMemFree:          100 kB\n"
	mib       = 1 << 20
	unlimited = "9223372036854771712\n"
)

func TestFindLimit(t *testing.T) {
	pod := map[string]string{
		"proc/meminfo": meminfo, "proc/self/mountinfo": mountV2, "proc/self/cgroup": "0::/pod/server\n",
		"sys/fs/cgroup/pod/memory.max": "419430400\n", "sys/fs/cgroup/pod/server/memory.max": "max\n",
		"sys/fs/cgroup/pod/server/memory.high": "max\n",
	}
	v1 := map[string]string{
		"proc/meminfo": meminfo, "proc/self/mountinfo": mountV1, "proc/self/cgroup": "5:cpu,cpuacct:/a\n4:memory:/a/b\n0::/\n",
		"sys/fs/cgroup/memory/memory.limit_in_bytes":     unlimited,
		"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   "1073741824\n",
		"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": "536870912\n",
	}
	docker := map[string]string{
		"proc/meminfo": meminfo, "proc/self/mountinfo": strings.Replace(mountV2, " / ", " /docker/1 ", 1), "proc/self/cgroup": "0::/docker/1\n",
		"sys/fs/cgroup/memory.max": "209715200\n",
	}
	hidden := map[string]string{
		"proc/meminfo": meminfo, "proc/self/mountinfo": mountV2, "proc/self/cgroup": "0::/../../elsewhere\n",
		"sys/fs/cgroup/memory.max": "max\n", "sys/fs/cgroup/memory.high": "314572800\n",
	}
	task := func(own, inherited string) map[string]string {
		return map[string]string{
			"proc/meminfo": meminfo, "proc/self/cgroup": "4:memory:/ecs/task/server\n",
			"proc/self/mountinfo":                        strings.ReplaceAll(mountV1, " / ", " /ecs/task/server "),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": own,
			"sys/fs/cgroup/memory/memory.stat":           "cache 4096\nhierarchical_memory_limit " + inherited + "hierarchical_memsw_limit 1\n",
		}
	}
	siblings := map[string]string{
		"proc/meminfo": meminfo, "proc/self/mountinfo": mountV1, "proc/self/cgroup": "4:memory:/a/b\n",
		"sys/fs/cgroup/memory/a/memory.limit_in_bytes":   "268435456\n",
		"sys/fs/cgroup/memory/a/b/memory.limit_in_bytes": unlimited,
		"sys/fs/cgroup/memory/a/b/memory.stat":           "hierarchical_memory_limit 268435456\n",
	}
	slice := map[string]string{
		"proc/meminfo": meminfo, "proc/self/mountinfo": mountV2, "proc/self/cgroup": "0::/a/b/c\n",
		"sys/fs/cgroup/a/memory.max": "268435456\n", "sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/b/c/memory.max": "536870912\n",
	}
	rows := []struct {
		name    string
		files   map[string]string
		setting uint64
		golang  int64
		mib     uint64
		source  string
	}{
		{"the parent of the cgroup", pod, 0, math.MaxInt64, 400, "/sys/fs/cgroup/pod"},
		{"a setting below it", pod, 300 * mib, 200 * mib, 300, "--memory-limit"},
		{"a setting above it", pod, 500 * mib, math.MaxInt64, 400, "/sys/fs/cgroup/pod"},
		{"GOMEMLIMIT", pod, 0, 350 * mib, 350, "GOMEMLIMIT"},
		{"GOMEMLIMIT above the cgroup", pod, 0, 500 * mib, 400, "/sys/fs/cgroup/pod"},
		{"version 1", v1, 0, math.MaxInt64, 512, "/sys/fs/cgroup/memory/a/b"},
		{"version 1, a parent that is not visible", task(unlimited, "536870912\n"), 0, math.MaxInt64, 512, "/sys/fs/cgroup/memory"},
		{"version 1, such a parent below the cgroup's own limit", task("1073741824\n", "536870912\n"), 0, math.MaxInt64, 512, "/sys/fs/cgroup/memory"},
		{"version 1, a setting above such a parent", task(unlimited, "536870912\n"), 600 * mib, math.MaxInt64, 512, "/sys/fs/cgroup/memory"},
		{"version 1, no parent has a limit", task(unlimited, unlimited), 0, math.MaxInt64, 8192, "the memory of the machine"},
		{"version 1, a visible parent counts the siblings too", siblings, 0, math.MaxInt64, 256, "/sys/fs/cgroup/memory/a"},
		{"version 2, a grandparent below the cgroup's own limit", slice, 0, math.MaxInt64, 256, "/sys/fs/cgroup/a"},
		{"a container that sees only its own cgroup", docker, 0, math.MaxInt64, 200, "/sys/fs/cgroup"},
		{"a cgroup that is not visible, and memory.high", hidden, 0, math.MaxInt64, 300, "/sys/fs/cgroup"},
		{"the machine", map[string]string{"proc/meminfo": meminfo}, 0, math.MaxInt64, 8192, "the memory of the machine"},
		{"nothing is known", nil, 0, math.MaxInt64, 0, "the memory of the machine"},
		{"only a setting is known", nil, 300 * mib, math.MaxInt64, 300, "--memory-limit"},
	}
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			got := findLimit(tree(t, r.files), r.setting, r.golang)
			if got.Bytes != r.mib*mib || !strings.HasSuffix(got.Source, r.source) {
				t.Fatalf("got %v, want %d MiB from %s", got, r.mib, r.source)
			}
		})
	}
}

func TestMemoryOfACgroupIsWithoutTheCacheOfFiles(t *testing.T) {
	dir := tree(t, map[string]string{
		"memory.current": "1000\n", "memory.usage_in_bytes": "2000\n",
		"memory.stat": "anon 500\ninactive_file 100\nactive_file 200\nslab_reclaimable 50\ntotal_inactive_file 300\ntotal_active_file 600\n",
	})
	for _, r := range []struct {
		v2   bool
		want uint64
	}{{true, 650}, {false, 1100}} {
		if got, ok := (cgroup{dir, r.v2}).used(); !ok || got != r.want {
			t.Errorf("version 2: %v: got %d, %v, want %d", r.v2, got, ok, r.want)
		}
	}
}
