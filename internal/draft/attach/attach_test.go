package attach

import (
	"encoding/json"
	"fmt"
	"go/token"
	"go/types"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var start = time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)

// An application is a file of testdata. Its first paragraph has tables, and its second has transactions with names, both as package
// tables reads them. Then "healthy: NAME..." is a correct life of an instance, "fault: NAME..." a wrong one, and "never: TEXT" a text
// that no rule has. In a transaction, # is the id, and braces have a calculation with the random amounts a and b, and a
// small number n.
type application struct {
	db           *tables.Database
	transactions map[string]string
	lists        map[string][]string
	random       *rand.Rand
	lastID       int
	allRules     bool
}

func readApplication(t *testing.T, path string) *application {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	paragraphs := strings.SplitN(regexp.MustCompile(`(?m)^//.*\n`).ReplaceAllString(string(text), ""), "\n\n", 3)
	app := &application{
		db: tables.New(paragraphs[0]), transactions: map[string]string{}, lists: map[string][]string{}, random: rand.New(rand.NewPCG(1, 1)), lastID: 1000,
	}
	for line := range strings.Lines(paragraphs[1]) {
		name, statements, _ := strings.Cut(strings.TrimSpace(line), ": ")
		app.transactions[name] = statements
	}
	for line := range strings.Lines(paragraphs[2]) {
		list, element, _ := strings.Cut(strings.TrimSpace(line), ": ")
		app.lists[list] = append(app.lists[list], element)
	}
	return app
}

var calculation = regexp.MustCompile(`\{.*?\}`)

// life returns the transactions of a new instance.
func (app *application) life(t *testing.T, names string) (text string) {
	app.lastID++
	for name := range strings.FieldsSeq(names) {
		if app.transactions[name] == "" {
			t.Fatalf("there is no transaction %s", name)
		}
		text += strings.ReplaceAll(app.transactions[name], "#", strconv.Itoa(app.lastID)) + "\n"
	}
	draw := func(least, step, choices int) string { return strconv.Itoa(least + step*app.random.IntN(choices)) }
	values := strings.NewReplacer("a", draw(400, 40, 200), "b", draw(4, 4, 60), "n", draw(2, 1, 6), "{", "", "}", "")
	return calculation.ReplaceAllStringFunc(text, func(term string) string {
		result, err := types.Eval(token.NewFileSet(), nil, token.NoPos, values.Replace(term))
		if err != nil {
			t.Fatal(err)
		}
		return result.Value.String()
	})
}

func (app *application) traffic(t *testing.T, instances int) (text string) {
	healthy := app.lists["healthy"]
	for range instances {
		text += app.life(t, healthy[app.random.IntN(len(healthy))])
	}
	return text
}

// recordingOf writes a watch as a database would send it.
func recordingOf(all []*schema.Table, w schema.Watch) *Recording {
	r := &Recording{tables: map[string]*recordedTable{}, adoption: source.Adoption{At: source.Position{Stream: source.OfRows}}}
	for _, t := range all {
		r.tables[t.Name] = &recordedTable{t, t.Key, t.Key}
		for _, row := range w.Rows[t] {
			r.existing = append(r.existing, recordOf(source.Snapshot, "r", schema.Change{Table: t, After: row}))
		}
	}
	for i, changes := range w.Commits {
		commit := recordedCommit{at: source.Position{Stream: source.OfRows, Offset: uint64(i + 1)}}
		for index, c := range changes {
			record := recordOf(source.Change, "u", c)
			if c.Before == nil {
				record = recordOf(source.Change, "c", c)
			} else if c.After == nil {
				record = recordOf(source.Delete, "d", c)
			}
			record.Time = start.Add(time.Duration(i) * time.Millisecond)
			record.Position = source.Position{Stream: c.Table.Name, Offset: commit.at.Offset, Index: uint64(index)}
			commit.changes = append(commit.changes, record)
		}
		r.commits = append(r.commits, commit)
	}
	return r
}

func recordOf(kind source.Kind, op string, c schema.Change) source.Record {
	object := func(row schema.Row) map[string]any {
		if row == nil {
			return nil
		}
		values := map[string]any{}
		for _, column := range c.Table.Columns {
			switch text, present := row[column.Name]; {
			case !present:
				values[column.Name] = nil
			case slices.Contains([]schema.Kind{schema.Integer, schema.Decimal, schema.Bool}, column.Kind), column.Epoch != "":
				values[column.Name] = json.RawMessage(text)
			default:
				values[column.Name] = text
			}
		}
		return values
	}
	origin := map[string]string{"schema": c.Table.Schema, "table": c.Table.Name}
	text, err := json.Marshal(map[string]any{"op": op, "before": object(c.Before), "after": object(c.After), "source": origin})
	return source.Record{Kind: kind, JSON: string(text), Err: err, Table: c.Table.Name, Key: c.Table.Key}
}

// attach drafts from 40 existing instances and some transactions.
func (app *application) attach(t *testing.T, watched string) *Result {
	app.db.Watch(app.traffic(t, 40))
	plan, err := guess.New(app.db.Tables[0], app.db.Tables, guess.Options{}, app.db.Sample)
	if err != nil {
		t.Fatal(err)
	}
	w := Watch{Plan: plan, Recording: recordingOf(app.db.Tables, app.db.Watch(watched)), End: start.Add(time.Minute), Log: slog.New(slog.DiscardHandler)}
	w.AllRules = app.allRules
	r, err := w.Draft(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// flagged counts the new instances that deviate in some transactions.
func (app *application) flagged(t *testing.T, r *Result, transactions string) int {
	return app.flaggedBy(t, r.Mapping(), r.Specs, transactions)
}

// flaggedBy takes the text of a mapping.
func (app *application) flaggedBy(t *testing.T, text []byte, specs []*Spec, transactions string) (flagged int) {
	m, err := mapping.Parse("mapping.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, s := range specs {
		names = append(names, s.Guard.Name)
	}
	discoveries := discover.NewDiscoveries(m, names, true)
	look := func(at source.Place, step *spexv1.TransitionRequest) error {
		specs[0].prepare(step)
		return discoveries.Look(at, step)
	}
	recording := recordingOf(app.db.Tables, schema.Watch{Commits: app.db.Watch(transactions).Commits})
	pipeline, err := ingest.New(ingest.Options{Mapping: m, Log: slog.New(slog.DiscardHandler), Look: look, Recorded: playback{recording}})
	if err == nil {
		err = pipeline.Run(t.Context())
	}
	if err != nil || pipeline.Counts().Bad > 0 {
		t.Fatalf("the mapping fails: %v\n%s", err, text)
	}
	for i, s := range specs {
		judged, err := discoveries[i].Judge(s.Spec, start.Add(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		flagged += judged.Flagged
	}
	return flagged
}

func rulesOf(r *Result) (text string) {
	for _, s := range r.Specs {
		text += fmt.Sprintln(s.Guard.Name, s.Guard.StateColumns())
		for _, rule := range s.Rules {
			text += "  " + rule.Says + "\n"
		}
	}
	return text
}

func TestADraftFindsFaultsAndPassesHealthyInstances(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	for _, path := range long.PickForGate([]string{"testdata/quotes.txt", "testdata/rentals.txt"}, paths) {
		t.Run(filepath.Base(path), func(t *testing.T) {
			t.Parallel()
			app := readApplication(t, path)
			r := app.attach(t, app.traffic(t, 100))
			t.Log(rulesOf(r))
			for _, s := range r.Specs {
				// The rules are learned from the rows and judged on the steps, so an exception means that the two disagree.
				for _, rule := range slices.Concat(s.Rules, s.Others) {
					if rule.Hinted && rule.Broken+rule.Unchecked > 0 {
						t.Errorf("%s: %d unchecked, %v", rule.Name, rule.Unchecked, rule.Exceptions[:min(1, rule.Broken)])
					}
				}
				if s.Unfit+len(s.Forbidden) > 0 {
					t.Error(s.Notes)
				}
			}
			for _, text := range app.lists["never"] {
				if strings.Contains(rulesOf(r), text) {
					t.Errorf("a specification has %q", text)
				}
			}
			if n := app.flagged(t, r, app.traffic(t, 100)); n > 0 {
				t.Errorf("%d false alarms", n)
			}
			for _, fault := range app.lists["fault"] {
				if app.flagged(t, r, app.life(t, fault)) == 0 {
					t.Errorf("not found: %s", fault)
				}
			}
		})
	}
}

// Rows at rest do not show that the payment is committed before the invoice changes.
func TestExistingRowsGiveOnlyRulesThatHoldBetweenTransactions(t *testing.T) {
	app := readApplication(t, "testdata/invoices.txt")
	r := app.attach(t, "")
	rules := rulesOf(r)
	if !strings.Contains(rules, "payments.amount (succeeded) is at most total") || regexp.MustCompile(`In paid|In draft|equals the sum|payments.*at most amount_paid`).MatchString(rules) {
		t.Error(rules)
	}
	if r.Specs[0].HeldOut.Promises() {
		t.Error(r.Specs[0].HeldOut)
	}
}

// The draft allows the one odd instance, but a draft of the others has a rule against it.
func TestThePromiseHoldsInstancesOutOfTheRulesToo(t *testing.T) {
	long.InGate(t)
	app := readApplication(t, "testdata/pipelines.txt")
	r := app.attach(t, app.traffic(t, 99)+app.life(t, "create run pass1 green"))
	if got := r.Specs[0].HeldOut; got.Instances != 100 || got.Flagged != 1 {
		t.Error(got)
	}
}
