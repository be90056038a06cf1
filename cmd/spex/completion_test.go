package main

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/watch"
)

// TestCompletion: a shell is offered names from the cluster, and files only for arguments that are
// files.
func TestCompletion(t *testing.T) {
	t.Chdir("testdata/files")
	sh := newShell(startServer(t))
	for _, line := range []string{"spec apply order.yaml", "instance init order o1", "instance init order other", "model seal order"} {
		sh.mustRun(t, cli.ExitOK, fields(line)...)
	}
	sh.mustRun(t, cli.ExitNo, "instance", "transition", "o1", "explode", "nowhere")
	const noFiles, files = ":4", ":0"
	for _, tc := range []struct {
		line      string // ends with a space when a new word is begun
		want      string // the words that are offered, without their descriptions
		directive string
	}{
		{"model seal ", "order", noFiles},
		{"model seal x", "", noFiles},
		{"model seal order ", "", noFiles},
		{"spec delete ", "order", noFiles},
		{"instance init ", "order", noFiles},
		{"instance init order ", "", noFiles},
		{"instance get ", "o1 other", noFiles},
		{"instance transition ", "o1 other", noFiles},
		{"instance transition o1 ", "", noFiles},
		{"cluster drain ", "n1", noFiles},
		{"cluster transfer 1 ", "n1", noFiles},
		{"model accept order ", "created --[explode]-> nowhere", noFiles},
		{"deviations --spec ", "order", noFiles},
		{"deviations e", "e7cec4bbc8", noFiles},
		{"deviations --kind t", "step rule_broken rule_overdue timeout lost unlisted", noFiles},
		{"watch --kind ", strings.Join(watch.KindNames(), " "), noFiles},
		{"watch -o ", "table json", noFiles},
		{"server --log-level ", "debug info warn error", noFiles},
		{"spec apply ", "", files},
		{"spec apply order.yaml ", "", files},
		{"replay ", "", files},
	} {
		words := fields(tc.line)
		if strings.HasSuffix(tc.line, " ") {
			words = append(words, "")
		}
		lines := strings.Split(strings.TrimSpace(sh.mustRun(t, cli.ExitOK, append([]string{"__complete"}, words...)...)), "\n")
		var got []string
		for _, l := range lines[:len(lines)-1] {
			word, _, _ := strings.Cut(l, "\t")
			got = append(got, word)
		}
		if strings.Join(got, " ") != tc.want || lines[len(lines)-1] != tc.directive {
			t.Errorf("%q offers %q, %s, want %q, %s", tc.line, got, lines[len(lines)-1], tc.want, tc.directive)
		}
	}
}

// TestCompletionWithoutAServer: if no server answers, completion ends soon and prints no error.
func TestCompletionWithoutAServer(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	sh := newShell(nil)
	out := sh.mustRun(t, cli.ExitOK, "__complete", "--addr", silent.Addr().String(), "model", "seal", "")
	if out != ":4\n" {
		t.Errorf("offered is %q", out)
	}

	// A client connects at its first call, so this one never does.
	synctest.Test(t, func(t *testing.T) {
		a := &cli.App{Env: func(key string) string { return map[string]string{"SPEX_ADDR": silent.Addr().String()}[key] }}
		begun := time.Now()
		complete(t.Context(), a, func(ctx context.Context, _ *client.Client, _ []string, _ string) ([]cobra.Completion, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}, nil, "")
		if took := time.Since(begun); took != completeWithin {
			t.Errorf("it took %v", took)
		}
	})
}
