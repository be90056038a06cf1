//go:build unix

package jsonl

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
)

func TestLogIsReadAgainForAClusterThatLacksIt(t *testing.T) {
	long.InGate(t)
	for _, name := range []string{"app.log", "*.log"} {
		readAgain(t, name)
	}
}

func readAgain(t *testing.T, name string) {
	inWorld(t, func(w *world) {
		restart := func() {
			log := w.config.File
			w.config.File = filepath.Join(filepath.Dir(log), name)
			w.restart()
			w.config.File = log
		}
		w.raw(numbered(100, 102))
		w.copyTruncate(false) // this file is never read
		w.write(2, 0)
		restart()
		for range 2 {
			w.check(0)
			w.copyTruncate(true)
			w.write(2, 0)
		}
		w.check(0)
		again := func(name string, standing source.Standing) {
			w.stop()
			w.store, w.options.Destination = newStore(), into{name, standing}
			restart()
		}
		again("restored/default", source.Behind)
		w.check(0)
		w.puts = 0
		restart()
		if w.check(0); w.puts != 0 {
			w.Errorf("the next run has read %d lines again", w.puts)
		}
		again("restored/default 1", source.Again)
		w.check(0)
		must(w, os.Remove(w.config.File+".2.gz"))
		w.want = w.want[2:]
		again("restored@1/default", source.Behind)
		w.check(1)
	})
}
