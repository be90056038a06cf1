package jsonrecords

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

const (
	at   = "2026-05-01T10:00:00.5Z"
	call = "0b9e3c1a-7d2f-4c55-9a10-3f6e8d7c2b41"
)

func docker(stream, text string) string {
	return `{"log":` + string(quoted(text)) + `,"stream":"` + stream + `","time":"T"}` + "\n"
}

func cri(stream, tag, text string) string { return at + " " + stream + " " + tag + " " + text + "\n" }

// unwrapped returns a part of each record, or its error.
func unwrapped(in string, o Options, part func(Record) string) (got []string) {
	for r := NewReader(strings.NewReader(in), o); ; {
		rec, err := r.Next()
		if bad, isBad := errors.AsType[*Error](err); err == io.EOF || isBad && bad.Fatal {
			return got
		} else if isBad {
			got = append(got, strings.SplitN(err.Error(), ": ", 3)[1])
		} else if rec.Value != "" {
			got = append(got, part(rec))
		}
	}
}

const (
	fromDocker = `{"stream":"stdout","time":"T",`
	fromCRI    = `{"stream":"stdout","time":"` + at + `",`
	timed      = `{"time":"` + at + `","a":1}`
	noEnd      = "a partial line of the container has no end"
)

var wrappedInputs = []struct {
	name, in, want string
	keep           bool
}{
	{name: "Docker", in: docker("stdout", `{"a":1,"time":5}`+"\r\n") + docker("stdout", "\n"), want: `{"stream":"stdout","a":1,"time":5}`},
	{name: "Docker in pieces", in: docker("stdout", `{"a":"x `) + docker("stderr", "oops\n") + docker("stdout", ` y"}`) + docker("stdout", "\n"),
		want: `{"log":"oops\n","stream":"stderr","time":"T"}|` + fromDocker + `"a":"x  y"}`},
	{name: "Docker with labels", in: `{"attrs":{"tag":"x"},"log":"{\"a\":1}\n","stream":"stdout","time":"T"}`, want: fromDocker + `"attrs":{"tag":"x"},"a":1}`},
	{name: "Docker, damaged within", in: docker("stdout", `{"a":`+"\n"), want: "the record is not JSON"},
	{name: "Docker's own fields", keep: true, in: docker("stdout", `{"a":1,"time":5}`+"\n") + docker("stdout", `{"a":`+"\n") + docker("stdout", "half") + docker("stdout", "\n"),
		want: `{"a":1,"stream":"stdout","time":"T","log":"{\"a\":1,\"time\":5}\n"}|{"log":"{\"a\":\n","stream":"stdout","time":"T"}|{"log":"half","stream":"stdout","time":"T"}|{"log":"\n","stream":"stdout","time":"T"}`},
	{name: "not Docker", in: `{"log":"{}","stream":"stdout","time":"T","id":1}`, want: `{"log":"{}","stream":"stdout","time":"T","id":1}`},
	{name: "a character in two pieces", in: cri("stdout", "P", "{\"a\":\"\xc3") + cri("stdout", "F", "\xa4\"}"), want: fromCRI + `"a":"ä"}`},
	{name: "text before an object", in: cri("stdout", "P", "sent ") + cri("stdout", "P", `{"a"`) + cri("stdout", "F", ":1}") + at + " stdout F\n", want: "the record is not JSON"},
	{name: "killed within a line", in: cri("stdout", "P", `{"a":"x`) + cri("stdout", "F", `{"a":2}`), want: fromCRI + `"a":2}|` + noEnd},
	{name: "ends within two lines", in: cri("stdout", "P", `{"a"`) + cri("stderr", "P", "x"), want: noEnd + "|" + noEnd},
	{name: "too long", in: cri("stdout", "P", `{"a":"`) + strings.Repeat(cri("stdout", "P", strings.Repeat("x", 90)), 5) + cri("stdout", "F", `"}`) + cri("stdout", "F", `{"a":1}`),
		want: "the record has more than 300 bytes|" + fromCRI + `"a":1}`},
	{name: "Compose in colours, with times", in: "\x1b[36mweb_1  |\x1b[0m " + at + ` {"a":1}` + "\nweb_1  |\n", want: `{"container":"web_1","time":"` + at + `","a":1}`},
	{name: "kubectl", in: `[pod/web-7d/app] {"a":1}`, want: `{"container":"web-7d/app","a":1}`},
	{name: "Lambda with Node.js", in: at + "\t" + call + "\tINFO\t" + `{"a":1}` + "\nEND RequestId: 1", want: timed + `|{"log":"END RequestId: 1"}`},
	{name: "Lambda with Python", in: "[INFO]\t" + at + "\t" + call + "\t" + `{"a":1}`, want: timed},
	{name: "aws logs tail", in: "2026-05-01T10:00:01+00:00 2026/05/01/[$LATEST]0f3a " + at + "\t" + call + "\tWARN\t" + `{"a":1}`, want: timed},
	{name: "holes", in: "\x00\x00" + `{"a":1}` + "\n\x00" + at + ` {"a":1}`, want: `{"a":1}|` + timed},
}

func TestWrappersAreTakenOff(t *testing.T) {
	for _, c := range wrappedInputs {
		got := unwrapped(c.in, Options{MaxBytes: 300, KeepDocker: c.keep}, func(r Record) string { return string(r.Value.Resolved()) })
		if got := strings.Join(got, "|"); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestPartialLineIsGivenUpInTheEnd(t *testing.T) {
	var partials Partials
	got := unwrapped(cri("stderr", "P", "x")+strings.Repeat(cri("stdout", "F", ""), patience+1), Options{Partials: &partials}, nil)
	if !slices.Equal(got, []string{noEnd}) || partials.Waiting() {
		t.Errorf("got %q, waiting: %t", got, partials.Waiting())
	}
}

// FuzzPieces cuts the records of two streams into pieces and mixes them. Each stream must have its records again.
func FuzzPieces(f *testing.F) {
	for seed := range uint64(40) {
		f.Add(seed, `a }{"b":1} \ ä`+"\n")
	}
	f.Fuzz(func(t *testing.T, seed uint64, text string) {
		r, streams := rand.New(rand.NewPCG(seed, 1)), []string{"stdout", "stderr"}
		var want, pieces [2][]string
		for n := range 12 {
			s := r.IntN(2)
			line := fmt.Sprintf(`{"n":%d,"o":{"text":%s}}`, n, quoted(strings.ToValidUTF8(text[:min(len(text), 99)], "")))
			want[s] = append(want[s], line)
			for piece := range slices.Chunk([]rune(line+"\n"), 1+r.IntN(40)) {
				if text, last := strings.CutSuffix(string(piece), "\n"); seed%2 == 0 {
					pieces[s] = append(pieces[s], docker(streams[s], string(piece)))
				} else {
					pieces[s] = append(pieces[s], cri(streams[s], map[bool]string{false: "P", true: "F"}[last], text))
				}
			}
		}
		var in strings.Builder
		for len(pieces[0])+len(pieces[1]) > 0 {
			if s := r.IntN(2); len(pieces[s]) > 0 {
				in.WriteString(pieces[s][0])
				pieces[s] = pieces[s][1:]
			}
		}
		var got [2][]string
		all := unwrapped(in.String(), Options{}, func(r Record) string {
			s := slices.Index(streams, r.Value.Get(PathOf("stream")).Text())
			got[s] = append(got[s], string(r.Inner))
			return ""
		})
		if len(all) != 12 || !slices.Equal(got[0], want[0]) || !slices.Equal(got[1], want[1]) {
			t.Fatalf("%s\ngot %q, %q", &in, got, all)
		}
	})
}
