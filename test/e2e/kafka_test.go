//go:build e2e

package e2e

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/spexio/spex/client"
)

const kafkaSpec = `name: job
model: specification
transitions:
  - {from: queued, action: start, to: running}
  - {from: running, action: retry, to: queued}
  - {from: running, action: finish, to: done}
`

// A jobEvent says that a job is in a state, which may be the one that it was in.
type jobEvent struct {
	number     int
	job, state string
	first      bool
}

// jobEvents returns the interleaved events of jobs, and for each job the states of its history. A state
// that ends in ! is reached by a forbidden step.
func jobEvents(prefix string, jobs int) (events []jobEvent, histories map[string][]string) {
	random := rand.New(rand.NewPCG(runSeed, 2))
	histories = map[string][]string{}
	var turns []string
	ahead := map[string][]string{}
	for i := range jobs {
		job := fmt.Sprint(prefix, "-", i)
		histories[job] = append(slices.Repeat([]string{"queued", "running"}, 1+random.IntN(3)), "done")
		if i%10 == 0 {
			histories[job] = append(histories[job], "running!")
		}
		for _, state := range histories[job] {
			for range 1 + random.IntN(2) {
				ahead[job], turns = append(ahead[job], strings.TrimSuffix(state, "!")), append(turns, job)
			}
		}
	}
	random.Shuffle(len(turns), func(i, j int) { turns[i], turns[j] = turns[j], turns[i] })
	begun := map[string]bool{}
	for i, job := range turns {
		events = append(events, jobEvent{number: i + 1, job: job, state: ahead[job][0], first: !begun[job]})
		ahead[job], begun[job] = ahead[job][1:], true
	}
	return events, histories
}

// kafkaEnvelopes has for each envelope the step of its mapping, and the value of an event. A position proves the order of close events,
// which may have several producers.
var kafkaEnvelopes = map[string]struct {
	step  string
	value func(jobEvent) string
}{
	"json": {`{spec: job, id: e._kafka.key, state: e.state, begins: e.first, event_id: e.n, position: e.n, data: {cost: e.cost}}`, func(e jobEvent) string {
		return fmt.Sprintf(`{"n":%d,"state":%q,"first":%t,"cost":1.20}`, e.number, e.state, e.first)
	}},
	"debezium": {`{spec: job, id: e.after.id, state: e.after.state, begins: 'e.op == "c"', data: {cost: e.after.cost}}`, func(e jobEvent) string {
		const schema = `{"fields":[{"field":"after","fields":[{"field":"cost","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}}]}]}`
		return fmt.Sprintf(`{"schema":%s,"payload":{"op":%q,"after":{"id":%q,"state":%q,"cost":%q},"source":{"lsn":%d}}}`,
			schema, map[bool]string{true: "c", false: "u"}[e.first], e.job, e.state, base64.StdEncoding.EncodeToString([]byte{120}), e.number)
	}},
	"cloudevents": {`{spec: job, id: e.subject, state: e.data.state, begins: 'e.type == "new"', position: int(e.id), data: {cost: e.data.cost}}`, func(e jobEvent) string {
		return fmt.Sprintf(`{"specversion":"1.0","id":"%d","source":"/queue","type":%q,"subject":%q,"data":{"state":%q,"cost":1.20}}`,
			e.number, map[bool]string{true: "new", false: "changed"}[e.first], e.job, e.state)
	}},
}

// A kafkaTrial is a fake Kafka with the topic jobs, and a mapping that reads it.
type kafkaTrial struct {
	*kfake.Cluster
	t       *testing.T
	group   string
	mapping string
	written int64
}

func newKafkaTrial(t *testing.T, envelope string) *kafkaTrial {
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("NOT TESTED: kcat is not installed")
	}
	cluster, err := kfake.NewCluster(kfake.SeedTopics(4, "jobs"), kfake.GroupMinSessionTimeout(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	k := &kafkaTrial{Cluster: cluster, t: t, group: "spex-" + envelope, mapping: filepath.Join(t.TempDir(), "jobs.yaml")}
	text := fmt.Sprintf("name: %s\nsource:\n  kafka: {brokers: [%q], topics: [jobs], envelope: %[1]s, session_timeout: 3s, since: 2020-01-01}\nsteps: [%[3]s]\n",
		envelope, cluster.ListenAddrs()[0], kafkaEnvelopes[envelope].step)
	if err := os.WriteFile(k.mapping, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return k
}

// kcat writes a record for each line, which has its key before a tab.
func (k *kafkaTrial) kcat(lines []string, args ...string) {
	k.t.Helper()
	cmd := exec.CommandContext(k.t.Context(), "kcat", append([]string{"-P", "-b", k.ListenAddrs()[0], "-t", "jobs", "-K", "\t", "-Z",
		"-X", "max.in.flight=1", "-X", "message.timeout.ms=60000"}, args...)...)
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		k.t.Fatalf("kcat: %v\n%s", err, out)
	}
	k.written += int64(len(lines))
}

func (k *kafkaTrial) committed() (sum int64) {
	if g := k.GroupInfo(k.group); g != nil {
		for _, topic := range g.Commits {
			for _, c := range topic {
				sum += c.Offset
			}
		}
	}
	return sum
}

func (k *kafkaTrial) await(what string, holds func() bool) {
	k.t.Helper()
	for limit := time.Now().Add(2 * time.Minute); !holds(); wait(50 * time.Millisecond) {
		if time.Now().After(limit) {
			k.t.Fatalf("waited in vain until %s; %d of %d records are committed", what, k.committed(), k.written)
		}
	}
}

func (k *kafkaTrial) ingest(s *servers) *command {
	c := startSpex(k.t, append(os.Environ(), "SPEX_ADDR="+s.addresses()[0]), "ingest", k.mapping)
	k.t.Cleanup(func() {
		if c.cmd.ProcessState == nil {
			_ = c.cmd.Process.Kill()
			c.wait()
		}
		if k.t.Failed() {
			k.t.Logf("spex ingest:\n%s%s", &c.stdout, &c.stderr)
		}
	})
	return c
}

// TestKafkaWithAKilledConsumer kills one of two consumers after Spex has stored records whose offsets
// are not committed. The producer writes some events twice, and also what is no event.
func TestKafkaWithAKilledConsumer(t *testing.T) {
	t.Parallel()
	s := startServers(t, 1, "--shards", "2", "--replicas", "1")
	applyText(t, s, kafkaSpec)
	spex := s.dial()
	for envelope, e := range kafkaEnvelopes {
		t.Run(envelope, func(t *testing.T) {
			t.Parallel()
			if envelope != "debezium" {
				skipIfShort(t)
			}
			k := newKafkaTrial(t, envelope)
			events, histories := jobEvents(envelope, 200)
			var lines []string
			for _, event := range events {
				lines = append(lines, event.job+"\t"+e.value(event))
			}
			third := len(lines) / 3

			victim, survivor := k.ingest(s), k.ingest(s)
			k.await("each consumer has two partitions", func() bool {
				g := k.GroupInfo(k.group)
				return g != nil && g.State == "Stable" && len(g.Members) == 2 && g.Members[0].NumAssigned() == 2 && g.Members[1].NumAssigned() == 2
			})
			k.kcat(append(slices.Clone(lines[:third]), "poison\t{", "tombstone\t"), "-z", "gzip")
			k.await("the first third is committed", func() bool { return k.committed() == k.written })

			before := k.written
			refusal := k.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.RebalanceInProgress, Count: -1})
			k.kcat(lines[third : 2*third])
			states := map[string]string{}
			for _, event := range events[:2*third] {
				states[event.job] = event.state
			}
			for job, state := range states {
				k.await("the second third is stored", func() bool {
					got, _ := spex.Get(t.Context(), job)
					return got.GetInstance().GetState() == state
				})
			}
			k.kcat(lines[2*third-100:], "-z", "snappy")
			if err := victim.cmd.Process.Kill(); err != nil || victim.wait().code != -1 || k.committed() != before {
				t.Fatalf("the kill missed its window: %v, %d records are committed, not %d", err, k.committed(), before)
			}
			refusal.Remove()
			k.await("all is committed", func() bool { return k.committed() == k.written })

			_ = survivor.cmd.Process.Signal(syscall.SIGTERM)
			r := survivor.wait()
			if r.code != 0 || len(k.GroupInfo(k.group).Members) > 0 || !strings.Contains(victim.stderr.String()+r.stderr, "topic jobs, partition") {
				t.Errorf("status %d, and the group is %+v; the logs should name the place of the bad record", r.code, k.GroupInfo(k.group))
			}
			t.Logf("%d records of %d jobs; the survivor says:\n%s", k.written, len(histories), r.stdout)
			checkJobs(t, spex, histories)
		})
	}
}

func checkJobs(t *testing.T, spex *client.Client, histories map[string][]string) {
	for job, want := range histories {
		var got []string
		for step, err := range spex.History(t.Context(), job) {
			if err != nil {
				t.Fatal(err)
			}
			state := step.GetState()
			if step.GetConformance() != client.ConformanceOK {
				state += "!"
			}
			if got = append(got, state); step.GetSeq() > 1 && step.GetData()["cost"] != "1.20" {
				t.Fatalf("%s: a step has the data %v", job, step.GetData())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s has the history %v, want %v", job, got, want)
		}
	}
}

// TestKafkaDryRun reads a CloudEvent of the binary mode, without a server.
func TestKafkaDryRun(t *testing.T) {
	t.Parallel()
	k := newKafkaTrial(t, "cloudevents")
	k.kcat([]string{"j1\t" + `{"state":"running","cost":1.20}`},
		"-H", "ce_specversion=1.0", "-H", "ce_id=1", "-H", "ce_source=/queue", "-H", "ce_type=changed", "-H", "ce_subject=job-7", "-H", "content-type=application/json")
	printed, err := os.Create(filepath.Join(t.TempDir(), "steps"))
	if err != nil {
		t.Fatal(err)
	}
	defer printed.Close()
	cmd := exec.CommandContext(t.Context(), binary, "ingest", k.mapping, "--dry-run")
	cmd.Stdout, cmd.Stderr = printed, os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var text []byte
	k.await("the step is printed", func() bool {
		text, _ = os.ReadFile(printed.Name())
		return strings.Contains(string(text), "job-7")
	})
	_ = cmd.Process.Signal(os.Interrupt)
	if err := cmd.Wait(); err != nil || k.GroupInfo(k.group) != nil || !strings.Contains(string(text), "running") || !strings.Contains(string(text), "1.20") {
		t.Errorf("%v; the group is %+v, and the output\n%s", err, k.GroupInfo(k.group), text)
	}
}
