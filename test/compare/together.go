//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// trial is a load on a cluster of its own.
type trial struct {
	system *system
	row    row
}

// loadTogether measures new clusters at the same time. The speed of a virtual machine changes by a quarter within seconds, and so it
// changes for all of them alike. Only the processor time and the bytes of a step mean something then.
func loadTogether(ctx context.Context, dir string, duration time.Duration, turn int, trials ...trial) (_ []figures, err error) {
	var clusters []*cluster
	for i, t := range trials {
		c, startErr := t.system.start(ctx, filepath.Join(dir, fmt.Sprint("data", i)), t.row.kind == withTLS)
		defer func() { err = errors.Join(err, c.stop()) }()
		if startErr != nil {
			return nil, startErr
		}
		clusters = append(clusters, c)
	}
	if err := signal.Sleep(ctx, settle); err != nil {
		return nil, err
	}
	found, errs := make([]figures, len(trials)), make([]error, len(trials))
	var loads sync.WaitGroup
	for i, c := range clusters {
		loads.Go(func() { found[i], errs[i] = c.measureRow(ctx, trials[i].row, duration, turn, 0) })
	}
	loads.Wait()
	return found, errors.Join(errs...)
}

// measureTogether takes one turn of all systems at once.
func measureTogether(ctx context.Context, systems []*system, rows []row, o options, turn int, found results) error {
	for _, r := range rows {
		var trials []trial
		for _, s := range systems {
			trials = append(trials, trial{s, r})
		}
		all, err := loadTogether(ctx, o.dir, o.duration, turn, trials...)
		if err != nil {
			return fmt.Errorf("row %s: %w", r.name, err)
		}
		for i, f := range all {
			found.add(cell{r.name, systems[i].name}, turn, f)
			logf("  %-14s %-12s  %s", r.name, systems[i].name, f)
		}
	}
	return nil
}
