package eventlog

import (
	"fmt"
	"io"
	"os"
)

const (
	// pipeBudget bounds the memory for the events and names of a log that comes through a pipe, which may never end. A
	// file may need perByte more for each of its bytes, up to fileBudget: one that is packed may hold far more than it
	// seems. All are in bytes.
	pipeBudget = 160 << 20
	perByte    = 40
	fileBudget = 4 << 30
	// maxIdle bounds how many rows or elements may follow each other that are no events.
	maxIdle = 10_000_000
	// These are about the bytes that an event and a case need besides their names.
	eventBytes, caseBytes = 40, 160
	// dataBytes is the same for the data of an event.
	dataBytes = 24
)

// budget bounds the memory for what has to be kept while a log is read.
type budget struct {
	most, spent int64
	isFile      bool
	// size is that of the file.
	size int64
}

func newBudget(r io.Reader) budget {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return budget{most: pipeBudget + min(info.Size(), (fileBudget-pipeBudget)/perByte)*perByte, isFile: true, size: info.Size()}
		}
	}
	return budget{most: pipeBudget}
}

// spend returns an error if the log needs more memory than it may. line is where it does.
func (l *Log) spend(bytes, line int) error {
	l.budget.spent += int64(bytes)
	if l.budget.spent <= l.budget.most {
		return nil
	}
	hint := "split it, for example by year"
	if !l.budget.isFile {
		hint = fmt.Sprintf("it comes through a pipe, so it may never end: save it as a file, which may need up to %d MB", fileBudget>>20)
	}
	return l.fail(line, nil, fmt.Sprintf("the instances so far need more than %d MB of memory", l.budget.most>>20), hint)
}

// checkIdle returns an error if n rows without an event follow each other, unless the log is a file, which ends.
func (l *Log) checkIdle(n, line int) error {
	if n <= maxIdle || l.budget.isFile {
		return nil
	}
	return l.fail(line, nil, fmt.Sprintf("no step is in the last %d rows", maxIdle), "does the input never end?")
}
