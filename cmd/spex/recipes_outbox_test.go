//go:build e2e && linux

package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/pgtest"
	"github.com/spexio/spex/test/inproc"
)

// Each run of the page gives the verdict that the page prints, if its steps are rows of an outbox.
func TestRecipesThroughAnOutbox(t *testing.T) {
	database, err := pgtest.New()
	if errors.Is(err, pgtest.ErrNotInstalled) {
		t.Skip("NOT TESTED:", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(database.Close)
	b := openCookbook(t, startSteadyNode(t), "outbox")
	execute := func(sql string) [][]string {
		rows, err := database.Exec("postgres", sql)
		b.must(err)
		return rows
	}
	execute(string(b.spex("outbox", "sql", "postgres")))
	execute(b.insertions())
	b.relay(database.URL("postgres"))
	inproc.Eventually(t, "an empty outbox", func() bool { return len(execute("SELECT 1 FROM spex_outbox WHERE step::text LIKE '%begun-%'")) == 0 })
	b.check()
}

// insertions returns the SQL that inserts each step in a transaction of its own.
func (b *cookbook) insertions() string {
	var sql strings.Builder
	for _, r := range b.runs {
		for _, req := range r.requests {
			row := client.OutboxRow(r.id, req.Action, req.ToState, r.options(req)...)
			sql.WriteString("BEGIN; INSERT INTO spex_outbox (step) VALUES ($row$" + row + "$row$); COMMIT;\n")
		}
	}
	return sql.String()
}

// relay runs the relay of a database until the test ends.
func (b *cookbook) relay(url string) {
	env := map[string]string{"SPEX_ADDR": b.server.Addr(), "SPEX_NAMESPACE": b.namespace, "DATABASE_URL": url}
	var stderr bytes.Buffer
	app := &cli.App{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &stderr, Env: func(key string) string { return env[key] }, Now: time.Now}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if status := run(ctx, app, []string{"ingest", "--outbox", "spex_outbox"}); status != cli.ExitOK {
			b.Errorf("the relay has ended with %d: %s", status, &stderr)
		}
	})
	b.Cleanup(func() {
		cancel()
		running.Wait()
	})
}
