package attach

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
)

// ago writes a time before the watch.
func ago(d time.Duration) string { return start.Add(-d).Format(time.RFC3339) }

// draftOf watches some transactions on tables with rows, for a second.
func draftOf(t *testing.T, database, watched string) *Spec {
	t.Helper()
	db := tables.New(database)
	plan, err := guess.New(db.Tables[0], db.Tables, guess.Options{}, db.Sample)
	if err != nil {
		t.Fatal(err)
	}
	w := Watch{Plan: plan, Recording: recordingOf(db.Tables, db.Watch(watched)), End: start.Add(time.Second), Log: slog.New(slog.DiscardHandler)}
	r, err := w.Draft(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r.Specs[0]
}

// repairs has 100 that waited for up to 100 minutes in open, and then the rows of open, which have been there for two days.
func repairs(open int) string {
	const day = 24 * time.Hour
	var rows, history strings.Builder
	for id := range 100 + open {
		created := 2*day + time.Duration(id)*time.Hour
		if id >= 100 {
			fmt.Fprintf(&rows, "+ %d open %s\n", id, ago(created))
			continue
		}
		fmt.Fprintf(&rows, "+ %d done %s\n", id, ago(created))
		fmt.Fprintf(&history, "+ %d %[1]d open done %s\n", id, ago(created-time.Duration(id+1)*time.Minute))
	}
	return "repairs: *id status:text created_at:time\n" + rows.String() +
		"repair_history: *id repair_id>repairs from_status:text to_status:text created_at:time\n" + history.String()
}

func TestAHistoryGivesATimeoutWithoutAWatch(t *testing.T) {
	s := draftOf(t, repairs(0), "")
	if len(s.Timeouts) != 1 {
		t.Fatalf("the timeouts are %v: %v", s.Timeouts, s.Guard.Untimed)
	}
	timeout := s.Timeouts[0]
	if timeout.Timeout < 100*time.Minute || timeout.Timeout > 5*time.Hour {
		t.Errorf("waits of up to 100 minutes give %s", timeout.Timeout)
	}
	s = draftOf(t, repairs(1), "")
	leftOut, _ := named(s.Others, "timeout-open")
	if len(s.Timeouts) > 0 || !leftOut.HasException("repair-100") {
		t.Errorf("with an overdue row:\n%s", s.Text)
	}
}

func TestAStateInWhichManyRestGetsNoTimeout(t *testing.T) {
	s := draftOf(t, repairs(40), "")
	if len(s.Timeouts) > 0 || len(s.Guard.Untimed) != 1 {
		t.Errorf("the timeouts are %v, and untimed are %v", s.Timeouts, s.Guard.Untimed)
	}
}

// Each mail began to be sent two seconds after it was due, which was up to four days after it was made.
func TestWorkThatIsScheduledForLaterIsNotStuck(t *testing.T) {
	long.InGate(t)
	const day = 24 * time.Hour
	database := "mails: *id status:text created_at:time run_at:time finished_at:time?\n"
	for id := range 100 {
		due := day + time.Duration(id)*time.Minute
		database += fmt.Sprintf("+ %d sent %s %s %s\n", id, ago(due+time.Duration(id)*time.Hour), ago(due), ago(due-2*time.Second))
	}
	database += fmt.Sprintf("+ 100 queued %s %s -; 101 queued %[1]s %[3]s -", ago(day), ago(-day), ago(time.Hour))
	watched := ""
	for id := 200; id < 240; id++ {
		watched += fmt.Sprintf("+mails %d queued %s %[2]s -\nmails %[1]d status=sent finished_at=%[2]s\n", id, ago(0))
	}
	s := draftOf(t, database, watched)
	for _, rule := range s.Others {
		if rule.Name != "leaves-queued" {
			continue
		}
		var stuck []string
		for _, e := range rule.Exceptions {
			stuck = append(stuck, e.ID)
		}
		if !slices.Equal(stuck, []string{"mail-101"}) || !strings.HasSuffix(rule.Within, `duration("1m")`) {
			t.Errorf("%v are stuck by %s", stuck, rule.Within)
		}
		return
	}
	t.Errorf("no rule limits the wait: %v\n%s", s.Guard.Untimed, s.Text)
}
