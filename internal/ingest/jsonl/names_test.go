//go:build unix

package jsonl

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/long"
)

// play does what a story says. An outage holds the follower at its next record.
func (w *world) play(story string) {
	dir := filepath.Dir(w.config.StateDir)
	for step := range strings.SplitSeq(story, ";") {
		w.pass(time.Millisecond)
		words := append(strings.Fields(step), "", "")
		path, other := filepath.Join(dir, words[1]), filepath.Join(dir, words[2])
		must(w, os.MkdirAll(filepath.Dir(path), 0o700))
		old, _ := os.ReadFile(path)
		switch words[0] {
		case "write", "raw":
			text := words[2]
			if words[0] == "write" {
				text = ""
				for _, n := range words[2] {
					text += fmt.Sprintf("{\"n\":%c}\n", n)
				}
			}
			must(w, w.disk.write(path, append(old, strings.ReplaceAll(text, "$", "\n")...)))
			w.touch(path)
		case "link":
			_ = os.Remove(path)
			must(w, os.Symlink(words[2], path))
		case "move":
			must(w, w.disk.rename(path, other))
		case "remove":
			must(w, w.disk.remove(path))
		case "copy":
			must(w, w.disk.write(other, old))
			w.touch(other)
		case "truncate":
			must(w, os.Truncate(path, 0))
		case "pack":
			info, err := os.Stat(path)
			if old = packed(old); strings.HasSuffix(other, ".xz") {
				old = []byte("\xfd7zXZ\x00 and so on")
			}
			must(w, errors.Join(err, w.disk.write(other, old), os.Chtimes(other, time.Time{}, info.ModTime()), w.disk.remove(path)))
		case "start":
			w.restart()
		case "once":
			must(w, read(w.Context(), Config{File: path, StateDir: w.config.StateDir}, w.options, w.store))
		case "forget":
			must(w, os.RemoveAll(w.config.StateDir))
		case "stop":
			w.stop()
		case "wait":
			w.pass(1500 * time.Millisecond)
		default:
			w.Fatalf("unknown step %q", step)
		}
	}
}

// Each story is played twice. At "away", the follower either sleeps until its next look, or is stopped and later started again.
func TestFilesOfALog(t *testing.T) {
	long.InGate(t)
	for _, c := range []struct {
		name, file, rotated, story, want string
		// gaps has their number for a follower that runs on, and for one that is started again.
		gaps [2]int
		bad  int
	}{
		{name: "a link to one numbered file after another", file: "now", want: "12345",
			story: "write d/s.9.log 1; link now d/s.9.log; start; away; write d/s.9.log 2; write d/s.10.log 34; write d/s.11.log 5; link now d/s.11.log"},
		{name: "a link that is late", file: "now", want: "1234",
			story: "write s1.log 1; link now s1.log; start; away; write s2.log 23; link now s2.log; write s3.log 4; back; wait; link now s3.log"},
		{name: "a link and rotated", file: "now", rotated: "s-*", want: "123", story: "write s-a 0; write s-b 1; link now s-b; start; away; write s-c 2; write s-d 3; link now s-d"},
		{name: "the links of Kubernetes", file: "c/web.log", want: "1234",
			story: "write p/0.log 1; link c/web.log ../p/0.log; start; away; write p/0.log 2; pack p/0.log p/0.log.20260501-1000.gz; write p/0.log.20260501-1100 3; write p/0.log 4"},
		{name: "numbers without a sign", file: "s.log", want: "1234", story: "write s.log 1; start; away; write s.log 2; move s.log s2.log; write s1.log 3; write s.log 4"},
		{name: "numbers before the extension", file: "s.log", want: "123", story: "write s.log 1; start; away; move s.log s.2.log; write s.1.log 2; write s.log 3"},
		{name: "names that were learned before", file: "s.log", want: "1234", gaps: [2]int{1, 1},
			story: "write s.log 1; start; move s.log s.1.log; write s.log 2; wait; away; remove s.log; write s.1.log.new 3; move s.1.log.new s.1.log; write s.log 4"},
		{name: "rotated before the first record", file: "s.log", want: "12", story: "write s.log; start; away; write s.log 1; move s.log s.log.1; write s.log 2"},
		{name: "the same, to an unusual name", file: "s.log", want: "12", story: "write s.log; start; write s.log 1; move s.log s1.log; write s.log 2; wait; away"},
		{name: "the same, between two runs", file: "s.log", want: "2", gaps: [2]int{1, 0},
			story: "write s.log; start; stop; write s.log 1; move s.log s-1.log; write s.log 2; start; wait; away"},
		{name: "another program's log", file: "s.log", want: "12", story: "write s-2.log 7; write s.log 1; start; away; move s.log s.log.1; write s.log 2; write s-2.log 8"},
		{name: "another program's log, and dates", file: "s.log", want: "12", story: "write s.log 1; start; away; move s.log s-2026-05-01.log; write s-8081.log 8; write s.log 2"},
		{name: "moved elsewhere", file: "s.log", want: "13", gaps: [2]int{1, 1}, story: "write s.log 1; write old/x; start; away; move s.log old/s.log.2; write old/s.log.1 2; write s.log 3"},
		{name: "packed with xz", file: "s.log", want: "13", gaps: [2]int{2, 2},
			story: "write s.log 1; start; away; pack s.log s.log.2.xz; write s.log 2; pack s.log s.log.1.xz; write s.log 3"},
		{name: "packed with xz while it is watched", file: "s.log", want: "12", story: "write s.log 1; start; move s.log s.log.1; wait; pack s.log.1 s.log.1.xz; wait; write s.log 2; wait; away"},
		{name: "a slow writer", file: "s.log", want: "12345",
			story: "write s.log 1; start; move s.log s.log.1; write s.log 2; wait; away; write s.log.1 34; back; wait; write s.log 5"},
		{name: "a slow writer, two rotations later", file: "s.log", want: "12345",
			story: "write s.log 1; start; move s.log s.log.1; write s.log 2; wait; move s.log.1 s.log.2; move s.log s.log.1; write s.log 3; wait; write s.log.2 4; wait; away; write s.log.2 5"},
		{name: "a slow writer makes its file the newer one", file: "s.log", want: "1234",
			story: "write s.log 1; start; away; move s.log s.log.2; write s.log.1 3; write s.log.2 2; write s.log 4"},
		{name: "late lines are packed", file: "s.log", want: "123",
			story: "write s.log 1; start; move s.log s.log.1; write s.log 2; wait; away; write s.log.1 3; pack s.log.1 s.log.1.gz"},
		{name: "late halves and bad lines", file: "s.log", want: "1234", bad: 2,
			story: `write s.log 1; raw s.log x$; start; move s.log s.log.1; write s.log 2; wait; raw s.log {"n"; raw s.log.1 y${"n"; stop; start; raw s.log.1 :3}$; wait; away; raw s.log :4}$`},
		{name: "a backfill, then a rotation", file: "s.log", want: "1234",
			story: "write s.log.9 0; write s.log 1; once s.log; write s.log 2; move s.log s.log.2; write s.log.1 3; write s.log 4; start; wait; wait; away"},
		{name: "a backfill, then whole files", file: "s.log", want: "123", story: "write s.log.2 1; once s.log*; write s.log.1 2; write s.log 3; start; wait; wait; away"},
		{name: "a backfill of files that begin alike", file: "s.log", want: "121341",
			story: "write s.log.2 12; write s.log.1 13; once s.log*; write s.log.1 4; write s.log 1; start; wait; away"},
		{name: "a backfill of the present file", file: "s.log", want: "13", story: "write s.log.2 1; once s.log.2; write s.log.1 2; write s.log 3; once s.log; start; away"},
		{name: "a missing number", file: "s.log", want: "134", gaps: [2]int{1, 1}, story: "write s.log 1; start; away; move s.log s.log.3; write s.log.1 3; write s.log 4"},
		{name: "the first number is missing", file: "s.log", want: "13", gaps: [2]int{1, 1}, story: "write s.log 1; start; away; move s.log s.log.2; write s.log 3"},
		{name: "an empty file has the number", file: "s.log", want: "13", story: "write s.log 1; start; away; move s.log s.log.2; write s.log.1; write s.log 3"},
		{name: "a missing day", file: "s.log", want: "134", gaps: [2]int{1, 1}, story: "write s.log 1; start; away; move s.log s.log-20260130; write s.log-20260201 3; write s.log 4"},
		{name: "an empty file has the day", file: "s.log", want: "134",
			story: "write s.log 1; start; away; move s.log s.log-20260130; write s.log-20260131; write s.log-20260201 3; write s.log 4"},
		{name: "weeks", file: "s.log", want: "123", story: "write s.log 1; start; away; move s.log s.log-20260104; write s.log-20260111 2; write s.log 3"},
		{name: "a missing week", file: "s.log", want: "123", gaps: [2]int{1, 1},
			story: "write s.log-20251228 0; write s.log 1; start; away; move s.log s.log-20260104; write s.log-20260118 2; write s.log 3"},
		{name: "months", file: "s.log", want: "123", story: "write s.log-20260201 0; write s.log 1; start; away; move s.log s.log-20260301; write s.log-20260401 2; write s.log 3"},
		{name: "a quiet day that was watched", file: "s.log", want: "123",
			story: "write s.log 1; start; move s.log s.log-20260101; write s.log 2; wait; away; move s.log s.log-20260103; write s.log 3"},
		{name: "a missing hour of a pattern", file: "s*.json", want: "13", gaps: [2]int{0, 1}, story: "write s-2026-05-01T10.json 1; start; away; write s-2026-05-01T12.json 3"},
		{name: "numbers that rise", file: "s.log", want: "123", story: "write s.log.6 0; write s.log 1; start; away; move s.log s.log.7; write s.log.8 2; write s.log 3"},

		{name: "a backfill, then a pattern", file: "*.log", want: "1234",
			story: "write a.log 1; write b.log 2; once *.log; write a.log 3; move a.log a.log.1; write a.log 4; start; wait; away"},
		{name: "dates", file: "s*.json", want: "12345", story: "write s0501.json 1; write s0502.json 2; start; away; write s0502.json 3; write s0503.json 4; write s0504.json 5"},
		{name: "old dates are removed", file: "s*.json", want: "123", story: "write s0501.json 1; write s0502.json 2; start; away; remove s0501.json; write s0503.json 3"},
		{name: "the last date is removed", file: "s*.json", want: "13", gaps: [2]int{1, 1}, story: "write s0501.json 1; start; away; write s0501.json 2; remove s0501.json; write s0503.json 3"},
		{name: "two programs", file: "*.log", want: "123456", story: "write a.log 1; write b.log 2; start; write a.log 3; wait; away; write b.log 4; write a.log 56"},
		{name: "a quiet program's log is removed", file: "*.log", want: "12", story: "write a.log 1; write b.log 2; start; wait; remove a.log; wait; away"},
		{name: "a pattern of links, with rotation", file: "c/*.log", want: "1234",
			story: "write p/0.log.1 0; write p/0.log 1; link c/web.log ../p/0.log; start; away; write p/0.log 2; pack p/0.log p/0.log.2.gz; write p/0.log.3 3; write p/0.log 4"},
		{name: "a pattern, copied and truncated", file: "*.log", want: "1234",
			story: "write a.log 1; start; copy a.log a.log.1; wait; truncate a.log; write a.log 2; wait; away; write a.log 3; move a.log.1 a.log.2; copy a.log a.log.1; truncate a.log; write a.log 4"},
		{name: "half a line waits", file: "*.log", want: "123", story: `write a.log 1; raw a.log {"n"; write b.log 2; start; wait; away; raw a.log :3}$`},
		{name: "half a line is left behind", file: "s*.log", want: "12", bad: 1, story: `write s1.log 1; raw s1.log {"n"; start; away; write s2.log 2`},
		{name: "a bad line counts once", file: "*.log", want: "12", bad: 2, story: `write a.log 1; raw a.log x$; start; raw a.log y$; wait; write a.log 2; wait; away`},
	} {
		for restarts, away := range [][]string{{"away;", "", "; away", "", "back;", ""}, {"away", "stop", "back", "start"}} {
			inWorld(t, func(w *world) {
				dir := filepath.Dir(w.config.File)
				if w.config.File = filepath.Join(dir, c.file); c.rotated != "" {
					w.config.Rotated = filepath.Join(dir, c.rotated)
				}
				must(w, os.Remove(filepath.Join(dir, "app.log")))
				w.play(strings.NewReplacer(away...).Replace(c.story))
				if restarts == 1 && !strings.Contains(c.story, "back") {
					w.restart()
				}
				w.pass(4 * time.Second)
				w.with(func() {
					if got := numbersOf(w.records); got != c.want || w.status.Gaps != c.gaps[restarts] || len(w.bad) != c.bad || w.status.Err != nil || w.status.Lag != 0 {
						w.Errorf("%s, %d restarts: got %s, want %s; bad lines %q, status %+v", c.name, restarts, got, c.want, w.bad, w.status)
					}
				})
			})
		}
	}
}

func TestFirstRunWarns(t *testing.T) {
	for story, want := range map[string]string{
		"write app.log.1 1; write app.log 2":                         "left out",
		"write app.log.1 1; write app.log 2; write all 12; once all": "count twice",
		"write app.log.1 1; write app.log 2; once app.log*":          "",
	} {
		for _, pattern := range []string{"", "*.log"} {
			inWorld(t, func(w *world) {
				var log strings.Builder
				w.pattern, w.options.Log = pattern, slog.New(slog.NewTextHandler(&log, nil))
				w.play(story + "; start; stop")
				if got := log.String(); !strings.Contains(got, want) || strings.Contains(got, "app.log.1") != (want != "") {
					w.Errorf("%s, %q: %s", story, pattern, got)
				}
			})
		}
	}
}

func TestPatternWithoutFollow(t *testing.T) {
	inWorld(t, func(w *world) {
		w.play("write b.json 12; write a.json 3")
		c := Config{File: filepath.Join(filepath.Dir(w.config.File), "*.json")}
		if err := read(w.Context(), c, w.options, w.store); err != nil || numbersOf(w.records) != "123" {
			w.Error(w.records, err)
		}
		c.File += "l"
		if err := read(w.Context(), c, w.options, w.store); err == nil || !strings.Contains(err.Error(), "matches the pattern") {
			w.Error(err)
		}
	})
}

// timekeeper notes how many records it had when it was first told that a time is reached.
type timekeeper struct {
	*store
	after   time.Time
	records int
}

func (k *timekeeper) Reached(at time.Time, _ bool) {
	k.with(func() {
		if k.records == 0 && at.After(k.after) {
			k.records = len(k.store.records)
		}
	})
}

func TestWatermarkWaitsForLinesThatCameDuringARound(t *testing.T) {
	inWorld(t, func(w *world) {
		w.play("write a.json 1; write b.json 2")
		w.config.File, w.blocked = filepath.Join(filepath.Dir(w.config.File), "*.json"), make(chan struct{})
		r, err := New(w.config, w.options)
		must(w, err)
		k := &timekeeper{store: w.store, after: time.Now().Add(2 * time.Second)}
		ctx, cancel := context.WithTimeout(w.Context(), 4*time.Second)
		defer cancel()
		go func() { _ = r.Read(ctx, k) }()
		w.blocked <- struct{}{} // a.json has had its turn
		w.play("wait; write a.json 3; wait")
		close(w.blocked)
		if w.pass(2 * time.Second); k.records != 3 {
			w.Errorf("the time of the third record was reached with %d", k.records)
		}
	})
}
