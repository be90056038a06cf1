package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"pgregory.net/rapid"
)

func TestAddresses(t *testing.T) {
	for _, tc := range []struct {
		flags []string
		env   string
		want  []string
		fails string
	}{
		{want: []string{DefaultAddr}},
		{env: " a:1, b:2 ,", want: []string{"a:1", "b:2"}},
		{flags: []string{"c:3"}, env: "a:1", want: []string{"c:3"}},
		{flags: []string{"c:3,d:4", "[::1]:5"}, want: []string{"c:3", "d:4", "[::1]:5"}},
		{flags: []string{"c"}, fails: `--addr "c"`},
		{flags: []string{":80"}, fails: "host is missing"},
		{flags: []string{"c:http"}, fails: "from 1 to 65535"},
		{flags: []string{"c:0"}, fails: "from 1 to 65535"},
		{flags: []string{"c:65536"}, fails: "from 1 to 65535"},
		{env: "x", fails: `SPEX_ADDR "x"`},
	} {
		a := &App{Env: func(string) string { return tc.env }}
		a.Options.addrs = tc.flags
		got, err := a.Addresses()
		if tc.fails != "" {
			var usage *UsageError
			if !errors.As(err, &usage) || !strings.Contains(err.Error(), tc.fails) {
				t.Errorf("%v %q: error %v, want one with %q", tc.flags, tc.env, err, tc.fails)
			}
			continue
		}
		if err != nil || !slices.Equal(got, tc.want) {
			t.Errorf("%v %q: %v, %v, want %v", tc.flags, tc.env, got, err, tc.want)
		}
	}
}

func TestNamespace(t *testing.T) {
	env := ""
	a := &App{Env: func(key string) string {
		if key == "SPEX_NAMESPACE" {
			return env
		}
		return ""
	}}
	if got := a.Namespace(); got != "default" {
		t.Errorf("namespace %q", got)
	}
	env = "fromenv"
	if got := a.Namespace(); got != "fromenv" {
		t.Errorf("namespace %q", got)
	}
	a.Options.namespace = "fromflag"
	if got := a.Namespace(); got != "fromflag" {
		t.Errorf("namespace %q", got)
	}
}

func TestExitStatuses(t *testing.T) {
	for _, tc := range []struct {
		err     error
		started bool
		want    int
	}{
		{nil, true, ExitOK},
		{AnswerNo("no"), true, ExitNo},
		{fmt.Errorf("wrapped: %w", AnswerNo("no")), true, ExitNo},
		{Usagef("bad"), true, ExitUsage},
		{errors.New("cobra says"), false, ExitUsage},
		{errors.New("failed"), true, ExitFailed},
		{context.Canceled, true, ExitFailed},
	} {
		a := &App{Stderr: new(strings.Builder), Env: func(string) string { return "" }, started: tc.started}
		if got := a.report(tc.err); got != tc.want {
			t.Errorf("%v (started %v): status %d, want %d", tc.err, tc.started, got, tc.want)
		}
	}
}

// Columns begin at the same place in every row, whatever the texts are.
func TestTableAlignment(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`[a-zé€𝄞]{1,9}`)
		tab := NewTable("FIRST", "SECOND")
		rows := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) [2]string {
			return [2]string{text.Draw(t, "first"), text.Draw(t, "second")}
		}), 1, 8).Draw(t, "rows")
		for _, r := range rows {
			tab.Row(r[0], r[1])
		}
		var b strings.Builder
		tab.Write(&b, Painter{})
		lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
		if len(lines) != len(rows)+1 {
			t.Fatalf("%d lines", len(lines))
		}
		at := utf8.RuneCountInString(lines[0][:strings.Index(lines[0], "SECOND")])
		for i, r := range rows {
			if got := string([]rune(lines[i+1])[at:]); got != r[1] {
				t.Fatalf("column of row %d is %q, want %q in\n%s", i, got, r[1], b.String())
			}
		}
	})
}

// Durations may have days in every flag, and 0 in those that allow it.
func TestDurationVar(t *testing.T) {
	var d time.Duration
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	DurationVar(f, &d, "within", time.Minute, "a `time`")
	for text, want := range map[string]time.Duration{"7d": 7 * 24 * time.Hour, "1d12h": 36 * time.Hour, "90s": 90 * time.Second, "0": 0, "0s": 0, "-1s": -time.Second} {
		if err := f.Set("within", text); err != nil || d != want {
			t.Errorf("%s: %v, %v", text, d, err)
		}
	}
	for _, text := range []string{"", "7", "soon", "-1d"} {
		if err := f.Set("within", text); err == nil {
			t.Errorf("%q: %v", text, d)
		}
	}
}
