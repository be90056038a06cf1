package bench

import (
	"os"
	"time"

	"github.com/spexio/spex/internal/sys/procstat"
)

// usage is the processor time that processes had used at one moment.
type usage struct {
	own time.Duration
	// servers has the time of each server that could be read, by process id.
	servers map[int]time.Duration
}

// readUsage reads the processor time of this process and of servers. It leaves out what it cannot read.
func readUsage(servers []int) usage {
	u := usage{servers: map[int]time.Duration{}}
	u.own, _ = procstat.ProcessorTime(os.Getpid())
	for _, pid := range servers {
		if used, err := procstat.ProcessorTime(pid); err == nil {
			u.servers[pid] = used
		}
	}
	return u
}

// since returns the time of this process and of the servers since an earlier usage, and how many servers
// both have.
func (u usage) since(before usage) (own, servers time.Duration, count int) {
	for pid, used := range u.servers {
		if earlier, ok := before.servers[pid]; ok {
			servers += used - earlier
			count++
		}
	}
	return u.own - before.own, servers, count
}
