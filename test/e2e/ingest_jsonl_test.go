//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// followedLog is the log of a program with 40 jobs that go round three states, and what Spex must make of it.
type followedLog struct {
	t      *testing.T
	path   string
	file   *os.File
	random *rand.Rand
	// rest is the end of the last line, which is not written yet.
	rest      string
	rotations int
	// histories has the state of each step, with "!" after a forbidden one.
	histories map[string][]string
}

const followedSpec = `name: job
model: specification
transitions:
  - {from: a, action: ab, to: b}
  - {from: b, action: bc, to: c}
  - {from: c, action: ca, to: a}
`

func (l *followedLog) must(err error) {
	if l.t.Helper(); err != nil {
		l.t.Fatal(err)
	}
}

// open begins each file with the same line.
func (l *followedLog) open() {
	var err error
	l.file, err = os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	l.must(err)
	l.rest = `{"msg":"log opened"}` + "\n"
}

// write writes n lines, and the last one only in part.
func (l *followedLog) write(n int) {
	text := l.rest
	for range n {
		id, state := fmt.Sprint("job-", l.random.IntN(40)), byte('a'+l.random.IntN(3))
		step := string(state)
		if h := l.histories[id]; len(h) > 0 && h[len(h)-1][0] == state {
			step = ""
		} else if len(h) > 0 && (h[len(h)-1][0]-'a'+1)%3 != state-'a' {
			step += "!"
		}
		if step != "" {
			l.histories[id] = append(l.histories[id], step)
		}
		text += fmt.Sprintf(`{"job":%q,"status":"%c"}`+"\n", id, state)
	}
	cut := len(text) - min(n, 1)*9
	_, err := l.file.WriteString(text[:cut])
	l.must(err)
	l.rest = text[cut:]
}

func (l *followedLog) rotated() string {
	l.rotations++
	return fmt.Sprintf("%s-2026%04d", l.path, l.rotations)
}

func (l *followedLog) rename() {
	l.must(os.Rename(l.path, l.rotated()))
	l.write(0)
	l.must(l.file.Close())
	l.open()
}

func (l *followedLog) copyTruncate() {
	text, err := os.ReadFile(l.path)
	l.must(errors.Join(err, os.WriteFile(l.rotated(), text, 0o600), os.Truncate(l.path, 0)))
}

// fetchPage returns the status and body of a page, or 0 if nothing answers.
func fetchPage(url string) (int, string) {
	resp, err := (&http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Get(url)
	if err != nil {
		return 0, ""
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

// A followed file is rotated in both ways, also while ingest is down. Ingest and the server are killed with steps under
// way, shards split, and at last two copies run. Each history is exactly what the program wrote.
func TestIngestFollowsALogThroughKills(t *testing.T) {
	t.Parallel()
	const patience = time.Minute
	s, dir := startServers(t, 1), t.TempDir()
	l := &followedLog{t: t, path: filepath.Join(dir, "jobs.log"), random: rand.New(rand.NewPCG(runSeed, 2)), histories: map[string][]string{}}
	l.open()
	defer func() { l.must(l.file.Close()) }()
	mapping, spec := filepath.Join(dir, "mapping.yaml"), filepath.Join(dir, "job.yaml")
	l.must(os.WriteFile(spec, []byte(followedSpec), 0o600))
	l.must(os.WriteFile(mapping, fmt.Appendf(nil, "name: jobs\nsource: {jsonl: {file: %q, follow: true, state_dir: %q}}\non_bad_record: stop\n"+
		"steps: [{spec: job, when: has(e.job), id: e.job, state: e.status}]", l.path, filepath.Join(dir, "state")), 0o600))
	monitor := freePorts(t, 1)[0]
	start := func(args ...string) *command {
		c := s.startSpex(append([]string{"ingest", mapping, "--timeout", "1s", "-o", "json"}, args...)...)
		t.Cleanup(func() {
			if _ = c.cmd.Process.Kill(); c.cmd.ProcessState == nil {
				t.Log(c.wait())
			}
		})
		return c
	}
	kill := func(c *command) {
		l.must(c.cmd.Process.Kill())
		c.wait()
	}
	await := func(metric string, holds func(float64) bool) {
		line := regexp.MustCompile(`(?m)^spex_ingest_` + metric + `\{.*\} (.*)$`)
		waitUntil(t, metric, patience, func() bool {
			_, page := fetchPage("http://" + monitor + "/metrics")
			m := line.FindStringSubmatch(page)
			if m == nil {
				return false
			}
			v, err := strconv.ParseFloat(m[1], 64)
			return err == nil && holds(v)
		})
	}
	awaitUnready := func(why string) {
		waitUntil(t, why, patience, func() bool {
			code, page := fetchPage("http://" + monitor + "/readyz")
			return code == http.StatusServiceUnavailable && strings.Contains(page, why)
		})
	}
	some := func(v float64) bool { return v > 0 }

	l.write(300)
	ingest := start("--metrics-listen", monitor)
	awaitUnready("spex spec apply")
	s.spex("spec", "apply", spec)
	await("records_total", some)
	s.spex("cluster", "shards", "8")
	l.copyTruncate()
	l.write(300)
	await("records_total", func(v float64) bool { return v == 600 })

	s.kill(s.nodes[0])
	l.rename()
	l.write(300)
	await("waiting_steps", some)
	awaitUnready("waiting for Spex")
	s.start(s.nodes[0])
	await("waiting_steps", func(v float64) bool { return v == 0 })

	// The stopped server gets these steps, and ingest no answer.
	l.must(s.nodes[0].Signal(syscall.SIGSTOP))
	l.write(300)
	await("waiting_steps", some)
	kill(ingest)
	l.must(s.nodes[0].Signal(syscall.SIGCONT))
	s.spex("cluster", "shards", "12", "--wait") // the new shards get the steps that ingest reads again
	l.write(100)
	l.rename()
	l.write(300)
	l.copyTruncate()
	l.write(300)
	l.write(0)

	copies := []*command{start("--metrics-listen", monitor), start()}
	c := s.dial()
	l.awaitHistories(c, patience)
	await("lag_bytes", func(v float64) bool { return v == 0 })
	kill(copies[1])
	l.must(copies[0].cmd.Process.Signal(syscall.SIGTERM))
	r := copies[0].wait()
	if summary := decode[struct{ Records, Gaps, Waiting int }](t, r.stdout); r.code != 0 || summary.Gaps+summary.Waiting > 0 || summary.Records >= 1900 {
		t.Errorf("%+v", r)
	}
	l.awaitHistories(c, patience)
}

func (l *followedLog) awaitHistories(c *client.Client, patience time.Duration) {
	for id, want := range l.histories {
		var got []string
		waitUntil(l.t, "the history of "+id, patience, func() bool {
			got = nil
			for step, err := range c.History(l.t.Context(), id) {
				if err == nil {
					got = append(got, step.State+map[string]string{client.ConformanceForbidden: "!"}[step.Conformance])
				}
			}
			return len(got) >= len(want)
		})
		if !slices.Equal(got, want) {
			l.t.Fatalf("%s has\n%v, want\n%v", id, got, want)
		}
	}
}
