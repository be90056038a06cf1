package local

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Retention is how much history the manager keeps. The zero value of a field stands for
// its default. A cluster has the same settings.
type Retention struct {
	// Reports is how many reports of each class the manager keeps for watches: 100 to
	// 100,000, by default 10,000. There are three classes. The first has timeouts, missed
	// deadlines, unchecked rules and withdrawals. The second has the other deviations, and
	// lost steps. The third has instances that begin or end, and models that change their mode.
	Reports uint64
	// RequestWindow is how long the manager remembers request ids, and tombstones of
	// deleted and pruned instances: 5 minutes to 30 days, by default 24 hours. An older request
	// fails with ErrOutcomeUnknown if the manager may have applied and forgotten it. But if the id of
	// the request carries no time, the manager cannot know its age, and treats it as new.
	RequestWindow time.Duration
	// Tombstones is how many tombstones the manager keeps within RequestWindow: 1,000 to
	// 10,000,000, by default 1,000,000. Beyond this number, it still keeps the tombstones
	// of the last five minutes, and those that remember a request id without a time.
	Tombstones uint64
	// SpecVersions is how many versions of a specification the manager keeps with their
	// models, including the newest: 1 to 10,000, by default 20. It also keeps every
	// version that an instance or a tombstone refers to.
	SpecVersions uint64
}

func (r Retention) settings() settings.Settings {
	return settings.Settings{ReportRetention: r.Reports, RequestWindow: r.RequestWindow, Tombstones: r.Tombstones, SpecVersions: r.SpecVersions}
}

func (r Retention) check() error {
	if err := r.settings().Check(); err != nil {
		return fmt.Errorf("local: Options.Retention: %s", err.Message)
	}
	return nil
}

// applyRetention changes the settings of the catalog and the shard to those of the
// options.
func (e *engine) applyRetention() error {
	want := e.opts.Retention.settings()
	if e.catalog.Settings() != want {
		window := int64(want.RequestWindow)
		if _, err := e.applyOne(toCatalog, &statev1.Command{Kind: &statev1.Command_ChangeSettings{ChangeSettings: &statev1.ChangeSettings{
			ReportRetention: &want.ReportRetention, RequestWindowNanos: &window, Tombstones: &want.Tombstones, SpecVersions: &want.SpecVersions,
		}}}); err != nil {
			return err
		}
	}
	if e.shard.Follows(want) {
		return nil
	}
	_, err := e.applyOne(toShard, &statev1.Command{Kind: &statev1.Command_SetRetention{SetRetention: want.Retention()}})
	return err
}

// retireVersions begins to retire the versions of specifications that exceed the number to
// keep. It drops a retiring version once nothing refers to it.
func (e *engine) retireVersions() {
	due := len(e.catalog.Retirable(1)) > 0 || len(e.follower.Drops(e.catalog.Models())) > 0
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := e.alone(ctx, e.retireAll); err != nil && api.ErrorOf(err) != errClosed {
		e.opts.Logger.Error("could not retire old versions of specifications; the manager will try again", "error", err)
	}
}

// retireAll does the work of retireVersions, which runs it on the loop.
func (e *engine) retireAll() error {
	ctx := context.Background()
	if _, err := models.RetireOldVersions(ctx, e.catalog, e.applyToCatalog); err != nil {
		return err
	}
	for one := range slices.Chunk(e.catalog.Models(), 1) {
		m := one[0]
		if !m.Retiring {
			continue
		}
		if err := e.follower.DropRetired(ctx, one); err != nil {
			return err
		}
		if st, _ := e.shard.Spec(m.Key); st.Dropped {
			e.opts.Logger.Info("the manager has retired an old version of a specification", "namespace", m.Key.Namespace, "spec", m.Key.Name, "version", m.Key.Version)
		}
	}
	return nil
}
