package mapping

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestOneMarkForEachStepOfASkippedRecord(t *testing.T) {
	const (
		lend    = `{spec: book, id: e.id, when: e.status == "out", ignore: [seen], action: '"lend"', time: e.at}`
		charge  = `{spec: book, id: e.id, when: e.status == "out", action: '"charge"', time: e.at}`
		shelve  = `{spec: book, id: e.id, when: e.status == "in", action: '"shelve"', time: e.at}`
		ofOther = `{spec: book, id: e.other, action: e.did}`
		byValue = `{spec: book, id: e.id, when: 'e.status in ["lend", "shelve"]', action: e.status, time: e.at}`
		unknown = `{"id": "a", "status": "away", "at": 1700000000}`
	)
	for name, c := range map[string]struct {
		steps        []string
		record, want string
	}{
		"two steps of a bad record":   {[]string{lend, charge, shelve}, `{"id": "a", "status": "out"}`, "a/lend/0 a/charge/0"},
		"a good step of a bad record": {[]string{lend, ofOther}, `{"id": "a", "status": "out", "at": 1700000000, "other": "b"}`, "a/lend/1700000000 b//0"},
		"a condition without a field": {[]string{lend, ofOther}, `{"id": "a", "other": "b"}`, "b//0"},
		"no id":                       {[]string{lend}, `{"status": "out"}`, ""},
		"an ignored value":            {[]string{lend}, `{"id": "a", "status": "seen"}`, ""},
		"an unknown value":            {[]string{lend}, unknown, "a/lend/1700000000"},
		"one of two steps":            {[]string{lend, shelve}, unknown, "a//1700000000"},
		"both of two steps":           {[]string{lend, charge}, unknown, "a/lend/1700000000 a/charge/1700000000"},
		"an unknown action":           {[]string{byValue}, unknown, "a//1700000000"},
	} {
		m, err := Parse("m.yaml", []byte("name: m\nsource: {jsonl: {file: log}}\nsteps: ["+strings.Join(c.steps, ", ")+"]"))
		if err != nil {
			t.Fatal(err)
		}
		p := m.NewMapper()
		for range 2 { // a joiner maps some records twice
			_, _ = p.Map(&source.Record{JSON: c.record})
		}
		var marks []string
		for _, mark := range p.TakeLost() {
			marks = append(marks, fmt.Sprintf("%s/%s/%d", mark.Id, mark.Action, mark.EventTime.GetSeconds()))
		}
		if got := strings.Join(marks, " "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestACommitDoesNotDateAMarkWhoseTimeIsUnreadable(t *testing.T) {
	const step = `{spec: book, id: e.id, action: '"lend"', time: e.at}`
	m, err := Parse("m.yaml", []byte("name: m\nsource: {jsonl: {file: log}}\nsteps: ["+step+"]"))
	if err != nil {
		t.Fatal(err)
	}
	p := m.NewMapper()
	if _, err := p.Map(&source.Record{JSON: `{"id": "a", "at": "soon"}`, Database: 1, Time: time.Unix(1700000000, 0)}); err == nil {
		t.Fatal("the record is not bad")
	}
	if marks := p.TakeLost(); len(marks) != 1 || marks[0].EventTime != nil {
		t.Errorf("the marks are %v, want one without a time", marks)
	}
}
