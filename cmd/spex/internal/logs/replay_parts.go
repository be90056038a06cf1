package logs

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"

	"github.com/google/uuid"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// replayRequestID derives the request id of one step of a replay, so that a second run sends the same
// id. position is the sequence number of the step. generation is 0, or says how many instances that the
// replay made for the case were deleted since.
//
// The id is a UUID of version 8, not 7, because it contains no time. The cluster therefore accepts it
// only together with expected_seq.
func replayRequestID(namespace, spec, instance string, position, generation uint64) string {
	h := sha256.New()
	for _, part := range []string{"spex replay 1", namespace, spec, instance} {
		// Lengths keep ("a", "bc") and ("ab", "c") apart.
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write([]byte(part))
	}
	h.Write(binary.AppendUvarint(nil, position))
	if generation > 0 {
		h.Write(binary.AppendUvarint(nil, generation))
	}
	var id uuid.UUID
	copy(id[:], h.Sum(nil))
	id[6] = id[6]&0x0f | 0x80 // version 8
	id[8] = id[8]&0x3f | 0x80 // the variant of RFC 9562
	return id.String()
}

// pendingSteps holds recorded steps whose verdict is pending. It is safe for concurrent use.
type pendingSteps struct {
	// mu guards the fields below.
	mu    sync.Mutex
	steps []*spexv1.TransitionRequest
	// forgotten counts the pending steps that are not in steps: those beyond maxPending, and those
	// whose verdict the cluster no longer keeps.
	forgotten int64
}

func (p *pendingSteps) add(steps ...*spexv1.TransitionRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range steps {
		if len(p.steps) == maxPending {
			p.forgotten++
			continue
		}
		p.steps = append(p.steps, s)
	}
}

func (p *pendingSteps) addForgotten(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgotten += n
}

func (p *pendingSteps) take() []*spexv1.TransitionRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	steps := p.steps
	p.steps = nil
	return steps
}

func (p *pendingSteps) size() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(len(p.steps)) + p.forgotten
}

// problemList holds the first few problems. It is safe for concurrent use.
type problemList struct {
	// mu guards the fields below.
	mu    sync.Mutex
	texts []string
	count int
}

func (l *problemList) add(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count++
	if len(l.texts) < maxProblems {
		l.texts = append(l.texts, text)
	}
}

func (l *problemList) list() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.texts...)
}

// full reports whether the list holds no more texts.
func (l *problemList) full() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.texts) == maxProblems
}

// hidden returns the number of problems that the list does not hold.
func (l *problemList) hidden() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count - len(l.texts)
}
