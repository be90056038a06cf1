package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestALongJobLogsHowFarItIs(t *testing.T) {
	var log strings.Builder
	now := time.Unix(0, 0)
	m := startMeter(&cli.App{Stderr: &log, Now: func() time.Time { return now }}, "backing up", 0)
	defer m.stop()
	after := func(d time.Duration, bytes int) { now = now.Add(d); m.add(bytes) }
	after(logEvery-time.Second, 20<<20)
	m.count(1, 4)
	after(time.Second, 20<<20)
	after(time.Second, 20<<20)
	m.count(5, 4) // the cluster has grown
	after(logEvery, 0)
	m.stage("restoring", 200<<20)
	after(logEvery, 100<<20)
	const want = `backing up: [=====               ] 25 %, 40 MiB
backing up: [====================] 100 %, 60 MiB
restoring: [==========          ] 50 %, 100 MiB
`
	if log.String() != want {
		t.Errorf("the log is\n%swant\n%s", &log, want)
	}
}
