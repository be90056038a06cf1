package procstat

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// This file reads from the metrics of Go servers how much memory they have allocated. Unlike processor time, the bytes
// for a step do not change with the speed of the machine.

// counter is exported by Prometheus's client for Go, and so by Spex and by etcd.
const counter = "go_memstats_alloc_bytes_total"

// AllocatedBytes returns what the servers with metrics at these addresses (host:port) have allocated together since they started.
func AllocatedBytes(ctx context.Context, addrs []string) (total float64, err error) {
	for _, addr := range addrs {
		n, err := read(ctx, "http://"+addr+"/metrics")
		if err != nil {
			return 0, fmt.Errorf("read the metrics at %s: %w", addr, err)
		}
		total += n
	}
	return total, nil
}

func read(ctx context.Context, url string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	resp, err := (&http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if value, ok := strings.CutPrefix(lines.Text(), counter+" "); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("the response (%s) has no %s", resp.Status, counter)
}
