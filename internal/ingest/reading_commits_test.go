package ingest

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func stepAt(at time.Time) []*spexv1.TransitionRequest {
	return []*spexv1.TransitionRequest{{Id: "a", EventTime: timestamppb.New(at), Position: &typesv1.Position{Source: "m/s", Global: true}}}
}

func TestStepsTellOfTheirCommits(t *testing.T) {
	commit := time.Unix(1_700_000_000, 123_456_000)
	p := newRig(t, "").Pipeline
	for _, tc := range []struct {
		name         string
		database     uint32
		happened     time.Time
		existed      bool
		wantDatabase uint32
		wantCommit   int64
	}{
		{name: "the time of the commit", database: 7, happened: commit, wantDatabase: 7},
		{name: "another database", database: 8, happened: commit, wantDatabase: 8},
		{name: "the time of a column", database: 8, happened: commit.Add(-time.Hour), wantDatabase: 8, wantCommit: commit.UnixNano()},
		{name: "a row that existed", database: 8, happened: commit.Add(-time.Hour), existed: true, wantDatabase: 8, wantCommit: commit.UnixNano()},
		{name: "no database", happened: commit.Add(-time.Hour)},
	} {
		p.readings.begin(0)
		steps := stepAt(tc.happened)
		if tc.existed {
			steps[0].Reading = &typesv1.Reading{Existed: true}
		}
		p.readings.attach(steps, &source.Record{Time: commit, Database: tc.database}, false)
		got := steps[0].Reading
		if got.Database != tc.wantDatabase || got.CommitTime != tc.wantCommit {
			t.Errorf("%s: got %v", tc.name, got)
		}
		if got.Existed != tc.existed || got.Mapping != p.Mapping.Checksum {
			t.Errorf("%s: the reading has lost fields: %v", tc.name, got)
		}
	}
}

func TestCommitsCostNoAllocationForEachStep(t *testing.T) {
	p := newRig(t, "").Pipeline
	p.readings.begin(0)
	record := &source.Record{Time: time.Unix(1_700_000_000, 0), Database: 7}
	steps := stepAt(record.Time)
	allocations := testing.AllocsPerRun(1000, func() {
		record.Time, steps[0].Reading = record.Time.Add(time.Microsecond), nil
		p.readings.attach(steps, record, false)
	})
	if allocations > 0 || steps[0].Reading.CommitTime != record.Time.UnixNano() {
		t.Errorf("%v allocations for %v", allocations, steps[0].Reading)
	}
}

func TestWhichStepsWaitForOtherStreams(t *testing.T) {
	const topic = `{kafka: {brokers: ["127.0.0.1:1"], topics: [jobs]}}`
	for _, c := range []struct {
		name, source, key string
		want              bool
	}{
		{"one file", "{jsonl: {file: jobs.log}}", "", false},
		{"a pattern", "{jsonl: {file: jobs-*.log}}", "", true},
		{"no key", topic, "", true},
		{"another key", topic, "payment-4", true},
		{"the id as the key", topic, "job-17", false},
		{"the id without its prefix", topic, "17", false},
	} {
		p := rigOf(t, "name: m\nsource: "+c.source+"\nsteps: [{spec: job, id: e.id, state: e.s}]").Pipeline
		p.readings.begin(0)
		steps := stepAt(time.Unix(1_700_000_000, 0))
		steps[0].Id = "job-17"
		p.readings.attach(steps, &source.Record{StreamKey: []byte(c.key)}, false)
		if got := steps[0].Reading.GetSeveralStreams(); got != c.want {
			t.Errorf("%s: several_streams is %t", c.name, got)
		}
	}
}
