package memwatch

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

// Garbage counts as free memory, and memory in use does not.
func TestProcessMeasuresWhatIsInUse(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	const total, size = 1 << 30, 128 << 20
	p := NewProcess(Limit{Bytes: total})
	if soft := p.SoftLimit(); soft >= total || soft < total/2 {
		t.Errorf("the Go runtime may use %d MiB of %d", soft>>20, total>>20)
	}
	free := func() uint64 {
		t.Helper()
		runtime.GC()
		u, err := p.Measure()
		if err != nil || u.TotalBytes != total {
			t.Fatalf("%v, %v", u, err)
		}
		return u.FreeBytes
	}
	before := free()
	data := make([]byte, size)
	for i := range data {
		data[i] = 1
	}
	during := free()
	runtime.KeepAlive(data)
	data = nil
	after := free()
	// The race detector uses memory of its own for each byte, so there are only lower bounds.
	const least = size * 3 / 4
	if before < during+least || after < during+least {
		t.Errorf("%d MiB were free, %d with %d MiB in use, and %d afterwards", before>>20, during>>20, size>>20, after>>20)
	}
}

func TestProcessFollowsTheLimitOfItsContainer(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	const file, goLimit = "sys/fs/cgroup/memory.max", 3000 * mib
	root := tree(t, map[string]string{"proc/meminfo": meminfo, "proc/self/mountinfo": mountV2, "proc/self/cgroup": "0::/\n", file: "1073741824"})
	synctest.Test(t, func(t *testing.T) {
		p := NewProcess(findLimit(root, 0, goLimit))
		for _, limit := range []uint64{2048 * mib, 512 * mib, 4096 * mib} {
			if err := os.WriteFile(filepath.Join(root, file), fmt.Appendln(nil, limit), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(searchEvery)
			want := min(limit, goLimit)
			if u, err := p.Measure(); err != nil || u.TotalBytes != want || p.SoftLimit() > want || p.SoftLimit() < want*3/4 {
				t.Errorf("with a limit of %d: %+v, %v, and %d for the runtime", limit, u, err, p.SoftLimit())
			}
		}
	})
}
