package client

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func refusedActions(t *testing.T, dir string) string {
	t.Helper()
	file, err := ReadRefused(dir)
	check(t, err)
	var names []string
	for _, s := range file.Steps {
		names = append(names, s.Action)
	}
	return strings.Join(names, " ")
}

// refuseAll has the queue send steps that are refused, one after another.
func (r *record) refuseAll(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		sc := r.call(name, &Error{Reason: typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND})
		sc.step.RequestId = name
		check(t, r.add(t.Context(), sc))
		_ = r.flush(ctxIn(t, 5*time.Second)) // the tests look at what is left
	}
}

func TestRefusedFileIsBounded(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Dir: dir, MaxRefusedBytes: 1000}, nil)
		defer r.end()
		for i := range 25 {
			r.refuseAll(t, fmt.Sprint("x", i))
			file, err := ReadRefused(dir)
			check(t, err)
			info, err := os.Stat(filepath.Join(dir, refusedName))
			check(t, err)
			if info.Size() > 1000 || len(file.Steps)+int(file.Dropped) != i+1 || file.Steps[0].Action != fmt.Sprint("x", file.Dropped) {
				t.Fatalf("after step %d: %d bytes, %+v", i, info.Size(), file)
			}
		}
	})
}

// A line that a crash has cut harms no other, and a step that is refused again counts once.
func TestRefusedFileAfterACrash(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Dir: dir}, nil)
		defer r.end()
		r.refuseAll(t, "x1", "x2")
		path := filepath.Join(dir, refusedName)
		info, err := os.Stat(path)
		check(t, err)
		check(t, os.Truncate(path, info.Size()-20))
		r.refuseAll(t, "x2", "x1")
		file, _ := ReadRefused(dir)
		if got := refusedActions(t, dir); got != "x1 x2" || file.Damaged != 1 {
			t.Errorf("%q, %d damaged", got, file.Damaged)
		}
		check(t, os.WriteFile(filepath.Join(dir, "."+refusedName+".1.tmp"), nil, 0o600))
		check(t, DiscardRefused(dir, file.Steps))
		if left, _ := filepath.Glob(filepath.Join(dir, "*jsonl*")); len(left) > 0 {
			t.Errorf("left %v", left)
		}
	})
}

// A step stays in the queue, also over a restart, until the file has it.
func TestRefusedStepWaitsForItsFile(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		check(t, os.Mkdir(filepath.Join(dir, refusedName), 0o700))
		r := newRecord(t, Async{Dir: dir}, nil)
		r.refuseAll(t, "x1")
		s := r.stats()
		if r.end(); s.Waiting != 1 || !strings.Contains(s.WaitingFor, refusedName) || len(r.failed) > 0 {
			t.Errorf("%+v, reported %v", s, r.failed)
		}
		check(t, os.Remove(filepath.Join(dir, refusedName)))
		r = newRecord(t, Async{Dir: dir}, nil)
		defer r.end()
		r.call("x1", &Error{Reason: typesv1.Reason_REASON_INVALID_ARGUMENT})
		check(t, r.flush(t.Context()))
		if got := refusedActions(t, dir); got != "x1" {
			t.Errorf("the file has %q", got)
		}
	})
}

func TestSendRefusedWhileTheProgramRuns(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(t, Async{Dir: dir}, nil)
		defer r.end()
		r.refuseAll(t, "x1", "x2", "x3")
		file, err := ReadRefused(dir)
		check(t, err)
		r.refuseAll(t, "y1")
		net := newNet("a:1")
		defer net.stop()
		net.node("a:1").script = []fault{reason(typesv1.Reason_REASON_UNAUTHENTICATED), nil, reason(typesv1.Reason_REASON_SEQUENCE_MISMATCH)}
		c := net.client(t, nil, "a:1")
		defer c.Close()
		for _, want := range []struct {
			err  error
			left int
			file string
		}{{ErrUnauthenticated, 3, "x1 x2 x3 y1"}, {nil, 2, "x2 x3 y1"}, {nil, 0, "y1"}} {
			left, err := c.SendRefused(t.Context(), dir, file.Steps)
			if got := refusedActions(t, dir); !errors.Is(err, want.err) || len(left) != want.left || got != want.file {
				t.Errorf("%d are left, %v, the file has %q; want %+v", len(left), err, got, want)
			}
		}
		r.refuseAll(t, "y2")
		if got := refusedActions(t, dir); got != "y1 y2" || !slices.Equal(net.order("x"), []string{"x1", "x2", "x3"}) {
			t.Errorf("the file has %q, the cluster %v", got, net.order("x"))
		}
	})
}

func FuzzRefusedLine(f *testing.F) {
	f.Add(refusedLine{ID: "o", Call: []byte("s\x00")}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		l := parseRefusedLine(b)
		l.Time = time.Time{}
		if again := parseRefusedLine(l.encode()); !bytes.Equal(again.Call, l.Call) || again.Dropped != l.Dropped {
			t.Errorf("%+v became %+v", l, again)
		}
	})
}
