//go:build unix

package jsonl

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/spexio/spex/internal/testkit/long"
)

// pieces has the records 0 to 3 as a container runtime writes them: the stream, a sign for a piece that goes on, and the text.
var pieces = []string{`out {"n":0}`, `out+{"n"`, `err {"n":1}`, `err+{"n":`, `out+:`, `out 2}`, `err 3}`}

var runtimes = map[string]func(stream string, partial bool, text string) string{
	"Docker": func(stream string, partial bool, text string) string {
		return fmt.Sprintf(`{"log":%q,"stream":%q,"time":"T"}`+"\n", text+map[bool]string{false: "\n"}[partial], stream)
	},
	"Kubernetes": func(stream string, partial bool, text string) string {
		return fmt.Sprintf("2026-05-01T10:00:00Z %s %s %s\n", stream, map[bool]string{false: "F", true: "P"}[partial], text)
	},
}

func numbersOf(records []string) (numbers string) {
	for _, r := range records {
		numbers += gjson.Get(r, "n").Raw
	}
	return numbers
}

func TestStopBetweenPartialLines(t *testing.T) {
	long.InGate(t)
	for name, wrap := range runtimes {
		var lines []string
		for _, p := range pieces {
			lines = append(lines, wrap("std"+p[:3], p[3] == '+', p[4:]))
		}
		for cut := 1; cut < len(lines); cut++ {
			for _, how := range []string{"file", "rotated", "pattern"} {
				inWorld(t, func(w *world) {
					w.options.Fields = [][]string{{"n"}}
					log := w.config.File
					w.raw(strings.Join(lines[:cut], ""))
					if how == "pattern" {
						w.pattern = "*.log"
					}
					w.restart()
					w.stop()
					if how == "rotated" {
						w.rename(false)
						w.reopen()
					}
					w.raw(strings.Join(lines[cut:], ""))
					w.restart()
					w.pass(1500 * time.Millisecond)
					w.stop()
					puts := w.puts
					w.restart()
					w.stop()
					again := w.puts - puts
					if how != "rotated" { // the positions are those of a run without a stop
						must(w, read(w.Context(), Config{File: log, StateDir: w.config.StateDir}, w.options, w.store))
					}
					if got := numbersOf(w.records); got != "0123" || len(w.bad) > 0 || again > 0 {
						w.Errorf("%s, %s, stopped after %d lines: got %s, %q, and %d read again", name, how, cut, got, w.bad, again)
					}
				})
			}
		}
	}
}

func TestMappingThatNamesTheFieldsOfDocker(t *testing.T) {
	line := runtimes["Docker"]("stdout", false, `{"time":1,"log":{"level":"info"}}`)
	for fields, want := range map[string]string{"log time": "T", "stream time": "T", "log.level time": "1", "id time": "1"} {
		s, o := newStore(), options(strings.NewReader(line))
		for field := range strings.FieldsSeq(fields) {
			o.Fields = append(o.Fields, strings.Split(field, "."))
		}
		must(t, read(t.Context(), Config{File: "-"}, o, s))
		got := ""
		for key, value := range gjson.Parse(s.records[0]).ForEach {
			if key.Str == "time" {
				got = value.String()
			}
		}
		if got != want {
			t.Errorf("%s: the time is %s, want %s", fields, got, want)
		}
	}
}

// The release 5a22e39 has written the cursor and the position. It took the line with a prefix for a bad one, and each piece of
// Docker for a record.
func TestReleasedCursorAndPositions(t *testing.T) {
	const (
		text   = `{"n":0}` + "\n" + `web-1  | {"n":1}` + "\n" + `{"log":"{\"n\"","stream":"stdout","time":"T"}` + "\n" + `{"log":":2}\n","stream":"stdout","time":"T"}` + "\n" + `{"n":3}` + "\n"
		stream = "f9285a4e475fd8b64e6f49f3"
		stored = `{"destination":"cluster/default","modified":"2000-01-01T00:00:00.001Z","first":{"line":1,"offset":0,"bytes":7,"sum":2791574534886031258},"last":{"line":5,"offset":116,"bytes":7,"sum":8597011672604685514},"stream":"f9285a4e475fd8b64e6f49f3","number":3}`
	)
	inWorld(t, func(w *world) {
		w.next[stream], w.options.Fields = 4, [][]string{{"n"}}
		w.raw(text + `{"n":4}` + "\n")
		dir := filepath.Join(w.config.StateDir, "m")
		must(w, os.MkdirAll(dir, 0o700))
		must(w, os.WriteFile(cursorPath(dir, w.config.File), []byte(stored), 0o600))
		w.restart()
		if w.stop(); w.puts != 1 || !slices.Equal(w.places, []string{"app.log:6"}) || w.next[stream] != 5 {
			w.Errorf("%d records were read, at %v, up to %v", w.puts, w.places, w.next)
		}
		must(w, read(w.Context(), Config{File: w.config.File}, w.options, w.store))
		if got := numbersOf(w.records); got != "41" {
			w.Errorf("after reading it whole, these count: %s", got)
		}
	})
}

func TestStopBetweenAdjoiningObjects(t *testing.T) {
	long.InGate(t)
	const text = `{"n":0}{"n":1}{"n":2}` + "\n" + `{"n":3}{"n":4}`
	for cut := 1; cut < len(text); cut += 2 {
		inWorld(t, func(w *world) {
			for _, part := range []string{text[:cut], text[cut:]} {
				w.raw(part)
				w.restart()
				w.pass(1500 * time.Millisecond)
				w.stop()
			}
			followed := numbersOf(w.records)
			must(w, read(w.Context(), Config{File: w.config.File, StateDir: w.config.StateDir}, w.options, w.store))
			if again := numbersOf(w.records); followed != "01234" || again != followed || len(w.bad) > 0 {
				w.Errorf("stopped after %d bytes: got %s, then %s, and %q", cut, followed, again, w.bad)
			}
		})
	}
}
