package main

// The ways of TestEveryWayInFindsTheSame that lead through spex ingest.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/test/inproc"
)

// noteSpec is for steps that no oracle judges.
const noteSpec = "name: note\nmodel: specification\ntransitions: [[seen, see, seen]]\n"

// source is a log file with a mapping that somebody keeps editing.
type source struct {
	*trip
	entries []string
	may     leeway
	// written is the last hour whose records are in the file.
	written int
}

func (p *trip) source(begins bool) *source {
	p.apply()
	p.spex("spec", "apply", p.write("spec.yaml", noteSpec))
	s := &source{trip: p, written: -1, entries: []string{`{spec: note, when: 'e.spec == "note"', id: e.id, state: '"seen"'}`}}
	s.may.untold = func(w workflow, first record) bool { return !begins || !w.begins(first) }
	for _, w := range p.workflows {
		s.entries = append(s.entries, w.entries(begins)...)
	}
	return s
}

// mapping writes the mapping. Each time its entries have another order, and there is one more, which also matches records of the others.
// The lines of the file are in order, also those with equal times.
func (s *source) mapping(follow bool, more string) string {
	s.Shuffle(len(s.entries), func(i, j int) { s.entries[i], s.entries[j] = s.entries[j], s.entries[i] })
	path := s.write("mapping.yaml", fmt.Sprintf("name: ways\nsource: {jsonl: {file: %q, state_dir: %q, follow: %t}}\nclock_skew: any\n%s\nsteps:\n  - %s\n",
		s.path("app.log"), s.path("state"), follow, more, strings.Join(s.entries, "\n  - ")))
	s.entries = append(s.entries, fmt.Sprintf(`{spec: note, when: 'e.spec == %q', id: '"note%d-" + e.id', state: '"seen"'}`, oneOf(s.dice, s.workflows...).name, len(s.entries)))
	return path
}

// grow appends the records until an hour, and one more whose instance it returns.
func (s *source) grow(hour int) (last string) {
	f, err := os.OpenFile(s.path("app.log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	s.must(err)
	last = fmt.Sprint("hour-", hour)
	_, err = fmt.Fprintf(f, "%s{\"spec\": \"note\", \"id\": %q}\n", jsonLines(s.written+1, hour, s.workflows...), last)
	s.must(cmp.Or(err, f.Close()))
	s.written = hour
	return last
}

// follow starts ingest as if an hour had just struck: its delay is the time since then. It returns once the deadlines until that hour have
// passed, with a function that stops ingest.
func (s *source) follow(hour int) (stop func()) {
	s.grow(hour)
	mapping := s.mapping(true, fmt.Sprintf("delay: %ds", int(time.Since(timeOfHour(hour).Add(time.Minute)).Seconds())))
	ctx, cancel := context.WithCancel(s.Context())
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err = s.try(ctx, []string{"ingest", mapping}, cli.ExitOK)
	}()
	s.Cleanup(func() { <-ended })
	inproc.Eventually(s.T, fmt.Sprint("the deadlines until hour ", hour), func() bool {
		select {
		case <-ended:
			s.Fatalf("ingest has ended: %v", err)
		case <-time.After(200 * time.Millisecond): // the list is dear to read
		}
		return s.checkedUntil(hour)
	})
	return func() {
		cancel()
		<-ended
		s.must(err)
	}
}

// checkedUntil reports whether the list of deviations says of each specification that it is checked until an hour, and no further.
func (s *source) checkedUntil(hour int) bool {
	spots := func(due bool) []*spexv1.BlindSpot {
		resp, err := s.client.FindDeviations(s.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, Kinds: []string{"lost"}, WithDue: due})
		s.must(err)
		return resp.GetBlindSpots()
	}
	reached := 0
	for _, spot := range spots(false) {
		if spot.GetKind() == "source_behind" && spot.GetSpec() != "note" && spot.GetSince() != nil && hourOfTime(spot.GetSince().AsTime()) == hour {
			reached++
		}
	}
	return reached == len(s.workflows) && !slices.ContainsFunc(spots(true), func(spot *spexv1.BlindSpot) bool { return spot.GetKind() == "due" })
}

// keepUp appends the records of some more hours while ingest runs, and waits until it has read them.
func (s *source) keepUp() {
	last := s.grow(s.written + 1 + s.IntN(4))
	inproc.Eventually(s.T, "the record "+last, func() bool {
		_, err := s.client.Get(s.Context(), last)
		return err == nil
	})
}

// someHoursLater returns an hour at which many cases are under way.
func (s *source) someHoursLater() int { return s.written + 10 + s.IntN(8) }

func (p *trip) backfill(begins bool) {
	s := p.source(begins)
	s.grow(lastHour)
	var summary struct{ Effects map[string]int }
	p.must(json.Unmarshal(p.spex("ingest", noGate, s.mapping(false, ""), "-o", "json"), &summary))
	skipped := p.expect(lastHour, s.may)
	// After a timeout, ingest sends a record again, and hears only that it was read.
	unknown, resent := summary.Effects["unknown"], summary.Effects["already_read"]
	if skipped < unknown || skipped > unknown+resent {
		p.Errorf("ingest counts %v, want %d records of unknown instances", summary.Effects, skipped)
	}
}

// repeat reads a file twice while it grows. Unless the first run is told that more follows, deadlines pass that the second one meets.
func (p *trip) repeat(told bool) {
	s := p.source(true)
	s.grow(10 + p.IntN(15))
	p.spex("ingest", noGate, s.mapping(false, ""), fmt.Sprint("--more-follows=", told))
	s.grow(lastHour)
	p.spex("ingest", noGate, s.mapping(false, ""))
	s.may.withdraw = !told
	p.expect(lastHour, s.may)
}

// mend reads a file with a mapping that lacks a third of its entries, and then again with all.
func (p *trip) mend() {
	s := p.source(true)
	s.grow(lastHour)
	all := s.entries
	s.entries = slices.DeleteFunc(slices.Clone(all), func(string) bool { return p.oneIn(3) })
	p.spex("ingest", noGate, s.mapping(false, ""))
	s.entries = all
	p.spex("ingest", noGate, s.mapping(false, ""), "--read-again")
	p.expect(lastHour, s.may)
}

// live follows a file through outages, in which the clock of the cluster is far past all deadlines.
func (p *trip) live(begins bool) {
	s := p.source(begins)
	for range p.outages {
		hour := s.someHoursLater()
		stop := s.follow(hour)
		p.expect(hour, s.may)
		s.keepUp()
		stop()
	}
	s.follow(lastHour)()
	p.expect(lastHour, s.may)
}

// restore loses a cluster that has more than its backup. The file still has all records.
func (p *trip) restore() {
	p.use(startLoneNode(p.T))
	s := p.source(true)
	stop := s.follow(s.someHoursLater())
	p.spex("backup", "create", p.path("backups"))
	s.keepUp()
	stop()
	p.use(startLoneNode(p.T))
	p.spex("restore", p.path("backups"))
	s.follow(lastHour)()
	p.expect(lastHour, s.may)
}
