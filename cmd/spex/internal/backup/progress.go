package backup

import (
	"fmt"
	"sync"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// logEvery is how often a command says how far it is if no terminal shows that: the log of a scheduled job has these lines.
const logEvery = time.Minute

// meter shows how far a command is. It is safe for concurrent use, but only one goroutine calls warn and stop.
type meter struct {
	app  *cli.App
	line interface{ Stop() }
	mu   sync.Mutex // guards the fields below
	// doing names the stage. It has moved so many bytes, and is done in a total of any unit, which is 0 if it is unknown.
	doing              string
	bytes, done, total int64
	// inBytes is set if the unit is the byte.
	inBytes bool
	logged  time.Time
}

func startMeter(a *cli.App, doing string, bytes int64) *meter {
	m := &meter{app: a, logged: a.Now()}
	m.stage(doing, bytes)
	m.line = a.StartProgress(m.String)
	return m
}

// stage begins a stage that moves a number of bytes; 0 means that count says how far it is.
func (m *meter) stage(doing string, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.doing, m.bytes, m.done, m.total, m.inBytes = doing, 0, 0, bytes, bytes > 0
}

func (m *meter) add(bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes += int64(bytes); m.inBytes {
		m.done = m.bytes
	}
	if now := m.app.Now(); !m.app.StderrTTY && now.Sub(m.logged) >= logEvery {
		m.logged = now
		m.app.Notef("%s", m.textLocked())
	}
}

func (m *meter) count(done, total uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done, m.total = int64(done), int64(total)
}

func (m *meter) String() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.textLocked()
}

func (m *meter) textLocked() string {
	if m.total == 0 {
		return fmt.Sprintf("%s: %s", m.doing, showBytes(m.bytes))
	}
	return fmt.Sprintf("%s: %s %d %%, %s", m.doing, cli.ProgressBar(m.done, m.total), min(100*m.done/m.total, 100), showBytes(m.bytes))
}

func (m *meter) warn(text string) {
	m.line.Stop()
	m.app.Warnf("%s", text)
	m.line = m.app.StartProgress(m.String)
}

func (m *meter) stop() { m.line.Stop() }
