package attach

import (
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var writtenTime = regexp.MustCompile(`\d{4}-\S+Z`)

// inNumbers rewrites the times of tables or transactions as seconds since 1970, followed by some digits.
func inNumbers(text, digits string) string {
	kind := ":integer"
	if strings.Contains(digits, ".") {
		kind = ":decimal"
	}
	text = strings.NewReplacer(":time?", kind, ":time", kind, " -", " 0").Replace(text)
	return writtenTime.ReplaceAllStringFunc(text, func(written string) string {
		at, _ := time.Parse(time.RFC3339, written)
		return strconv.FormatInt(at.Unix(), 10) + digits
	})
}

// outcomeOf returns the first specification, and the times that the mapping sends for it.
func outcomeOf(t *testing.T, database, watched string, o guess.Options) string {
	t.Helper()
	db := tables.New(database)
	plan, err := guess.New(db.Tables[0], db.Tables, o, db.Sample)
	if err != nil {
		t.Fatal(err)
	}
	w := Watch{Plan: plan, Recording: recordingOf(db.Tables, db.Watch(watched)), End: start.Add(time.Second), Log: slog.New(slog.DiscardHandler)}
	r, err := w.Draft(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m, err := parse(r.Guards)
	if err != nil {
		t.Fatal(err)
	}
	text := string(r.Specs[0].Text)
	counts, err := w.play(t.Context(), m, w.Log, func(_ source.Place, step *spexv1.TransitionRequest) error {
		text += fmt.Sprintln(step.Id, step.Action, step.EventTime.AsTime(), step.Reading.GetRowTime())
		return nil
	})
	if err != nil || counts.Bad > 0 {
		t.Fatalf("the mapping fails: %v\n%s", err, r.Mapping())
	}
	return text
}

// prints has rows that were made so far apart and took five seconds, and a watch of ten more. With due, they have a time to run at.
func prints(apart time.Duration, due bool) (database, watched string) {
	ifDue := func(text string) string {
		if due {
			return " " + text
		}
		return ""
	}
	database = "prints: *id status:text created_at:time updated_at:time finished_at:time?" + ifDue("run_at:time?") + "\n"
	for id := range 40 {
		age := 2*time.Minute + time.Duration(id)*apart
		database += fmt.Sprintf("+ %d done %s %s %[3]s%s\n", id, ago(age), ago(age-5*time.Second), ifDue(ago(age)))
	}
	database += fmt.Sprintf("+ 99 queued %s %[1]s -%s\n", ago(time.Hour), ifDue("-"))
	for id := 100; id < 110; id++ {
		watched += fmt.Sprintf("+prints %d queued %s %[2]s -%s\n", id, ago(5*time.Second), ifDue(ago(time.Second)))
		watched += fmt.Sprintf("prints %d status=done updated_at=%s finished_at=%[2]s\n", id, ago(0))
	}
	return database, watched
}

func TestTimesInNumbersGiveTheSameDraftAndSteps(t *testing.T) {
	long.InGate(t)
	units := []string{".000000", "000000000", "", "000", "000.000000", "000000", "000000.000000"}
	rows, rowsWatched := prints(time.Hour, false)
	due, dueWatched := prints(time.Hour, true)
	for name, c := range map[string]struct {
		database, watched, want string
		options                 guess.Options
	}{
		"history": {database: repairs(1), want: "not in repair-100"},
		"rows":    {database: rows, watched: rowsWatched, want: "not in print-99"},
		"due":     {database: due, watched: dueWatched, want: "of its run_at"},
		"option": {
			database: "bills: *id status:text\n+ 1 open\nfees: *id bill_id>bills amount valuta:time",
			watched:  "+fees 1 1 5 " + ago(100*time.Hour), want: "2026-02-25 05:00:00",
			options: guess.Options{Time: map[string]string{"fees": "valuta"}, Children: map[string]string{"fees": ""}},
		},
	} {
		want := outcomeOf(t, c.database, c.watched, c.options)
		if !strings.Contains(want, c.want) {
			t.Fatalf("%s lacks %q:\n%s", name, c.want, want)
		}
		for _, digits := range units[:long.Pick(2, len(units))] {
			if got := outcomeOf(t, inNumbers(c.database, digits), inNumbers(c.watched, digits), c.options); got != want {
				t.Errorf("%s with the digits %q:\n%s\nwant:\n%s", name, digits, got, want)
			}
		}
	}
}

// The watch begins at the second 1772355600.
func TestAChangeWithinOneTickKeepsSince(t *testing.T) {
	for _, c := range []struct {
		rows, watched string
		isTrusted     bool
	}{
		{"1 new 1772355600 1772355600; 2 done 1772350000 1772350009", "jobs 1 status=done", true},
		{"1 new 1772355000 1772355000; 2 done 1772350000 1772350009", "jobs 1 status=done", false},
		{"1 new 1772355599 1772355599; 2 done 1772350000 1772350000; 3 new 1772355599 1772355599", "jobs 1 status=done updated_at=1772355600", true},
		{"1 new 1772355599990 1772355599990; 2 done 1772350000000 1772350009000", "jobs 1 status=done", false},
		{"1 new 1772355599990 1772355599990; 2 new 1772355599990 1772355599990", "jobs 1 status=done\njobs 2 status=done updated_at=1772355599991", true},
	} {
		since := draftOf(t, "jobs: *id status:text created_at updated_at\n+ "+c.rows, c.watched).Guard.Since
		if (since.Column != "") != c.isTrusted {
			t.Errorf("%v: %v", c, since)
		}
	}
}
