//go:build unix

package jsonl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

// refusing is a sink that stops at the line with the number 9.
type refusing struct{ *store }

var errRefused = errors.New("a bad record")

func (s refusing) Put(ctx context.Context, r source.Record) error {
	if r.JSON == `{"n":9}` {
		return errRefused
	}
	return s.store.Put(ctx, r)
}

// tell is play with more steps, and returns the warnings. A pipe leaves what a release without leads does: only checksums.
func (w *world) tell(story string) string {
	var log strings.Builder
	w.options.Log = slog.New(slog.NewTextHandler(&log, nil))
	for step := range strings.SplitSeq(story, ";") {
		words := append(strings.Fields(step), "")
		path := filepath.Join(filepath.Dir(w.config.StateDir), words[1])
		switch words[0] {
		case "pipe":
			text, err := os.ReadFile(path)
			o := w.options
			o.Stdin = bytes.NewReader(text)
			must(w, errors.Join(err, read(w.Context(), Config{File: "-", StateDir: w.config.StateDir}, o, w.store)))
		case "refuse":
			r, err := New(Config{File: path, StateDir: w.config.StateDir}, w.options)
			must(w, err)
			if err := r.Read(w.Context(), refusing{w.store}); !errors.Is(err, errRefused) {
				w.Fatal(err)
			}
		case "deaf", "hear":
			w.with(func() { w.deaf = words[0] == "deaf" })
		case "dated":
			w.options.Dated = true
		case "wipe":
			w.store = newStore()
		case "downgrade":
			w.dropLeads()
		default:
			w.play(step)
		}
	}
	w.pass(5 * time.Second)
	w.stop()
	return log.String()
}

// dropLeads takes from the state directory what a release without leads does not write.
func (w *world) dropLeads() {
	paths, _ := filepath.Glob(filepath.Join(w.config.StateDir, "m", "*"))
	for _, path := range paths {
		switch filepath.Ext(path) {
		case registerSuffix:
			must(w, os.Remove(path))
		case ".cursor":
			c, err := loadCursor(path)
			must(w, err)
			c.Lead, c.Inode = lead{}, 0
			must(w, c.save(path))
		}
	}
}

func TestWholeFilesThatBeginAlike(t *testing.T) {
	const two = "write a.log 123; write b.log 124; "
	for name, c := range map[string]struct{ story, want, warning string }{
		"a pattern":           {two + "once *.log; once *.log", "123124", ""},
		"a run for each":      {two + "once a.log; remove a.log; once b.log; write b.log 5; once b.log", "1231245", ""},
		"three":               {two + "write b.log 5; write c.log 1246; once *.log; once *.log", "12312451246", ""},
		"packed and copied":   {two + "once *.log; copy b.log c; pack b.log b.gz; once b.gz; once c", "123124", mayBeCopied},
		"piped later":         {two + "once *.log; pipe b.log", "123124", mayBeEdited},
		"nothing was stored":  {two + "deaf; once *.log; hear; once *.log", "123124", ""},
		"a new cluster":       {two + "once *.log; wipe; once b.log; once a.log", "124123", ""},
		"a lost directory":    {two + "once *.log; forget; once *.log", "123124", ""},
		"read without a lead": {two + "pipe a.log; pipe b.log; write b.log 5; once *.log", "12345", mayBeEdited},
		"only checksums":      {two + "pipe a.log; once b.log; once a.log", "123124", ""},
		"a rotation":          {"write a.log 12; once a.log; pack a.log a.log.1.gz; write a.log 13; once a.log", "1213", ""},
		"short, but renamed":  {"write a.log 12; once a.log; move a.log a.log.1; write a.log 1; once a.log; once a.log*", "121", ""},
		"a copy and a backup": {"write a.log 12; once a.log; move a.log a.log.1; write a.log 123; once a.log; once a.log*", "123", mayBeCopied},
		"the first is gone":   {"write a.log 12; once a.log; move a.log a.log.1; write a.log 13; once a.log; move a.log a.log.1; write a.log 1; once a.log; write a.log 4; once a.log", "121314", ""},
		// Nothing tells the second file from the first one with one more line. The third file differs.
		"truncated twice":    {"write a.log 1; once a.log; copy a.log a.log.1; truncate a.log; write a.log 12; once a.log; copy a.log a.log.1; truncate a.log; write a.log 13; once a.log", "1213", mayBeCopied},
		"a copy that grew":   {"write a.log 12; write b.log 123; once *.log", "123", mayBeCopied},
		"it differs later":   {"write a.log 12; write b.log 1; once *.log; write b.log 3; once *.log", "1213", mayBeCopied},
		"later, in own runs": {"write a.log 12; write b.log 1; once a.log; once b.log; write b.log 3; once b.log", "1213", mayBeCopied},
		"dated, a pattern":   {"dated; " + two + "once *.log; write a.log 5; write b.log 6; once *.log; once b.log", "123456", mayBeEdited},
		"dated, three":       {"dated; " + two + "write b.log 5; write c.log 1246; once *.log; once *.log", "123456", mayBeEdited},
		"dated, rotated":     {"dated; write a.log 12; once a.log; move a.log a.log.1; write a.log 13; once a.log; once a.log*", "123", mayBeEdited},
		"dated, grown apart": {"dated; write a.log 12; write b.log 1; once *.log; write b.log 3; once *.log", "123", mayBeEdited},
		// The lines after the mended one count again, as after any edit.
		"dated, one mended":   {"dated; write a.log 12345; write b.log 12375; once *.log; once *.log", "1234575", mayBeEdited},
		"dated, edited copy":  {"dated; " + two + "once a.log; once b.log", "1234", mayBeEdited},
		"dated, a newer copy": {"dated; write a.log 12; once a.log; move a.log a.log.1; write a.log 123; once a.log", "123", mayBeCopied},
		"an edit":             {"write a.log 123; once a.log; copy a.log a.log.bak; truncate a.log; write a.log 124; once a.log", "1234", mayBeEdited},
		"an edit of the twin": {two + "once *.log; truncate b.log; write b.log 125; once *.log", "1231245", mayBeEdited},
		"a mended copy":       {"write a.log 1294; refuse a.log; write b.log 1234; once b.log", "1234", mayBeEdited},
		"prefixes":            {`raw a.log {"n":1}{"n":2}$; raw b.log {"n":1}{"n":3}$; once *.log; once *.log`, "1213", ""},
	} {
		inWorld(t, func(w *world) {
			log := w.tell(c.story)
			if got := numbersOf(w.records); got != c.want || !strings.Contains(log, c.warning) || (log == "") != (c.warning == "") {
				w.Errorf("%s: got %s, want %s; the log has %q", name, got, c.want, log)
			}
		})
	}
}

// Each story begins after the lines 1 and 2 of s.log. It is played for the file and for a pattern, with and without a stop at "away".
func TestFollowedFilesThatBeginAlike(t *testing.T) {
	long.InGate(t)
	const rename, cut = "move s.log s.log.1; ", "copy s.log s.log.1; truncate s.log; "
	const shift = "move s.log.1 s.log.2; "
	for name, c := range map[string]struct{ story, want, warning string }{
		"renamed":               {story: "away; " + rename + "write s.log 13; back", want: "13"},
		"truncated":             {story: "away; " + cut + "write s.log 13; back", want: "13"},
		"packed":                {story: "away; pack s.log s.log.1.gz; write s.log 13; back", want: "13"},
		"no line differs yet":   {story: "away; " + cut + "write s.log 1; back", want: "1"},
		"equal":                 {story: "away; " + rename + "write s.log 12; back", want: "12"},
		"longer":                {story: "away; " + rename + "write s.log 123; back", want: "123", warning: mayBeNewer},
		"a short one is gone":   {story: "away; " + rename + "write s.log 123; back; wait; wait; stop; " + rename + "write s.log 124; start", want: "123124"},
		"equal, seen empty":     {story: cut + "wait; write s.log 12; wait; away; write s.log 3; back", want: "123"},
		"line by line":          {story: rename + "write s.log 1; wait; away; write s.log 2; back; wait; away; write s.log 3; back", want: "123"},
		"three equal files":     {story: rename + "write s.log 12; wait; away; " + shift + rename + "write s.log 12; back", want: "1212"},
		"short files":           {story: rename + "write s.log 1; wait; away; " + shift + rename + "write s.log 1; back; wait; wait; write s.log 3", want: "113"},
		"unread lines, renamed": {story: "away; write s.log 3; " + rename + "write s.log 124; back", want: "3124"},
		"unread lines, copied":  {story: "stop; write s.log 3; " + cut + "write s.log 124; start", want: "3124"},
		"late lines":            {story: rename + "write s.log 123; wait; away; write s.log.1 4; back", want: "1234"},
		"the first is removed":  {story: rename + "write s.log 3; wait; wait; remove s.log.1; wait; away; " + rename + "write s.log 1; back", want: "31"},
		"the first is packed":   {story: rename + "write s.log 3; wait; wait; pack s.log.1 s.log.2.gz; away; " + rename + "write s.log 14; back", want: "314"},
		"gone, and one differs": {story: rename + "write s.log 3; wait; wait; remove s.log.1; wait; away; " + rename + "write s.log 14; back", want: "314"},
		"a kill":                {story: "deaf; " + rename + "write s.log 1; wait; stop; hear; write s.log 3; start", want: "13"},
		"a second reading":      {story: rename + "write s.log 1; wait; write s.log 3; wait; stop; once s.log*; pipe s.log", want: "13"},
		"an upgrade":            {story: "stop; downgrade; write s.log 3; " + rename + "write s.log 124; start", want: "3124"},
		"a kill and an upgrade": {story: "stop; downgrade; " + rename + "write s.log 13; pipe s.log; write s.log 4; start", want: "34"},
		"a rollback":            {story: rename + "write s.log 1; wait; stop; write s.log 3; pipe s.log; write s.log 4; start", want: "134"},
		"a lost directory":      {story: rename + "write s.log 1; wait; stop; forget; write s.log 3; start; wait; " + shift + rename + "write s.log 14", want: "1314"},
		"copies only":           {story: "away; copy s.log s.log.1; write s.log 3; back; wait; away; " + shift + "copy s.log s.log.1; write s.log 4; back", want: "34", warning: mayBeCopied},
		"replaced by a copy":    {story: "away; copy s.log new; write new 3; move new s.log; back", want: "3"},
		"moved back":            {story: rename + "write s.log 3; wait; away; move s.log.1 s.log; write s.log 4; back", want: "34"},
		"a freshly packed file": {story: rename + "write s.log 1; wait; away; pack s.log.1 x; copy x s.log.1.gz; remove x; write s.log 3; back", want: "13"},
	} {
		for _, file := range []string{"s.log", "*.log"} {
			for restarts, away := range [][]string{{"away;", "", "; back", ""}, {"away", "stop", "back", "start"}} {
				inWorld(t, func(w *world) {
					w.config.File = filepath.Join(filepath.Dir(w.config.File), file)
					w.options.Memory = &memos{kept: map[string]source.Memo{}, room: 99}
					log := w.tell("write s.log 12; start; wait; " + strings.NewReplacer(away...).Replace(c.story))
					if got := numbersOf(w.records); got != "12"+c.want || !strings.Contains(log, c.warning) {
						w.Errorf("%s, %s, %d restarts: got %s, want 12%s; the log has %q", name, file, restarts, got, c.want, log)
					}
				})
			}
		}
	}
}

// v0.7.0 gave a dated file a lead if the mapping read both files, and so left the state that undated files leave.
func TestADatedFileKeepsItsLead(t *testing.T) {
	const more = "write a.log 5; write b.log 6; "
	for name, c := range map[string]struct{ story, want string }{
		"whole files":        {"once *.log; dated; " + more + "once *.log; once *.log", "12312456"},
		"followed files":     {"start; wait; stop; dated; " + more + "start; wait; stop; start", "12312456"},
		"a third file":       {"once *.log; dated; write c.log 1247; write d.log 128; once *.log", "12312478"},
		"nothing was stored": {"deaf; once *.log; hear; dated; " + more + "once *.log", "12351246"},
	} {
		inWorld(t, func(w *world) {
			w.pattern = "*.log"
			w.tell("write a.log 123; write b.log 124; " + c.story)
			if got := numbersOf(w.records); got != c.want {
				w.Errorf("%s: got %s, want %s", name, got, c.want)
			}
		})
	}
}

func TestFollowedDatedFilesShareTheirBeginning(t *testing.T) {
	for name, story := range map[string]string{
		"a clone":    "write a.log 123; start; wait; write b.log 12; wait; write b.log 4; wait; start; write a.log 5; wait; write b.log 6",
		"a rotation": "write a.log 123; start; wait; move a.log a.log.1; write a.log 124; wait; wait; start; write a.log 56",
	} {
		inWorld(t, func(w *world) {
			w.pattern = "*.log"
			w.tell("dated; " + story)
			if got := numbersOf(w.records); got != "123456" || w.status.Gaps > 0 {
				w.Errorf("%s: got %s; status %+v", name, got, w.status)
			}
		})
	}
}

// A newer copy of a long log, as cp --backup leaves it, looks like a rotation. Only a line that differs shows that it is none.
func TestAFollowedFileThatRepeatsManyLines(t *testing.T) {
	long.InGate(t)
	const many = "123456781234"
	for name, c := range map[string]struct{ story, want string }{
		"a newer copy":        {"write s.log " + many + "5", "5"},
		"a copy, seen early":  {"write s.log 1234567812; wait; wait; write s.log 345", "5"},
		"another log":         {"write s.log 1234567812; wait; wait; write s.log 7", "12345678127"},
		"seen from its start": {"write s.log 1; wait; wait; write s.log 23456781234", many},
	} {
		for _, pattern := range []string{"", "*.log"} {
			for _, restart := range []string{"wait", "start"} {
				inWorld(t, func(w *world) {
					w.config.File = filepath.Join(filepath.Dir(w.config.File), "s.log")
					w.pattern = pattern
					w.tell("write s.log " + many + "; start; wait; move s.log s.log.1; " + strings.Replace(c.story, "wait", restart, 1))
					if got := numbersOf(w.records); got != many+c.want {
						w.Errorf("%s, %q, %s: got %s, want %s", name, pattern, restart, got, many+c.want)
					}
				})
			}
		}
	}
}

func TestAFileOfAPatternCountsOnceItDiffers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pattern = "*.log"
		w.tell("write a.log 123; start; write b.log 1; raw b.log x$; write b.log 2; wait; write b.log 4; wait; start")
		if got := numbersOf(w.records); got != "123124" || len(w.bad) != 1 {
			w.Error(got, w.bad)
		}
	})
}

func TestATruncatedFileKeepsItsPlaceThoughTheNextBeginsAlike(t *testing.T) {
	const cut = "copy app.log app.log-b; truncate app.log; write app.log 24; "
	for name, story := range map[string]string{
		"while it waits": "stop; write app.log; move app.log app.log-a; write app.log 2; start; write app.log 3; " + cut + "write app.log 5",
		"during a stop":  "move app.log app.log-a; write app.log 2; wait; stop; write app.log 3; " + cut + "move app.log app.log-c; write app.log 5; start",
	} {
		inWorld(t, func(w *world) {
			w.config.Rotated = w.config.File + "-*"
			w.tell("write app.log 1; start; wait; " + story)
			if got := numbersOf(w.records); got != "123245" || w.status.Gaps > 0 {
				w.Errorf("%s: got %s; status %+v", name, got, w.status)
			}
		})
	}
}

func TestLostLinesOfFilesThatBeginAlikeAreAGap(t *testing.T) {
	for _, story := range []string{
		"write app.log 2; copy app.log app.log.1; truncate app.log; write app.log 13",
		"move app.log app.log.1; write app.log 1; wait; stop; write app.log 2; truncate app.log; write app.log 3; start",
	} {
		inWorld(t, func(w *world) {
			if w.tell("write app.log 1; start; wait; " + story); w.status.Gaps != 1 {
				w.Errorf("%s: %+v", story, w.status)
			}
		})
	}
}

// Each file begins with a few lines of two kinds, and gets a line of its own before it is rotated. A kill loses records that were
// sent, or brings back an older cursor.
func TestEveryLineOnceThoughFilesBeginAlike(t *testing.T) {
	long.InGate(t)
	for seed := range seed.Range(long.Pick(4, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				r := rand.New(rand.NewPCG(seed, 3))
				w.pattern = []string{"", "*.log"}[seed%2]
				w.restart()
				cursors, _ := filepath.Glob(filepath.Join(w.config.StateDir, "m", "*.cursor"))
				older, err := os.ReadFile(cursors[0])
				must(w, err)
				disturb := func() {
					op := r.IntN(8)
					w.Log("operation", op, "after line", len(w.want))
					switch op {
					case 0:
						w.stop()
					case 1:
						w.with(func() { w.deaf = true })
					case 2:
						older, err = os.ReadFile(cursors[0])
						must(w, err)
					case 3:
						w.stop()
						must(w, os.WriteFile(cursors[0], older, 0o600))
						fallthrough
					case 4:
						w.stop()
						w.deaf = false
						w.restart()
					default:
						w.pass(1300 * time.Millisecond)
					}
				}
				for range 6 {
					for range r.IntN(4) {
						line := fmt.Sprintf(`{"same":%d}`, r.IntN(4)/3)
						w.want = append(w.want, line)
						w.raw(line + "\n")
						disturb()
					}
					w.write(1, 0)
					disturb()
					if r.IntN(2) == 0 {
						w.Log("rename")
						w.rename(r.IntN(2) == 0)
						w.reopen()
					} else {
						w.Log("truncation")
						w.copyTruncate(r.IntN(2) == 0)
						w.pass(2 * pollEvery)
					}
				}
				w.write(1, 0)
				w.stop()
				w.deaf = false
				w.restart()
				w.check(0)
				w.play("once app.log*")
				w.check(0)
				w.stop()
				w.store = newStore()
				w.play("once app.log*; start")
				w.check(0)
			})
		})
	}
}
