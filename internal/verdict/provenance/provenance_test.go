package provenance

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func FuzzStamp(f *testing.F) {
	for _, text := range []string{"", "2.4", "a\x00b\x1b[2J", "\xff", strings.Repeat("€", 200)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name := Clean(text, MaxName)
		if len(name) > MaxName || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
			t.Fatalf("%q is cleaned to %q", text, name)
		}
		s := Of(&typesv1.Sender{Service: "shop", Release: text, Replica: "r"}, text, nil).Or(Of(nil, "", &typesv1.Transaction{Id: "7", Changes: text}))
		if want := (Fields{"shop", name, "r", Clean(text, MaxChanges), "7", name, ""}); s.Fields() != want || s.Release().Name() != name {
			t.Fatalf("got %q, want %q", s.Fields(), want)
		}
		if !strings.HasPrefix(text, string(Stamp(text).Release())) {
			t.Fatalf("%q has another release", text)
		}
	})
}

func TestOnlyNamesShowOneThreadOrProcess(t *testing.T) {
	of := func(replica, process string) Stamp {
		return Fields{Service: "shop", Replica: replica, Process: process}.stamp()
	}
	for name, c := range map[string]struct {
		one, other      Stamp
		thread, process bool
	}{
		"no senders":             {"", "", false, false},
		"one replica":            {of("r1", ""), of("r1", ""), false, false},
		"a replica like threads": {of("r#1", ""), of("r#1", ""), false, false},
		"one process":            {of("r1", "p"), of("r1", "p"), false, true},
		"one names no thread":    {of("r1", "p#1"), of("r1", "p"), false, true},
		"two threads":            {of("r1", "p#1"), of("r1", "p#2"), false, true},
		"one thread":             {of("r1", "p#1"), Fields{"shop", "2.4", "r1", "orders", "7", "trace", "p#1"}.stamp(), true, true},
		"forked processes":       {of("r1", "p#1"), of("r1", "q#1"), false, false},
		"two replicas":           {of("r1", "p#1"), of("r2", "p#1"), false, false},
		"two services":           {of("r1", "p#1"), Fields{Replica: "r1", Process: "p#1"}.stamp(), false, false},
		"typed":                  {of("", Typed), of("", Typed), true, true},
		"one batch":              {of("r1", InBatch("a")), of("r2", InBatch("a")), true, false},
		"two batches":            {of("r1", InBatch("a")), of("r1", InBatch("b")), false, false},
		"numbered":               {of("", Numbered), of("", Numbered), true, false},
	} {
		for _, s := range [][2]Stamp{{c.one, c.other}, {c.other, c.one}} {
			if s[0].SameThread(s[1]) != c.thread || s[0].SameProcess(s[1]) != c.process {
				t.Errorf("%s: want one thread %t, and one process %t", name, c.thread, c.process)
			}
		}
	}
}

func TestIndistinct(t *testing.T) {
	of := func(service, replica, process string) Stamp {
		return Fields{Service: service, Replica: replica, Process: process}.stamp()
	}
	withAllElse := Fields{"shop", "2.4", "r1", "orders", "7", "trace", "p1"}.stamp()
	for name, c := range map[string]struct {
		one, other Stamp
		want       bool
	}{
		"no senders":                    {"", "", true},
		"no sender, but a trace":        {"", Of(nil, "trace", nil), true},
		"one replica":                   {of("shop", "r1", ""), of("shop", "r1", ""), true},
		"one process":                   {of("shop", "r1", "p1"), of("shop", "r1", "p1"), true},
		"one names no process":          {of("shop", "r1", "p1"), of("shop", "r1", ""), true},
		"no other field counts":         {of("shop", "r1", "p1"), withAllElse, true},
		"forked processes":              {of("shop", "r1", "p1"), of("shop", "r1", "p2"), false},
		"processes without a sender":    {of("", "", "p1"), of("", "", "p2"), false},
		"two replicas":                  {of("shop", "r1", ""), of("shop", "r2", ""), false},
		"two replicas, one process":     {of("shop", "r1", "p1"), of("shop", "r2", ""), false},
		"two replicas, processes alike": {of("shop", "r1", "p1"), of("shop", "r2", "p1"), false},
		"two services":                  {of("shop", "r1", "p1"), of("bank", "r1", "p1"), false},
		"a sender and none":             {of("shop", "", ""), "", false},
	} {
		if c.one.Indistinct(c.other) != c.want || c.other.Indistinct(c.one) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
