//go:build linux

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spexio/spex/internal/sys/procstat"
)

// ingestInstances is the default of 'spex bench --instances'.
const ingestInstances = 1000

// ingestSpec has steps that only name their state. Its history is as short as that of 'spex bench'.
const ingestSpec = `name: job
model: specification
history_limit: 100
transitions:
  - {from: waiting, action: fetch, to: active}
  - {from: active, action: retry, to: waiting}
`

const jsonlMapping = `name: jobs
source:
  jsonl: {file: jobs.jsonl, state_dir: state}
steps:
  - spec: job
    when: e.msg == "job changed"
    id: e.job.id
    state: e.job.status
    time: e.time
`

// ingestJSONL measures 'spex ingest' on the log lines of a few jobs.
func ingestJSONL(ctx context.Context, c *cluster, steps int) (figures, error) {
	args, err := c.prepareIngest(ctx, "jsonl", ingestSpec, jsonlMapping)
	if err != nil {
		return figures{}, err
	}
	return c.ingestLines(ctx, args, "jobs.jsonl", func(w io.Writer) int {
		begun := time.Now().UTC()
		for i := range steps {
			fmt.Fprintf(w, `{"time":%q,"level":"info","msg":"job changed","worker":"worker-%d","job":{"id":"job-%d","queue":"mail","status":%q,"attempt":%d}}`+"\n",
				begun.Add(time.Duration(i)*time.Microsecond).Format(time.RFC3339Nano), i%7, i%ingestInstances, []string{"waiting", "active"}[i/ingestInstances%2], i/ingestInstances/2)
		}
		return steps
	})
}

// ingestLines writes lines to a file, and measures 'spex ingest' on them from the start of the process to its end. write returns
// the number of steps.
func (c *cluster) ingestLines(ctx context.Context, args []string, file string, write func(io.Writer) int) (figures, error) {
	f, err := os.Create(filepath.Join(c.dir, file))
	if err != nil {
		return figures{}, err
	}
	w := bufio.NewWriter(f)
	steps := write(w)
	// Its pages must not reach the disk during the syncs of the servers.
	if err := errors.Join(w.Flush(), f.Sync(), f.Close()); err != nil {
		return figures{}, err
	}
	bytesBefore, err := procstat.AllocatedBytes(ctx, c.ports.metrics)
	if err != nil {
		return figures{}, err
	}
	before, err := c.used()
	if err != nil {
		return figures{}, err
	}
	cmd, started := c.command(ctx, c.binary, args...), time.Now()
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	took := time.Since(started)
	if err != nil {
		return figures{}, fmt.Errorf("spex ingest: %w", err)
	}
	var summary struct{ Conformance map[string]int }
	if err := json.Unmarshal(out, &summary); err != nil || summary.Conformance["ok"] != steps {
		return figures{}, errors.Join(err, fmt.Errorf("not all %d steps were stored as ok: %s", steps, out))
	}
	after, err := c.used()
	found := ingestFigures(steps, took, after-before, cmd.ProcessState)
	bytes, bytesErr := procstat.AllocatedBytes(ctx, c.ports.metrics)
	found.bytes = (bytes - bytesBefore) / float64(steps)
	return found, errors.Join(err, bytesErr)
}

// ingestFigures takes the processor time of the servers, and the ended process of 'spex ingest'.
func ingestFigures(steps int, took, servers time.Duration, ingest *os.ProcessState) figures {
	perStep := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(steps) }
	return figures{rate: float64(steps) / took.Seconds(), servers: perStep(servers), client: perStep(ingest.UserTime() + ingest.SystemTime())}
}

// prepareIngest applies a specification in a namespace, and returns the arguments that run a mapping there.
func (c *cluster) prepareIngest(ctx context.Context, namespace, specification, mapping string) (args []string, err error) {
	for name, text := range map[string]string{"spec.yaml": specification, "mapping.yaml": mapping} {
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	to := []string{"--addr", strings.Join(c.ports.client, ","), "--namespace", namespace, "-o", "json"}
	_, err = c.run(ctx, c.binary, append([]string{"spec", "apply", "spec.yaml"}, to...)...)
	return append([]string{"ingest", "mapping.yaml", "--fail-on-deviation=false"}, to...), err
}
