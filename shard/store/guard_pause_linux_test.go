package store

import (
	"log/slog"
	"os/exec"
	"testing"
	"time"
)

func TestAPausedProcessHasNoHungDisk(t *testing.T) {
	l := &latch{log: slog.New(slog.DiscardHandler), deadline: 4 * time.Second, onFatal: func(error) {}}
	pause := exec.Command("sh", "-c", "kill -STOP $PPID; sleep 5; kill -CONT $PPID; sleep 0.1")
	if err := l.write("StoreLogs", 1, pause.Run); err != nil {
		t.Error(err)
	}
}
