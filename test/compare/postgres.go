//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"syscall"
	"time"

	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/testkit/pgtest"
)

const postgresMapping = `name: jobs
source:
  postgres: {tables: [job]}
steps:
  - spec: job
    id: e.after.id
    state: e.after.status
`

// ingestPostgres measures 'spex ingest' on updates that wait in a slot, 50 in a transaction, from the start of the
// process until all are stored. PostgreSQL decodes them on the same processors, and its time is in neither column.
func ingestPostgres(ctx context.Context, c *cluster, steps int) (figures, error) {
	const perCommit = 50
	steps = max(steps/perCommit, 1) * perCommit
	db, err := pgtest.New("autovacuum=off")
	if err != nil {
		return figures{}, err
	}
	defer db.Close()
	for _, sql := range []string{
		fmt.Sprintf(`create table job (id int primary key, queue text, status text, attempt int, changed timestamptz);
			insert into job select g, 'mail', 'waiting', 0, now() from generate_series(0, %d) g; create publication spex_jobs for table job`, ingestInstances-1),
		"select pg_create_logical_replication_slot('spex_jobs', 'pgoutput')",
		fmt.Sprintf(`do $$ begin for i in 0 .. %d by %d loop
			update job set status = case status when 'active' then 'waiting' else 'active' end, attempt = attempt + 1, changed = now()
			where id between i %% %d and i %% %[3]d + %[2]d - 1; commit; end loop; end $$`, steps-1, perCommit, ingestInstances),
	} {
		if _, err := db.Exec("postgres", sql); err != nil {
			return figures{}, err
		}
	}
	syscall.Sync() // its pages must not reach the disk during the syncs of the servers
	args, err := c.prepareIngest(ctx, "postgres", ingestSpec, postgresMapping)
	if err != nil {
		return figures{}, err
	}
	listen, err := drillkit.FreeAddresses(1)
	if err != nil {
		return figures{}, err
	}
	before, err := c.used()
	if err != nil {
		return figures{}, err
	}
	cmd, started := c.command(ctx, c.binary, append(args, "--metrics-listen", listen[0])...), time.Now()
	cmd.Env = append(cmd.Env, "DATABASE_URL="+db.URL("postgres"))
	if err := cmd.Start(); err != nil {
		return figures{}, err
	}
	stored := awaitMetric(ctx, listen[0], judgedOK, steps)
	took := time.Since(started)
	after, err := c.used()
	if err := errors.Join(stored, err, cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		return figures{}, fmt.Errorf("spex ingest: %w", err)
	}
	return ingestFigures(steps, took, after-before, cmd.ProcessState), nil
}

var judgedOK = regexp.MustCompile(`(?m)^spex_ingest_judged_steps_total\{conformance="ok".*\} (\S+)$`)

// awaitMetric waits until a metric of 'spex ingest' has counted so many steps.
func awaitMetric(ctx context.Context, address string, metric *regexp.Regexp, steps int) error {
	client := http.Client{Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()
	for ok, grown := 0.0, time.Now(); ok < float64(steps); {
		if time.Since(grown) > 30*time.Second {
			return fmt.Errorf("only %.0f of %d steps were stored as expected", ok, steps)
		}
		if err := signal.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		response, err := client.Get("http://" + address + "/metrics")
		if err != nil {
			continue // it does not listen yet
		}
		text, err := io.ReadAll(response.Body)
		if m, last := metric.FindSubmatch(text), ok; errors.Join(err, response.Body.Close()) == nil && m != nil {
			if _, err := fmt.Sscan(string(m[1]), &ok); err == nil && ok > last {
				grown = time.Now()
			}
		}
	}
	return nil
}
