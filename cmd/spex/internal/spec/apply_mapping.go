package spec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/falsealarm"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A source has paused once it has been quiet in quietLooks looks, within which a standby would have taken over. The list calls a
// source stopped after ten seconds, so maxLooks must take longer.
const (
	lookEvery            = 250 * time.Millisecond
	quietLooks, maxLooks = 10, 80
)

// A handover is a run of spec apply --mapping. New rules must not see steps of the old mapping, nor old versions those of the new one.
// So ingest pauses while the versions change, and the slot keeps the changes. It can be repeated.
type handover struct {
	app    *cli.App
	client *client.Client
	path   string
	parsed *mapping.Mapping
	file   *amend.Mapping
}

// applyWithMapping runs spec apply --mapping. apply applies the specifications.
func applyWithMapping(ctx context.Context, a *cli.App, c *client.Client, path string, specs []*spec.Specification, apply func() (unmoved []string, _ error)) error {
	h := &handover{app: a, client: c, path: path}
	if err := h.read(); err != nil {
		return err
	}
	before := h.file
	versions, err := h.versions(ctx, specs)
	if err != nil {
		return err
	}
	if err := h.pause(); err != nil {
		return err
	}
	if err := h.awaitQuiet(ctx); err != nil {
		return errors.Join(err, h.write(before))
	}
	unmoved, err := apply()
	if err != nil {
		if now, unknown := h.versions(ctx, specs); unknown == nil && slices.Equal(now, versions) {
			return errors.Join(err, h.write(before))
		}
	}
	for i := 0; i < len(unmoved) && err == nil; i++ {
		err = h.migrate(ctx, unmoved[i])
	}
	if err == nil {
		err = h.resume()
	}
	if err != nil {
		return fmt.Errorf("%s is paused, and nothing is checked until you run this command again: %w", path, err)
	}
	a.Notef("%s has revision %s: a running 'spex ingest' takes it by itself, and reads the existing rows again", path, h.file.Revision)
	a.Notef("until then, new rules may be listed as unchecked for the rows that change; mark such an entry fixed afterwards")
	return nil
}

func (h *handover) read() error {
	text, err := specfile.Read(h.path)
	if err != nil {
		return err
	}
	if h.parsed, err = mapping.Parse(h.path, text); err != nil {
		return err
	}
	if !h.parsed.Source.Abilities().ReadsAllRows {
		return cli.Usagef("--mapping is for PostgreSQL: stop 'spex ingest', apply without --mapping, and start it again")
	}
	h.file, err = amend.NewMapping(text)
	return err
}

func (h *handover) write(next *amend.Mapping) error {
	text := attach.KeepMark(h.path, h.file.Document, next.Document)
	err := replaceFile(h.path, h.file.Document, text)
	if err == nil {
		h.file, err = amend.NewMapping(text)
	}
	return err
}

// versions returns the newest one of each specification, or 0.
func (h *handover) versions(ctx context.Context, specs []*spec.Specification) (all []uint64, _ error) {
	for _, s := range specs {
		_, version, err := h.client.GetSpecification(ctx, s.Name, 0)
		if err != nil && !errors.Is(err, client.ErrSpecificationNotFound) {
			return nil, err
		}
		all = append(all, version)
	}
	return all, nil
}

func (h *handover) pause() error {
	paused, err := h.file.Pause()
	if err != nil {
		return fmt.Errorf("%s: %w", h.path, err)
	}
	return h.write(paused)
}

// awaitQuiet returns when no copy of ingest reads the source.
func (h *handover) awaitQuiet(ctx context.Context) error {
	defer h.app.StartProgress(func() string { return "waiting for 'spex ingest' to pause" }).Stop()
	var last time.Time
	quiet := 0
	for range maxLooks {
		resp, err := h.client.FindDeviations(ctx, &spexv1.ListDeviationsRequest{
			Ids: []string{triage.NoID}, OnlyList: true, Limit: 1, Settling: &spexv1.Settling{OnlyTime: true},
		})
		if err != nil {
			return err
		}
		until, isRead := triage.ReadingOf(resp, h.parsed.Name)
		quiet++
		if isRead || !until.Equal(last) {
			quiet = 0
		}
		if quiet == quietLooks {
			return nil
		}
		last = until
		if err := signal.Sleep(ctx, lookEvery); err != nil {
			return err
		}
	}
	return cli.AnswerNo("nothing is applied, since a 'spex ingest' of %q does not pause: it reads another file than %s. "+
		"Stop it, run this command again, and start it with this file. No change is lost meanwhile", h.parsed.Name, h.path)
}

func (h *handover) migrate(ctx context.Context, name string) error {
	progress := h.app.StartProgress(func() string { return "the shards move their instances" })
	moved, err := h.client.MigrateMatching(ctx, name, "")
	progress.Stop()
	if err != nil {
		return err
	}
	h.app.Notef("%s: moved %s to version %d", name, cli.Plural(moved.GetMoved(), "instance"), moved.GetSpecVersion())
	for _, s := range moved.GetStayed() {
		if stayed := (stayedJSON{Reason: s.GetReason(), State: s.GetState()}); stayed.unwanted() {
			h.app.Warnf("%s of %s kept an older version: %s", cli.Plural(s.GetInstances(), "instance"), name, stayed.why(moved.GetSpecVersion()))
		}
	}
	if falsealarm.HasBusy(moved) {
		return cli.AnswerNo("not all instances could move")
	}
	return nil
}

func (h *handover) resume() error {
	next, err := h.file.Resume()
	if err != nil {
		return err
	}
	return h.write(next)
}
