package attach

import (
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/testkit/long"
)

// A project is an application with its files.
type project struct {
	*testing.T
	app *application
	dir *Dir
	// result and changes are those of the last run.
	result  *Result
	changes Changes
}

const plainLife, cancelledLife = "book pay close", "book cancel"

func newProject(t *testing.T, lives ...string) *project {
	t.Parallel()
	p := &project{T: t, app: readApplication(t, "testdata/special/rentals.txt"), dir: &Dir{Path: t.TempDir()}}
	p.attach(lives...)
	return p
}

func (p *project) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *project) attach(lives ...string) {
	p.Helper()
	p.must(p.attachWith(guess.Options{}, lives...))
}

// attachWith watches 70 instances.
func (p *project) attachWith(o guess.Options, lives ...string) error {
	db := p.app.db
	p.app.lists["healthy"] = lives
	db.Watch(p.app.traffic(p.T, 10))
	earlier, err := p.dir.Earlier()
	p.must(err)
	if earlier != nil {
		o = earlier.Options(o)
	}
	plan, err := guess.New(db.Tables[0], db.Tables, o, db.Sample)
	p.must(err)
	if earlier != nil {
		if err := earlier.Prepare(plan, o); err != nil {
			return err
		}
	}
	recording := recordingOf(db.Tables, db.Watch(p.app.traffic(p.T, 70)))
	w := Watch{Plan: plan, Recording: recording, End: start.Add(time.Minute), AllRules: true, Log: slog.New(slog.DiscardHandler)}
	p.result, err = w.Draft(p.Context())
	p.must(err)
	if earlier == nil {
		return p.dir.Replace(p.result, o)
	}
	a, err := earlier.Amend(p.Context(), w, p.result, o)
	if err != nil {
		return err
	}
	p.changes = a.Changes
	return a.Write()
}

func (p *project) read(path string) string {
	text, err := os.ReadFile(path)
	p.must(err)
	return string(text)
}

func (p *project) files() string { return p.read(p.dir.Mapping()) + p.read(p.dir.Spec("rental")) }

func (p *project) edit(path, pattern, replacement string) {
	p.Helper()
	old := p.read(path)
	next := regexp.MustCompile(pattern).ReplaceAllString(old, replacement)
	if next == old {
		p.Fatalf("no %s in\n%s", pattern, old)
	}
	p.must(os.WriteFile(path, []byte(next), 0o644))
}

func (p *project) expect(flagged bool, lives ...string) {
	p.Helper()
	files, err := p.dir.Earlier()
	p.must(err)
	var specs []*Spec
	for name, file := range files.specs {
		specs = append(specs, &Spec{Guard: &guess.Guard{Node: &guess.Node{Name: name}}, Draft: &mine.Draft{Spec: file.Spec}})
	}
	for _, life := range lives {
		if got := p.app.flaggedBy(p.T, files.mapping.Document, specs, p.app.life(p.T, life)) > 0; got != flagged {
			p.Errorf("%s: flagged is %t\n%v\n%s", life, got, p.changes, p.files())
		}
	}
}

func (p *project) expectChange(kind, text string) {
	p.Helper()
	if !slices.ContainsFunc(p.changes, func(c Change) bool { return c.Kind == kind && strings.Contains(c.Text, text) }) {
		p.Errorf("%q is not %s: %v", text, kind, p.changes)
	}
}

func (p *project) renameColumn(name string) {
	t := p.app.db.Tables[0]
	t.Columns[slices.IndexFunc(t.Columns, func(c schema.Column) bool { return c.Name == name })].Name = "former_" + name
	for transaction, text := range p.app.transactions {
		p.app.transactions[transaction] = strings.ReplaceAll(text, " "+name+"=", " former_"+name+"=")
	}
}

func TestAnotherWatchOfTheSameChangesNothing(t *testing.T) {
	long.InGate(t)
	p := newProject(t, plainLife)
	before := p.files()
	p.attach(plainLife)
	if p.files() != before || len(p.changes) > 0 {
		t.Error(p.changes, p.files())
	}
}

func TestASecondWatchAddsWhatIsNewAndKeepsWhatItDidNotSee(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife, cancelledLife)
	lives := []string{"book pay-locker send deliver close refund", "book pay-locker send deliver extend close refund-all"}
	faults := []string{"book pay-locker send deliver close over-refund", "book pay-locker lose-locker", "book pay-locker send deliver unpack"}
	p.attach(lives...)
	p.expect(false, append(lives, cancelledLife)...)
	p.expect(true, append(faults, "book cancel revive", "book pay-locker overpay")...)
	p.expectChange(Added, "from paid to extended")
	p.expectChange(Added, "rentals.locker")
	if Edited(p.dir.Mapping()) || Edited(p.dir.Spec("rental")) {
		t.Error("the files count as edited by hand")
	}

	p.must(p.attachWith(guess.Options{Without: []string{"refunds", "parcels"}}, lives...))
	p.expectChange(Removed, "refunds-within-payments, since the mapping no longer sends")
	p.attach(lives...)
	p.expect(false, append(lives, faults[0], faults[2])...)
	p.expect(true, faults[1])
	if exists(p.dir.Spec("parcel")) {
		t.Error("a table that is left out still has its specification")
	}
}

func TestEditsOutlastLaterWatches(t *testing.T) {
	long.InGate(t)
	for _, hasRecord := range []bool{true, false} {
		t.Run(fmt.Sprint("with drafted.json: ", hasRecord), func(t *testing.T) {
			const buggy = "book cancel revive pay close"
			p := newProject(t, plainLife, buggy)
			file := p.dir.Spec("rental")
			p.edit(file, `.*from: cancelled.*\n`, "  # A cancellation is final.\n")
			p.edit(file, `require: last.row.has_receipt`, "$0 || last.row.total > 0")
			p.edit(file, `  - name: payments-within-total\n(    .*\n)*`, "")
			p.edit(p.dir.Mapping(), `.*meta: .*branch.*\n`, "")
			p.edit(file, `\n`, "\r\n")
			if !hasRecord {
				p.must(os.Remove(p.dir.drafted()))
			}
			for range 2 {
				p.attach(buggy, "book pay close refund", "book pay close refund-all")
				p.expect(false, "book pay close-bare", "book pay close refund")
				p.expect(true, buggy, "book pay close-held", "book pay close over-refund")
				p.expectChange(Declined, "from cancelled to booked")
				p.expectChange(Declined, "payments-within-total")
				if text := p.files(); strings.Contains(text, "branch") || !strings.Contains(text, "is final.\r\n") || !Edited(file) {
					t.Error(text)
				}
				i := slices.IndexFunc(p.result.Answers, func(a guess.Answer) bool { return strings.HasPrefix(a.Question, "Do payments stay") })
				if answer := p.result.Answers[i]; answer.Of != nil {
					t.Errorf("the summary would promise a rule that was removed: %v", answer.Hints)
				}
			}
		})
	}
}

func (p *project) excuseSouth() {
	file := p.dir.Spec("rental")
	p.edit(file, `\ndata:\n`, "$0  branch: text\n")
	p.edit(file, `(when: .*)(\n +require: last.row.has_receipt)`, `$1 && meta.branch != "south"$2`)
}

func TestANewStateGetsAnEditedRuleWithItsExcuse(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife)
	p.excuseSouth()
	p.attach("book pay finish")
	p.expect(true, "book pay finish-bare")
	p.expect(false, "book pay finish", "book-south pay finish-bare", "book-south pay close-bare")
}

func TestARuleOutlastsTheColumnOfItsExcuse(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife)
	p.excuseSouth()
	p.renameColumn("branch")
	p.attach(plainLife)
	p.expectChange(Removed, "no longer sends meta.branch")
	p.expect(true, "book pay close-bare")
}

func TestANewColumnReplacesTheRuleWhoseExceptionsItExplains(t *testing.T) {
	long.OnlyOnce(t)
	const delivered = "book-delivery pay-delivery close"
	p := newProject(t, plainLife)
	p.attach(plainLife, plainLife, delivered)
	p.expectChange(Removed, "payments-within-total")
	p.expect(false, plainLife, delivered)
	p.expect(true, "book-delivery pay close")
}

func TestOnlyMostInstancesRefuteACondition(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife)
	const bare = "book pay close-bare"
	p.attach(plainLife, plainLife, plainLife, bare)
	p.expect(true, bare)
	if !slices.ContainsFunc(p.result.Specs[0].Rules, func(r mine.Rule) bool { return len(r.Exceptions) > leastRefuting }) {
		t.Error("the summary would not name the instances that break an earlier rule")
	}
	if promise := p.result.Specs[0].HeldOut; promise.Flagged < leastRefuting {
		t.Error("the estimate of the false alarms is not that of the amended file:", promise)
	}
	p.attach(bare)
	p.expectChange(Removed, "In completed, receipt is set.")
	p.expect(false, bare)
	p.expect(true, "book pay close-held")
}

func TestNoWatchRefutesARuleThatWasWrittenByHand(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife)
	p.edit(p.dir.Spec("rental"), `\nrules:\n`, "\nrules:\n  - {name: cheap, action: row, require: data.total < 100}\n")
	p.attach(plainLife)
	p.expect(true, plainLife)
}

func TestARenamedColumnTakesOnlyItsOwnConditionAlong(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife)
	p.renameColumn("receipt")
	p.attach(plainLife)
	p.expectChange(Removed, "rentals.receipt, which is gone")
	p.expect(false, plainLife)
	p.expect(true, "book pay close-held")
}

func TestWhatCannotBeAmendedIsFoundBeforeTheWatch(t *testing.T) {
	long.OnlyOnce(t)
	p := newProject(t, plainLife)
	if err := p.attachWith(guess.Options{Status: map[string]string{"": "branch"}}, plainLife); !strings.Contains(fmt.Sprint(err), "--status gives rentals") {
		t.Error(err)
	}
	p.renameColumn("status")
	if err := p.attachWith(guess.Options{}, plainLife); !strings.Contains(fmt.Sprint(err), "reads rentals.status, which is gone") {
		t.Error(err)
	}
}

func TestAStepThatReadsOtherRowsIsNotKeptInSilence(t *testing.T) {
	long.OnlyOnce(t)
	const life = "book pay close refund"
	p := newProject(t, life)
	ofAnotherDatabase := strings.Replace(p.read(p.dir.Mapping()), "once: true", "once: e.after.rental_id == 7", 1)
	p.must(rewrite(p.dir.Mapping(), []byte(ofAnotherDatabase)))
	const want = "the rows of refunds 'once: true'"
	if err := p.attachWith(guess.Options{}, life); !strings.Contains(fmt.Sprint(err), want) {
		t.Error(err)
	}
	p.edit(p.dir.Spec("rental"), `^`, "# ours\n")
	p.attach(life)
	p.expectChange(Declined, want)
}

func TestAReplacedMappingKeepsItsRevision(t *testing.T) {
	p := newProject(t, plainLife)
	p.edit(p.dir.Mapping(), `\nname:`, "\nrevision: 4\nname:")
	p.must(p.dir.Replace(p.result, guess.Options{}))
	m, err := amend.NewMapping([]byte(p.read(p.dir.Mapping())))
	p.must(err)
	if m.Revision != "4" || len(p.dir.Saved) != 1 {
		t.Error(m.Revision, p.dir.Saved)
	}
}
