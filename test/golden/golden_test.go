package golden

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/longlived"
	"github.com/spexio/spex/shard"
)

// seen is what a release answered about its data.
type seen struct {
	// At is when the last question was asked.
	At      time.Time      `json:"at"`
	Answers map[string]any `json:"answers"`
	// Level is the feature level of the first release; 0 in data from before lookupLevel.
	Level int `json:"level"`
}

// splitLevel is the feature level from which the data has a shard that was split.
const splitLevel = 8

// ask performs a call. Answers that are not JSON are returned as text.
func ask(address string, c call) (status int, answer any, err error) {
	req, err := http.NewRequest(c.method, "http://"+address+c.path, strings.NewReader(c.body))
	if err != nil {
		return 0, nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if json.Unmarshal(text, &answer) != nil {
		answer = string(text)
	}
	return resp.StatusCode, answer, err
}

// changing are the fields that differ from one run to the next.
var changing = map[string]bool{"read": true, "reads": true, "acknowledged_shards": true, "index": true, "catalog_index": true, "duplicate": true, "age": true, "next_page_token": true}

// changedByRestore matches what lost may say after a restore. Timers count from it, and neither the list of changes nor the reports are
// restored.
var changedByRestore = regexp.MustCompile(`\.(deadline is|held\[\d+\]\.until is|applied_by is|occurrences has 0)`)

// wrongAdvice is what v0.6.0 said of close steps. A lower tolerance decides none of them.
const wrongAdvice = " Also check your clocks, and lower clock_tolerance if they agree."

// isRewritten reports whether a field of an object is advice or a summary for people, which was written anew after v0.7.0. It may say
// anything, but not nothing.
func isRewritten(object map[string]any, field string) bool {
	switch field {
	case "remedy", "headline", "unchecked_gate":
		return true
	case "why": // of a possible deviation
		return object["remedy"] != nil
	case "text": // the first two quote that field
		return object["possible"] != nil || object["kind"] == "possible_deviation" || object["kind"] == "learning"
	}
	return false
}

// explainedSince has the sentences of two possible deviations, whose examples only pointed at their steps until v0.7.0.
var explainedSince = map[string]string{
	`See step 2 of "marked".`:  `Action "seal" from state "stored" to "sealed" is not allowed: ` + onlyFit,
	`See step 2 of "swapped".`: `Action "remove" from state "stored" to "removed" is not allowed: ` + onlyFit,
}

const onlyFit = `in that state specification "meter" allows only "fit".`

// hasDoubt reports whether a step or an instance has a possible deviation, or something that was not checked. Until v0.8.0, it was ok.
func hasDoubt(object map[string]any) bool {
	list := func(v any) []any { l, _ := v.([]any); return l }
	isUnchecked := func(f any) bool { return f.(map[string]any)["kind"] == "REPORT_KIND_RULE_UNCHECKED" }
	notChecked, _ := object["not_checked"].(map[string]any)
	return len(list(notChecked["reasons"]))+len(list(object["possible_deviations"])) > 0 || slices.ContainsFunc(list(object["findings"]), isUnchecked)
}

func isAdoption(spot any) bool { return spot.(map[string]any)["kind"] == "adoption" }

// followsAdoption reports whether a field of a blind spot has changed because an adoption stands for the possible deviations that it causes.
func followsAdoption(spot map[string]any, field string) bool {
	if isAdoption(spot) {
		return field == "text" || field == "last_time"
	}
	return field == "advice" && spot["note"] == true && spot["possible"] != nil
}

// lost lists where an answer lacks or changes something that the earlier one had. New fields are fine.
func lost(path string, before, now any) (list []string) {
	switch before := before.(type) {
	case map[string]any:
		now, _ := now.(map[string]any)
		for field, value := range before {
			if text, _ := now[field].(string); text != "" && value != "" && isRewritten(before, field) {
				continue
			}
			if field == "conformance" && value == "ok" && hasDoubt(now) {
				value = "unchecked"
			}
			if field == "gate" && value == "" { // until v0.8.0, it was only the half for deviations
				value = now["unchecked_gate"]
			}
			if field == "blind_spots" && !slices.ContainsFunc(value.([]any), isAdoption) { // nor did one stand for possible deviations
				now[field] = slices.DeleteFunc(now[field].([]any), isAdoption)
			}
			if !changing[field] && !followsAdoption(now, field) {
				list = append(list, lost(path+"."+field, value, now[field])...)
			}
		}
	case []any:
		now, _ := now.([]any)
		if len(now) != len(before) {
			return []string{fmt.Sprintf("%s has %d elements, not %d", path, len(now), len(before))}
		}
		for i := range before {
			list = append(list, lost(fmt.Sprintf("%s[%d]", path, i), before[i], now[i])...)
		}
	case string:
		corrected := cmp.Or(explainedSince[before], strings.TrimSuffix(before, wrongAdvice))
		if now != corrected {
			list = append(list, fmt.Sprintf("%s is %v, not %v", path, now, corrected))
		}
	default:
		if !reflect.DeepEqual(before, now) {
			list = append(list, fmt.Sprintf("%s is %v, not %v", path, now, before))
		}
	}
	return list
}

// This build opens what each release stored, and restores its backups. Both answer as before.
func TestOpensReleasedData(t *testing.T) {
	found, err := filepath.Glob("*/*.tar.gz")
	if err != nil || len(found) == 0 {
		t.Fatalf("no data: %v", err)
	}
	// The short form has the oldest data, the oldest backup, and both of the newest release.
	newest := fmt.Sprint("level-", feature.Released)
	short := []string{"2ceab11/data.tar.gz", "level-4/backup.tar.gz", newest + "/data.tar.gz", newest + "/backup.tar.gz"}
	for _, file := range found {
		t.Run(file, func(t *testing.T) {
			if !slices.Contains(short, filepath.ToSlash(file)) {
				long.InGate(t)
			}
			t.Parallel()
			dir := t.TempDir()
			unpack(t, file, dir)
			var before seen
			text, err := os.ReadFile(filepath.Join(filepath.Dir(file), "seen.json"))
			if err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(text, &before); err != nil {
				t.Fatal(err)
			}
			restored := strings.HasSuffix(file, "backup.tar.gz")
			if !restored && before.Level >= piecesLevel && longlived.InPieces(t, dir, longCard) == 0 {
				t.Errorf("the release has stored no piece of %s", longCard)
			}
			s := open(t, filepath.Join(dir, "data"), before.At)
			if restored {
				if before.Level >= splitLevel {
					split(t, s.Addr()) // lists are in the order of the shards
				}
				restore(t, s, filepath.Join(dir, "backup"), before.Level)
			}
			if len(before.Answers) != len(questions(before.Level)) {
				t.Errorf("%d answers are known to %d questions", len(before.Answers), len(questions(before.Level)))
			}
			for _, c := range questions(before.Level) {
				_, now, err := ask(s.HTTPAddr(), c)
				if err != nil {
					t.Fatal(err)
				}
				for _, problem := range lost(c.method+" "+c.path, before.Answers[c.method+" "+c.path], now) {
					if !restored || !changedByRestore.MatchString(problem) {
						t.Error(problem)
					}
				}
			}
			// The cluster still works.
			status, answer, err := ask(s.HTTPAddr(), call{"POST", "/v1/namespaces/shop/instances/t-2/transitions", `{"action": "assign", "to_state": "assigned"}`})
			if err != nil || status != http.StatusOK {
				t.Errorf("a new step: %d, %v, %v", status, answer, err)
			}
			if before.Level >= rulesLevel {
				wantTotals(t, s.HTTPAddr())
			}
			if before.Level >= doubtsLevel {
				wantDoubts(t, s.HTTPAddr())
			}
			if before.Level >= piecesLevel {
				wantPieces(t, s.HTTPAddr())
			}
			if before.Level >= claimsLevel {
				wantClaims(t, s.HTTPAddr())
				wantCleared(t, s.HTTPAddr())
			}
		})
	}
}

// perform performs a call that must succeed.
func perform(t *testing.T, address string, c call) {
	t.Helper()
	if status, answer, err := ask(address, c); err != nil || status != http.StatusOK {
		t.Fatalf("%s %s: %d, %v, %v", c.method, c.path, status, answer, err)
	}
}

// wantAnswer performs a call, whose answer must have some fields.
func wantAnswer(t *testing.T, address string, c call, fields map[string]any) {
	t.Helper()
	_, answer, err := ask(address, c)
	if problems := lost("", fields, answer); err != nil || len(problems) > 0 {
		t.Errorf("%s %s: %v, %v", c.path, c.body, problems, err)
	}
}

// wantTotals checks the totals of rulesStory, which only new steps show.
func wantTotals(t *testing.T, address string) {
	t.Helper()
	for _, step := range [][2]string{{"40.50", "ok"}, {"0.01", "forbidden"}} {
		_, answer, err := ask(address, booked("ruled", `"action": "withdraw", "data": {"card": "a", "amount": "`+step[0]+`"}`))
		if problems := lost("", map[string]any{"conformance": step[1], "unchecked_rules": []any{}}, answer); err != nil || len(problems) > 0 {
			t.Errorf("a withdrawal of %s: %v, %v", step[0], problems, err)
		}
	}
}

// startPatience bounds a start on released data. That takes two seconds, but a minute with the race detector on a busy machine.
const startPatience = 5 * time.Minute

// open starts a server on a data directory. Its clock begins just after a time: later, the server would have forgotten
// the requests.
func open(t *testing.T, data string, at time.Time, configure ...func(*server.Config)) *server.Server {
	t.Helper()
	cfg := config(data, at)
	for _, change := range configure {
		change(&cfg)
	}
	s, err := server.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	ready, cancel := context.WithTimeout(t.Context(), startPatience)
	defer cancel()
	if err := s.Ready(ready); err != nil {
		t.Fatal(err)
	}
	return s
}

// config is the configuration of open.
func config(data string, at time.Time) server.Config {
	late := time.Since(at) - time.Minute
	return server.Config{
		Name: "n1", ClusterName: "spex", DataDir: data, Expect: 1, Shards: 2, Replicas: 1,
		Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0",
		Timing: shard.Test(), GossipTimings: gossip.TestTimings(),
		JudgeBudget: time.Minute, // so that no verdict is pending on a busy machine
		Hooks:       server.Hooks{Now: func() time.Time { return time.Now().Add(-late) }},
	}
}

// restore puts the only backup in a directory into a fresh server.
func restore(t *testing.T, s *server.Server, dir string, level int) {
	t.Helper()
	silent := func(int) {}
	names, err := backup.Names(t.Context(), backup.Dir(dir))
	if err != nil || len(names) != 1 {
		t.Fatalf("backups: %v, %v", names, err)
	}
	if _, err := backup.Verify(t.Context(), backup.Dir(dir), names[0], silent); err != nil {
		t.Fatal(err)
	}
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	options := backup.RestoreOptions{Progress: silent, NothingLost: level >= doubtsLevel}
	if _, err := backup.Restore(t.Context(), c, backup.Dir(dir), names[0], options); err != nil {
		t.Fatal(err)
	}
}

func unpack(t *testing.T, file, dir string) {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	packed, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for archive := tar.NewReader(packed); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o700)
		} else {
			var data []byte
			if data, err = io.ReadAll(archive); err == nil {
				err = os.WriteFile(path, data, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
